package worker

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	osexec "os/exec"
	"reflect"
	"sync"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/internal/runtimespec"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

var commandSchema = sync.OnceValue(func() json.RawMessage {
	schema, _ := runtimespec.SchemaOf(reflect.TypeFor[command.Spec]()) // the type is valid
	return schema
})

// commands implements the command runtime for one worker.
type commands struct {
	runner       command.Runner
	environments command.Environments
	wrapper      func(*osexec.Cmd) error // nil unless a class implements ProgramCommand
	declaredGPUs float64
}

// runtime returns the table entry. A class that lists the runtime may predate the built-in
// one and interpret specs of its own in Execute, so clients get no schema to enforce.
func (c *commands) runtime(listed bool) exec.Runtime {
	if listed {
		return exec.Runtime{Name: command.Runtime, Call: c.call, CallIsOptional: true}
	}
	return exec.Runtime{Name: command.Runtime, Call: c.call, Schema: commandSchema()}
}

func (c *commands) call(ctx context.Context, run *exec.Run) (any, error) {
	cmd := &command.Command{Started: run.AwaitAfterTimeout, TimeLimit: run}
	defer run.StopAwaiting()

	spec := reflect.ValueOf(&cmd.Spec).Elem()
	if err := runtimespec.Decode(run.Spec(), spec, inputLoader(run)); err != nil {
		return nil, fmt.Errorf("runtime %s: %w", command.Runtime, err)
	}

	cmd.Out, cmd.Err = run.Output()
	release, err := c.prepare(ctx, run, cmd)
	if err != nil {
		return nil, cmp.Or[error](ctx.Err(), command.CannotStart(err))
	}

	if cmd.Out != nil {
		defer func() { run.SetCommandReport(cmd.Report) }() // last, since release may add a warning
		defer release()
		return nil, c.runner.Run(ctx, cmd)
	}
	defer release()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	stdout := &resultStream{name: "stdout", stop: cancel}
	stderr := &resultStream{name: "stderr", stop: cancel}
	cmd.Out = stdout
	cmd.Err = stderr

	err = c.runner.Run(ctx, cmd)
	if stdout.err != nil {
		return nil, stdout.err
	}
	if stderr.err != nil {
		return nil, stderr.err
	}
	if err != nil {
		return nil, err
	}

	result := command.Result{Stdout: stdout.data.Bytes(), Stderr: stderr.data.Bytes()}
	return encodedResult(command.Runtime, run, result)
}

// resultStream collects one stream of a [command.Result], and stops a command that exceeds its limit.
type resultStream struct {
	name string
	stop func()
	data bytes.Buffer
	err  error
}

func (s *resultStream) Write(p []byte) (int, error) {
	if s.err == nil && s.data.Len()+len(p) > command.MaxOutput {
		s.err = fmt.Errorf("the command wrote more than %s to %s, which is the limit for a result; "+
			"set %[2]s to the name of a file", units.FormatBytes(command.MaxOutput), s.name)
		s.stop()
	}

	if s.err != nil {
		return 0, s.err
	}
	return s.data.Write(p)
}
