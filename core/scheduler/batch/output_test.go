package batch

import (
	"errors"
	"math"
	"testing"

	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

func TestOutput_BatchHasNoLimit(t *testing.T) {
	const count = 4100

	r := newRig(t)
	r.submit(request("a", count, Options{}))

	output := make([]byte, 1<<20)
	for len(r.tasks) > 0 {
		for _, item := range r.tasks {
			r.Report(r.now, "w", &wire.Outcome{Task: item.Task, Stdout: wire.CapturedOutput{Data: output}})
		}
		r.turn(false)
	}

	if len(r.writes) != count || r.writes[count-1].Offset <= math.MaxUint32 {
		t.Errorf("%d writes, the last at %d", len(r.writes), r.writes[len(r.writes)-1].Offset)
	}
}

func TestOutput_DependentWaitsUntilStored(t *testing.T) {
	r := newRig(t)
	r.submit(request("a", 2, Options{}))
	r.submit(request("b", 1, Options{}, "a"))
	for _, item := range r.tasks {
		r.Report(r.now, "w", &wire.Outcome{Task: item.Task, Stdout: wire.CapturedOutput{Data: []byte("x"), Size: 1}})
	}

	r.turn(false)
	if r.Settled([]string{"a"}) || len(r.tasks) > 0 {
		t.Fatal("the batch succeeded before its output was stored")
	}

	if page, _, _ := r.Tasks(nil, TasksRequest{Batch: "a", Finished: true}); page.Next != 1 {
		t.Errorf("a client would read output that is not stored: %+v", page)
	}

	r.writes[0].Err = errors.New("no space left on device")
	saved := Output{Writes: r.writes, Records: r.records}
	saved.FailUnwritten()
	r.Stored(r.now, r.writes)

	for range 2 {
		r.want("a", status.BatchFailed, 1, 1, 0)
		r.want("b", status.BatchBlocked, 0, 0, 0)
		r.restart(len(saved.Records))
	}
}

func TestOutput_LossBlocksDependentAfterRestart(t *testing.T) {
	r := newRig(t)
	r.submit(request("a", 2, Options{}))
	first := r.tasks[wire.StrKey("a#1-1")].Task
	r.runAll()

	r.LoseOutput(r.now, Loss{Task: first, Reason: "removed"})
	r.submit(request("b", 1, Options{}, "a"))
	r.want("b", status.BatchBlocked, 0, 0, 0)
}
