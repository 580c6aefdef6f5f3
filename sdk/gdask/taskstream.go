package gdask

import (
	"context"
	"fmt"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// A TaskRun describes one completed execution of a task.
type TaskRun struct {
	Key    string
	Worker string // worker address
	Erred  bool
	Nbytes int64  // result size in bytes
	Type   string // result type
	Phases []TaskPhase
}

// A TaskPhase is one phase of a [TaskRun]. Its times come from the worker's clock.
type TaskPhase struct {
	// Action is "compute", "transfer", or another action reported by the worker. For a
	// transfer, Source is the worker from which an input was fetched.
	Action, Source string
	Start, Stop    time.Time
}

// A TaskStream provides the task runs recorded since it was started.
type TaskStream struct {
	c     *Client
	first int64
}

// StartTaskStream starts recording all task runs in the cluster. The scheduler keeps only
// the most recent runs, up to its TaskStreamLength option.
func (a Admin) StartTaskStream(ctx context.Context) (*TaskStream, error) {
	first, err := a.c.client.Call(ctx, "get_task_stream_index")
	return &TaskStream{c: a.c, first: int64(numberOf(first.Raw))}, err
}

// Runs returns the runs that have finished since the stream was started, oldest first.
func (s *TaskStream) Runs(ctx context.Context) ([]TaskRun, error) {
	reply, err := s.c.client.Call(ctx, "get_task_stream", "start_index", s.first)
	if err != nil {
		return nil, err
	}

	rows := items(reply.Raw)
	runs := make([]TaskRun, len(rows))
	for i, row := range rows {
		if runs[i], err = decodeRun(row); err != nil {
			return nil, fmt.Errorf("gdask: decode task run: %w", err)
		}
	}
	return runs, nil
}

func decodeRun(raw []byte) (TaskRun, error) {
	field := func(raw []byte, name string) []byte {
		o, _ := wire.Opaque{Raw: raw}.Field(name)
		return o.Raw
	}

	k, _, err := wire.ParseKey(field(raw, "key"))
	r := TaskRun{
		Key:    k.String(),
		Worker: textOf(field(raw, "worker")),
		Erred:  textOf(field(raw, "status")) == "error",
		Nbytes: int64(numberOf(field(raw, "nbytes"))),
		Type:   textOf(field(raw, "typename")),
	}
	for _, p := range items(field(raw, "startstops")) {
		r.Phases = append(r.Phases, TaskPhase{
			Action: textOf(field(p, "action")),
			Source: textOf(field(p, "source")),
			Start:  timeOf(field(p, "start")),
			Stop:   timeOf(field(p, "stop")),
		})
	}
	return r, err
}
