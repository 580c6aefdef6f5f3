//go:build unix

package suite

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
)

// textExecutor runs tasks whose run spec is a single word.
type textExecutor struct{}

func (textExecutor) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	switch word := t.Spec().Text(); word {
	case "quick":
		return worker.Result{Value: int64(1)}, nil
	case "wait":
		<-ctx.Done()
		return worker.Result{}, ctx.Err()
	case "large":
		return worker.Result{Value: make([]byte, largeSize)}, nil
	case "use":
		in, err := t.Inputs()
		for _, v := range in {
			return worker.Result{Value: v}, err
		}
		return worker.Result{}, errors.New("nothing to use")
	default:
		return worker.Result{}, errors.New("cannot " + word)
	}
}

func textSpecs(t *testing.T) *Specs {
	t.Helper()

	value, err := task.EncodeValue("a value")
	if err != nil {
		t.Fatal(err)
	}

	return &Specs{
		Runtime: "text",
		Quick:   wire.StringOpaque("quick"),
		Fail:    wire.StringOpaque("fail"),
		Wait:    wire.StringOpaque("wait"),
		Large:   wire.StringOpaque("large"),
		Value:   value,
		Use:     func(wire.Key) wire.Opaque { return wire.StringOpaque("use") },
	}
}

func TestWorkerSuite_OtherRuntime(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	p := program(t, "text")
	p.Specs = textSpecs(t)
	Worker(t, p)
}

func TestCases_ReportSkippedChecks(t *testing.T) {
	for _, rule := range []string{"worker/cancel", "worker/dependency", "worker/large"} {
		p := program(t, "text")
		p.Specs = textSpecs(t)
		p.Specs.Wait = wire.Opaque{}
		p.Specs.Large = wire.Opaque{}
		p.Specs.Use = nil
		r := &report{ctx: t.Context(), only: rule}

		Worker(r, p)
		if len(r.failed) > 0 || !strings.Contains(r.notes, "not checked") {
			t.Errorf("%s: failed are %q, notes %q\n%s", rule, r.failed, r.notes, r.text)
		}
	}
}

func TestWorkerSuite_OtherRuntimeNeedsSpecs(t *testing.T) {
	for _, rule := range []string{"worker/tasks", "failure/long-line"} {
		r := &report{ctx: t.Context(), only: rule}
		Worker(r, program(t, "text"))
		if len(r.failed) > 0 || strings.Contains(r.notes, "Program.Specs") != (rule == "worker/tasks") {
			t.Errorf("%s: failed are %q, notes %q\n%s", rule, r.failed, r.notes, r.text)
		}
	}
}

func TestCases_ExplainSkippedTasks(t *testing.T) {
	for _, c := range []struct {
		mode, rule, says string
		noProgram        bool
	}{
		{mode: "bare", rule: "worker/cancel"},
		{mode: "isolates", rule: "worker/registers"},
		{mode: "bare", rule: "worker/tasks", says: "only checks that tasks are rejected", noProgram: true},
		{mode: "own-functions", rule: "worker/error", says: "does not run the suite's program"},
		{mode: "bare", rule: "worker/python", says: "no-python"},
		{mode: "isolates", rule: "worker/python", says: "supports only go"},
		{mode: "text", rule: "worker/python", says: "supports only text"},
	} {
		p := program(t, c.mode)
		if c.noProgram {
			p.TaskProgram = ""
		}

		r := &report{ctx: t.Context(), only: c.rule}
		Worker(r, p)
		if len(r.failed) > 0 || !strings.Contains(r.notes, c.says) || strings.HasPrefix(r.notes, NotChecked) != (c.says != "") {
			t.Errorf("%s %s: failed are %q, notes %q\n%s", c.mode, c.rule, r.failed, r.notes, r.text)
		}
	}
}

func TestCases_ContextDone(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	r := &report{ctx: ctx, only: "lifecycle/cycles"}
	Worker(r, program(t, "good"))
	if !strings.Contains(r.text, context.Canceled.Error()) {
		t.Errorf("failed are %q:\n%s", r.failed, r.text)
	}
}
