package hosting

import (
	"context"
	"os"
	"sync/atomic"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/child"
)

// isProgramHost records whether ServeProgram has been called.
var isProgramHost atomic.Bool

// ProgramHostRequested reports whether a worker started this process as a program host
// and ServeProgram has not been called yet. See package programhost.
func ProgramHostRequested() bool { return os.Getenv(programhost.SocketEnv) != "" }

// IsProgramHost reports whether this process is a program host, that is, whether
// ServeProgram has been called.
func IsProgramHost() bool { return isProgramHost.Load() }

// ServeProgram runs functions on behalf of the worker that started this process as a
// program host. It returns when the worker stops the program host or disconnects, or when
// ctx is done. The process must then exit, because some functions may still be running.
func ServeProgram(ctx context.Context, functions *task.Registry, transports *comm.Set) error {
	isProgramHost.Store(true)
	process.CloseExecutable() // keep subprocesses started by tasks from inheriting it

	s := child.Settings{
		Socket:     os.Getenv(programhost.SocketEnv),
		Token:      os.Getenv(programhost.TokenEnv),
		Registry:   functions,
		Transports: transports,
	}

	for _, name := range []string{programhost.SocketEnv, programhost.TokenEnv} {
		if err := os.Unsetenv(name); err != nil {
			return err
		}
	}
	return child.Serve(ctx, s)
}
