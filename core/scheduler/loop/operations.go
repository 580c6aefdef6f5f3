package loop

import (
	"context"

	"github.com/gdask/gdask/core/scheduler/state"
)

// pendingOperations tracks the state machine operations (replicate, rebalance, retire)
// that requests are waiting on. It is owned by the loop.
type pendingOperations struct {
	lastID  int64
	waiting map[int64]chan<- state.OperationResult

	continues bool // a ContinueOperations event is in the inbox
}

// continueLater lets the operations continue after the work that is in the inbox now.
func (p *pendingOperations) continueLater(l *Loop) {
	if p.continues {
		return
	}

	p.continues = true
	l.Post(func() {
		p.continues = false
		l.Apply(state.ContinueOperations{})
	})
}

// finish delivers an operation's result to the waiting request.
func (p *pendingOperations) finish(d state.OperationResult) {
	if done := p.waiting[d.ID]; done != nil {
		delete(p.waiting, d.ID)
		done <- d
	}
}

// RunOperation runs one operation and waits for its result.
func (l *Loop) RunOperation(ctx context.Context, event func(id int64) state.Event) (state.OperationResult, error) {
	all, err := l.RunOperations(ctx, func() []func(int64) state.Event { return []func(int64) state.Event{event} })
	if err != nil {
		return state.OperationResult{}, err
	}
	return all[0], nil
}

// RunOperations starts several operations concurrently and waits for their results. The
// plan function runs on the loop and returns the events that start them.
func (l *Loop) RunOperations(ctx context.Context, plan func() []func(id int64) state.Event) ([]state.OperationResult, error) {
	var results []chan state.OperationResult
	var first int64
	err := l.Do(ctx, func() {
		first = l.operations.lastID + 1

		var group state.OperationGroup
		for _, event := range plan() {
			done := make(chan state.OperationResult, 1) // buffered so that the loop never blocks
			results = append(results, done)
			l.operations.lastID++
			l.operations.waiting[l.operations.lastID] = done
			group = append(group, event(l.operations.lastID))
		}
		l.Apply(group)
	})
	if err != nil {
		return nil, err
	}

	out := make([]state.OperationResult, len(results))
	for i, done := range results {
		select {
		case out[i] = <-done:
		case <-ctx.Done():
			l.abandonOperations(first, len(results))
			return nil, context.Cause(ctx)
		}
	}

	return out, nil
}

// abandonOperations cancels the operations of a cancelled request.
func (l *Loop) abandonOperations(first int64, n int) {
	l.Post(func() {
		for id := first; id < first+int64(n); id++ {
			if _, open := l.operations.waiting[id]; open {
				l.Apply(state.CancelOperation{ID: id})
				delete(l.operations.waiting, id)
			}
		}
	})
}

// WaitingRequests returns the number of requests waiting on coordination primitives or
// data replication.
func (l *Loop) WaitingRequests() int { return l.session.WaitingRequests() + len(l.operations.waiting) }
