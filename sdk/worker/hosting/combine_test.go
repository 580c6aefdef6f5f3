package hosting

import (
	"context"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/worker"
)

func TestCombine_Conflicts(t *testing.T) {
	describe := func(name string, option worker.ClassOption) worker.Description {
		return worker.New[struct{}](name, nil, option).Describe()
	}
	double := worker.Runtime("double", func(_ context.Context, _ worker.Task, spec struct{ N int }) (int, error) {
		return 2 * spec.N, nil
	})

	for want, classes := range map[string][]worker.Description{
		`a and b both define the runtime "double"`: {describe("a", double), describe("b", double)},
		"a allows go; b allows python": {
			describe("a", worker.Runtimes("go")), describe("b", worker.Runtimes("python")),
		},
	} {
		if _, err := Combine(classes); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
