package gdask

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"

	"github.com/gdask/gdask/sdk/helper/acceptedwork"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// Main is the entry point for a program that only connects to existing clusters. Programs
// that start a cluster use Main from package core/cluster instead.
//
//	func main() { gdask.Main(run) }
//
// If run returns an error, or a [Func] registration failed, Main prints the error and
// exits with code 1. If it returns nil, Main waits for the [FireAndForget] tasks of the
// clusters that the program has started and not closed.
//
// On the first interrupt or SIGTERM, Main cancels the context passed to run and prints a
// message to stderr. A second signal, at least a second later, terminates the process
// immediately with exit code 130. SIGHUP, which is sent when the terminal or SSH session
// closes, also cancels the context unless the program was started with nohup; the process
// then has one minute to exit.
//
// Workers also start the program in order to run its tasks. In that case Main does not
// call run. It runs the tasks' functions until the worker no longer needs them, and then
// exits.
//
// When running as PID 1 in a container, Main re-executes the program as a child process
// and reaps orphaned processes, as init would. Any code in main before the call to Main
// therefore runs twice. A program that has already opened a port is not re-executed; run
// its container with an init process, for example with docker run --init.
func Main(run func(ctx context.Context) error) {
	process.LeaveFirstProcess()
	MainCalled()
	err := CheckFunctions()

	// See core/cluster/roles.go for the other roles of a program that uses cluster.Main.
	_, isPlugin := pluginhandshake.Requested()
	switch {
	case err != nil:
		// A registration failed, which is reported below.
	case hosting.ProgramHostRequested():
		err = serveFunctions()
		process.KillDaemons() // normally the worker's job, but it may have been killed
		if err == nil {
			os.Exit(0) //nolint:forbidigo // code after Main must only run in the process the user started
		}
	case isPlugin:
		err = errors.New("gdask: this program is configured as a plugin but calls gdask.Main; call cluster.Main instead, " +
			"which includes a worker class")
	default:
		if !programIDDeferred.Load() {
			program.PrepareSelf()
		}
		ctx, stop := interruptible()
		err = finishAcceptedWork(run(ctx))
		openClients.reportRefusedCalls()
		stop()
	}

	if err != nil {
		_, _ = fmt.Fprintln(os.Stderr, textutil.EscapeError(err))
		os.Exit(1) //nolint:forbidigo // Main acts as the program's main function
	}
}

// finishAcceptedWork waits for the clusters that the program has left open, unless it has failed with runErr.
func finishAcceptedWork(runErr error) error {
	if runErr != nil {
		acceptedwork.Abort(acceptedwork.ErrFailed)
	}

	err := acceptedwork.FinishAll()
	if err != nil && runErr == nil {
		return errors.New("gdask: the program ended with unfinished tasks") // FinishAll has printed which
	}
	return runErr
}

var programIDDeferred atomic.Bool

// DeferProgramID keeps [Main] from hashing the executable in advance. Call it before Main in a
// program that rarely submits or runs its own functions, such as the gdask command.
func DeferProgramID() { programIDDeferred.Store(true) }

// serveFunctions runs functions for the worker that started this process. Interrupts and
// SIGHUP are left to the worker, which stops this process when it exits.
func serveFunctions() error {
	transports, err := localClusters.getTransports()
	if err != nil {
		return err
	}

	signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	process.LeaveHangUpsToParent()

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	return hosting.ServeProgram(ctx, functions, transports)
}
