package batches

import (
	"fmt"
	"slices"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/batch/store"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/wire"
)

// writeSpill stores a chunk of a running task's output. The worker waits for the response, so a
// slow disk slows down the task and nothing else.
func writeSpill(c *request.Call) (any, error) {
	var chunk wire.SpillChunk
	if _, err := chunk.UnmarshalMsg(c.Raw("chunk")); err != nil {
		return nil, fmt.Errorf("invalid field chunk: %w", err)
	}

	s, err := query(c, func(l *loop.Loop) (*store.Store, error) {
		return l.BatchStore(), machine(l).CheckSpill(chunk.Task)
	})
	if err != nil {
		return nil, err
	}
	return nil, s.WriteSpill(&chunk)
}

func readSpill(c *request.Call, r batch.SpillRequest) ([]byte, error) {
	s, err := query(c, func(l *loop.Loop) (*store.Store, error) {
		_, err := machine(l).List(nil, []string{r.Batch}) // there is a store if the batch exists
		return l.BatchStore(), err
	})
	if err != nil {
		return nil, err
	}
	return s.ReadSpill(r)
}

// checkedList is like list, but does not report tasks as done whose output is gone.
func checkedList(c *request.Call, r batch.ListRequest) ([]batch.Summary, error) {
	all, err := list(c, r)

	// A client that waits repeats the request until all of its batches have settled.
	isUnsettled := func(b batch.Summary) bool { return !b.Settled() }
	if err != nil || (r.Wait > 0 && slices.ContainsFunc(all, isUnsettled)) {
		return all, err
	}

	if foundLoss := checkOutput(c, all, false); foundLoss {
		return list(c, r)
	}
	return all, nil
}

func checkOutput(c *request.Call, batches []batch.Summary, thorough bool) (foundLoss bool) {
	s, err := query(c, func(l *loop.Loop) (*store.Store, error) { return l.BatchStore(), nil })
	if err != nil {
		return false
	}

	check := store.Check{
		Store:    s,
		Thorough: thorough,
		Tasks:    func(r batch.TasksRequest) (batch.TasksPage, error) { return tasks(c, r) },
		Lost: func(losses []batch.Loss) {
			// If the scheduler is closing, the next one finds them again.
			_ = c.Change(func(l *loop.Loop) { machine(l).LoseOutput(l.Session().Now(), losses...) })
		},
	}
	return check.Run(batches)
}
