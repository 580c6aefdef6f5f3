//go:build unix

package workertest_test

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/workertest"
)

// assigner passes a value to each task.
type assigner struct{}

func (assigner) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	return t.RunWith(ctx, map[string]string{"DEVICE": "assigned"})
}

// wrapper prints each command instead of running it.
type wrapper struct{ worker.Passthrough }

func (wrapper) ProgramCommand(cmd *exec.Cmd) error {
	cmd.Path = "echo"
	cmd.Args = append([]string{"echo", "in", cmd.Dir}, cmd.Args...)
	return nil
}

// ownCommands interprets the specs of a runtime named command, and returns no result.
type ownCommands struct{}

func (ownCommands) Execute(context.Context, worker.Task) (worker.Result, error) {
	return worker.Result{}, nil
}

func classWith(ex worker.Executor, options ...worker.ClassOption) *worker.Class {
	return worker.New("c", func(*struct{}) (worker.Executor, error) { return ex, nil }, options...)
}

// runCommand returns the task's stdout if it has one, and otherwise its value and error.
func runCommand(t *testing.T, class *worker.Class, task workertest.Task) string {
	w, err := workertest.Start(t.Context(), class, workertest.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = w.Close() }()

	task.Runtime = command.Runtime
	o := w.Run(t.Context(), task)[0]
	if result, _ := o.Value.(map[string]any); result["stdout"] != nil {
		return fmt.Sprintf("%s", result["stdout"])
	}
	return fmt.Sprint(o.Value, " ", o.Err)
}

func TestCommand_PassesThroughClass(t *testing.T) {
	t.Setenv("GDASK_SECURITY__TOKEN", "secret")
	listed := worker.Runtimes(command.Runtime)
	defined := worker.Runtime(command.Runtime, echoSpec)

	printEnvironment := command.Spec{
		Args: []string{"sh", "-c", "echo $DEVICE $OWN $PWD $GDASK_THREADS $GDASK_SECURITY__TOKEN"},
		Dir:  "/",
		Env:  map[string]string{"DEVICE": "own", "OWN": "caf\xe9"},
	}

	for _, c := range []struct {
		class *worker.Class
		spec  any
		want  string
	}{
		{classWith(nil), printEnvironment, "own caf\xe9 / 1\n"},
		{classWith(assigner{}), printEnvironment, "assigned caf\xe9 / 1\n"},
		{classWith(nil), map[string]any{"args": []any{"echo", []byte("\xff"), workertest.ResultOf("n", 3), 0.5}}, "\xff 3 0.5\n"},
		{classWith(nil), map[string]any{"args": []any{true}}, `spec field "args[0]" is a boolean, expected a string`},
		{classWith(nil), command.Spec{Args: []string{"true"}, Env: map[string]string{"A=B": ""}}, `cannot start: invalid environment variable "A=B"`},
		{classWith(nil), command.Spec{Args: []string{"yes"}}, "the command wrote more than 64.00 MiB to stdout"},
		{classWith(wrapper{}), printEnvironment, `unsupported runtime "command"`},
		{classWith(wrapper{}, listed), command.Spec{Args: []string{"absent", "x"}, Dir: "/", Env: map[string]string{"PATH": ""}}, "in / absent x\n"},
		{classWith(ownCommands{}, listed), "any spec", "<nil> <nil>"},
		{classWith(nil, defined), map[string]any{"names": []string{"ann"}}, "map[names:[ann]]"},
	} {
		if got := runCommand(t, c.class, workertest.Task{Spec: c.spec}); !strings.Contains(got, c.want) {
			t.Errorf("%v: got %.200q, want %q", c.spec, got, c.want)
		}
	}

	if schemas := classWith(ownCommands{}, listed).Describe().RuntimeSchemas; len(schemas) > 0 {
		t.Errorf("clients would check the class's own specs against %s", schemas)
	}
}

func TestCommand_TimeoutWaitsForExit(t *testing.T) {
	dir := t.TempDir()
	spec := command.Spec{Args: []string{"sh", "-c", "trap '' TERM; touch started; sleep 1.5; rm started"}, Dir: dir}
	w, err := workertest.Start(t.Context(), classWith(nil), workertest.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = w.Close() }()

	o := w.Run(t.Context(), workertest.Task{Runtime: command.Runtime, Spec: spec, Timeout: 500 * time.Millisecond})[0]
	left, _ := filepath.Glob(dir + "/*")
	if o.Err == nil || !strings.HasSuffix(o.Err.Error(), "timeout of 0.5 s exceeded") || len(left) > 0 {
		t.Errorf("got %v with the files %q", o.Err, left)
	}
}
