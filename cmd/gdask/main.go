// Command gdask starts clusters, schedulers and workers, and manages plugins and
// configuration. Without a subcommand, it runs a cluster on the local machine.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"

	"github.com/gdask/gdask/cmd/gdask/batches"
	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/rawcalls"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// Exit codes; see `gdask help exit-codes`.
const (
	exitOK     = operate.ExitOK
	exitFailed = operate.ExitFailed
	exitUsage  = operate.ExitUsage
)

// main calls cluster.Main first because a cluster starts its worker processes by
// re-executing this binary.
func main() {
	runtime.MemProfileRate = 0 // linking runtime/pprof enables the heap profile, which nothing reads

	rawcalls.Set(true) // users' functions run in other executables
	registerFunctions()
	gdask.DeferProgramID()
	cluster.Main(func(ctx context.Context) error {
		os.Exit(run(ctx, os.Args[1:], os.Environ(), os.Stdout, os.Stderr))
		return nil
	})
}

// run executes one command line and returns its exit code.
func run(ctx context.Context, args, environ []string, stdout, stderr io.Writer) int {
	gdask.SilenceInterrupts()
	stdout = textutil.NewSafeWriter(stdout)
	stderr = textutil.NewSafeWriter(stderr)

	a := &app{environ: environ, out: stdout, err: stderr}
	root := a.root() //nolint:contextcheck // commands get the context from ExecuteContextC
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)

	a.warnOfTestFlags(args) //nolint:contextcheck // it runs no command
	cmd, err := root.ExecuteContextC(ctx)
	if a.log != nil {
		err = errors.Join(err, a.log.Close())
	}
	if err == nil {
		return exitOK
	}

	if exit, ok := errors.AsType[*programEnd](err); ok { // the program has already reported its error
		return exit.code
	}
	if code, ok := errors.AsType[batches.ExitCode](err); ok {
		return int(code)
	}

	code := exitFailed
	if e, ok := errors.AsType[*operate.Error](err); ok {
		code = e.Code
	}

	if a.settings != nil {
		err = a.settings.Explain(err)
	}

	message := errorText(err)
	if !cmd.Hidden && a.groups == nil { // otherwise a Python program or `gdask submit` shows the error, without the output
		message = a.printed.withoutRepeats(message)
	}
	message = layOutOwnError(redactArguments(message, args), cmd.Hidden)
	_, _ = fmt.Fprintf(stderr, "Error: %s\n", message)
	if code == exitUsage {
		_, _ = fmt.Fprintf(stderr, "  run '%s --help' for usage.\n", cmd.CommandPath())
	}

	return code
}

// usagef returns a command-line usage error.
func usagef(format string, args ...any) error {
	return &operate.Error{Code: exitUsage, Err: fmt.Errorf(format, args...)}
}
