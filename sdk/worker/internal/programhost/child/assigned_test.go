package child

import (
	"context"
	"testing"

	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

func TestRuns_AssignedValues(t *testing.T) {
	w := startProgramHost(t, map[string]any{"gpu": func(ctx context.Context) string { return exec.AssignedFrom(ctx)["gpu"] }})
	for _, want := range []string{"3", "", "4"} {
		run := w.run("gpu")
		if want != "" {
			run.Assigned = map[string]string{"gpu": want}
		}
		if got := decode[string](t, w.result(run).Value); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
