package plugins

import (
	"context"
	"os/exec"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/worker"
)

type isolating struct{}

func (*isolating) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	return t.Run(ctx)
}

func (*isolating) ProgramCommand(*exec.Cmd) error { return nil }

func TestNanny_RunsPythonUnlessIsolated(t *testing.T) {
	isolate := func(i *isolating) (worker.Executor, error) { return i, nil }
	c, err := NewWorkerClasses(Settings{
		Builtins: []*worker.Class{
			worker.New[struct{}](worker.Threadpool, nil), worker.New("box", isolate), worker.New("python-box", isolate, worker.Runtimes("go", "python")),
		},
		Scripts: map[string]func(string) launch.Script{worker.Dask: func(string) launch.Script { return nil }},
		Logger:  hclog.NewNullLogger(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(context.Background()) })

	for _, tt := range []struct {
		class         string
		runtimes      []string
		runs, refuses bool
	}{
		{worker.Subprocess, nil, true, false},
		{worker.Subprocess, []string{"go"}, false, false},
		{"box", nil, false, false},
		{"python-box", nil, false, true},
	} {
		plugin, err := c.Resolve(tt.class)
		if err != nil {
			t.Fatal(err)
		}

		runs, refusal := c.pythonOnNanny(t.Context(), plugin, launch.Spec{},
			worker.StartOptions{Runtimes: tt.runtimes})
		if runs != tt.runs || (refusal != nil) != tt.refuses {
			t.Errorf("%s with runtimes %q: runs Python: %v, refusal: %v", tt.class, tt.runtimes, runs, refusal)
		}
	}
}
