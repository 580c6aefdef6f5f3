package calls

import (
	"context"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/state"
)

// BenchmarkCalls measures grouped short calls, excluding the program host.
func BenchmarkCalls(b *testing.B) {
	for name, execute := range map[string]func(context.Context, *exec.Run) (any, error){
		"directly":   nil,
		"by Execute": func(ctx context.Context, r *exec.Run) (any, error) { return r.Invoke(ctx) },
	} {
		b.Run(name, func(b *testing.B) {
			f := newFixture(b, Settings{}, execute)
			tasks := make([]state.Task, 64)
			runs := make([]*exec.Run, len(tasks))
			b.ReportAllocs()

			for n := 0; n < b.N; n += len(tasks) {
				for i := range tasks {
					msg := &wire.ComputeTask{Runtime: exec.RuntimeGo, Program: "other"}
					tasks[i] = state.Task{Key: wire.StrKey("k"), Msg: msg}
					runs[i] = f.NewRun(&tasks[i])
				}

				f.Submit(runs)
				for left := len(tasks); left > 0; left -= len(<-f.events) {
				}
				f.programHost.messages = f.programHost.messages[:0]
			}
		})
	}
}
