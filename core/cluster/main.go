// Package cluster starts and manages a complete cluster, a scheduler and its workers,
// from a Go program.
//
// [Local] runs the scheduler in the calling process, and [Subprocess] runs it in a
// separate one. Both take [LocalOptions]. By default, workers are child processes that
// re-execute the same program, so its main function must start by calling [Main].
//
// # Scaling
//
// [LocalCluster.Scale] sets the number of workers. To scale with the load instead, set
// [LocalOptions].Adapt or call [LocalCluster.Adapt]. To mix different types of workers,
// for example with and without GPUs, define [LocalOptions].Pools and scale each pool
// independently with [LocalCluster.ScaleTo]. Clients can do the same through the
// scheduler; see Admin in package gdask.
//
// # Cluster managers
//
// [LocalOptions].Manager selects how workers are started: "local" or "subprocess" on this
// machine; "ssh", "slurm" or "kubernetes" on other machines; or a plugin for any other
// system. To write such a plugin, see package clustermanager.
//
// # Restarts
//
// With [LocalOptions].Scheduler.StateDirectory, a cluster continues after a crash or
// [LocalCluster.Suspend]. Use security.KeptTemporary instead of security.Temporary. With the unix
// protocol, specify the socket's path. A changed worker count or adaptive range takes precedence over
// the saved size. The jobs of a cluster manager plugin are adopted if the plugin can list them.
//
// If a running cluster has the same state directory, name and port, a second cluster waits 3 seconds
// for it to stop. It then logs a warning and keeps its journal in the subdirectory cluster-2, and so
// on. Each start continues the first of these clusters that is suspended.
package cluster

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// mainCalled records whether Main was called. Worker processes depend on it: they
// re-execute this program, and only Main turns them into workers.
var mainCalled atomic.Bool

// Main calls run, like [gdask.Main]. If the process was started as a worker by a cluster
// or a cluster manager, Main runs the worker instead. It must be the first call in main.
//
//	func main() { cluster.Main(run) }
//
// The program can also be configured as a worker plugin (plugins.worker.NAME.cmd), in
// which case it provides threadpool workers. It cannot be placed in a plugin directory,
// where a plugin's name must match its file name.
func Main(run func(ctx context.Context) error) {
	process.LeaveFirstProcess()
	mainCalled.Store(true)
	gdask.MainCalled()
	r := requestedRole()

	_, err := transports()
	if err == nil {
		err = gdask.CheckFunctions()
	}

	switch {
	case err != nil: // reported below
	case r.main == nil:
		gdask.Main(run)
		return // code after Main runs only in the process the user started
	default:
		err = r.main()
	}

	code := 0
	if err != nil {
		_, _ = fmt.Fprintln(os.Stderr, textutil.EscapeError(err))
		code = 1
	}
	os.Exit(code) //nolint:forbidigo // Main acts as the program's main function
}

// exitInterrupted is the exit code that shells report for an interrupted program.
const exitInterrupted = 130

// RunTests is the equivalent of [Main] for tests that start worker processes, which
// re-execute the test binary.
//
//	func TestMain(m *testing.M) { cluster.RunTests(m) }
//
// m is a *testing.M. An interrupt aborts the tests immediately. Setup code placed before
// RunTests also runs in every worker; to avoid that, put it in a type whose Run method
// wraps m.Run. Under go test -race, a data race in a worker process fails the tests.
func RunTests(m interface{ Run() int }) {
	Main(func(ctx context.Context) error {
		stop := context.AfterFunc(ctx, func() { os.Exit(exitInterrupted) }) //nolint:forbidigo // tests do not see ctx
		defer stop()
		if code := runWithRaceReports(m, raceDetector); code != 0 {
			os.Exit(code) //nolint:forbidigo // RunTests acts as the test binary's main function
		}
		return nil
	})
}
