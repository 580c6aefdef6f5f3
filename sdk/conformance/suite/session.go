package suite

import (
	"context"
	"fmt"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// session is one registration of a worker with the suite's scheduler.
type session struct {
	s          *scheduler
	reg        *wire.RegisterWorker
	conn       *wire.Conn
	messages   *record[wire.Msg]
	heartbeats *record[*wire.HeartbeatWorker]
	runs       int64
	program    string        // ID of the program that tasks name, if any
	closed     chan struct{} // closed when the worker's connection closes
}

// register accepts a registration and reads the worker's messages until the connection closes.
func (s *scheduler) register(c *wire.Conn, m *wire.RegisterWorker) {
	w := &session{
		s:          s,
		reg:        m,
		conn:       c,
		closed:     make(chan struct{}),
		messages:   &record[wire.Msg]{},
		heartbeats: &record[*wire.HeartbeatWorker]{},
	}

	s.mu.Lock()
	s.byAddr[m.Address] = w
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		if s.byAddr[m.Address] == w {
			delete(s.byAddr, m.Address)
		}
		s.mu.Unlock()

		w.messages.close()
		w.heartbeats.close()
		close(w.closed)
	}()

	reply := encodeMap(map[string]any{
		"status":             "OK",
		"time":               now(),
		"heartbeat-interval": heartbeat,
		"worker-plugins":     map[string]any{},
	})
	if err := c.SendValue(reply); err != nil {
		return
	}

	s.sessions.add(w)

	for {
		in, err := c.Recv()
		if err != nil {
			return
		}
		for _, msg := range in.Msgs {
			w.messages.add(msg)
		}
	}
}

// waitForWorker waits for a worker with the given name to register. If after is not nil,
// only later registrations count.
func (s *scheduler) waitForWorker(ctx context.Context, name string, after *session) (*session, error) {
	passed := after == nil
	return s.sessions.find(ctx, "the registration of worker "+name, func(w *session) bool {
		if w == after {
			passed = true
			return false
		}
		return passed && w.reg.Name.Text() == name
	})
}

// runtimes returns the runtimes that the worker registered with.
func (w *session) runtimes() []string {
	if len(w.reg.Runtimes) == 0 { // Dask workers omit the field
		return []string{pythonRuntime}
	}
	return w.reg.Runtimes
}

// send sends messages to the worker.
func (w *session) send(ms ...wire.Msg) error {
	if err := w.conn.SendBatch(ms); err != nil {
		return fmt.Errorf("send to worker stream: %w", err)
	}
	return nil
}

// compute sends a task to the worker.
func (w *session) compute(key, runtime string, spec wire.Opaque, dependencies ...wire.KeyAddress) error {
	w.runs++

	m := &wire.ComputeTask{
		Key:        wire.StrKey(key),
		RunID:      w.runs,
		Priority:   wire.Priority{0, 1, float64(w.runs)},
		StimulusID: "suite",
		RunSpec:    spec,
		Runtime:    runtime,
		WhoHas:     dependencies,
	}

	switch runtime {
	case goRuntime:
		m.Program = w.program
	case "": // Dask workers require a map
		m.Annotations = wire.Opaque{Raw: msgp.AppendMapHeader(nil, 0)}
	}

	for _, d := range dependencies {
		m.Nbytes = append(m.Nbytes, wire.KeySize{Key: d.Key, Nbytes: 64})
	}
	return w.send(m)
}

// waitForResult waits for a task to finish or fail, and returns the worker's
// *wire.TaskFinished or *wire.TaskErred message.
func (w *session) waitForResult(ctx context.Context, key string) (wire.Msg, error) {
	k := wire.StrKey(key)
	m, err := w.messages.find(ctx, "task-finished or task-erred for "+key, func(m wire.Msg) bool {
		switch m := m.(type) {
		case *wire.Reschedule:
			return m.Key == k
		case *wire.TaskFinished:
			return m.Key == k
		case *wire.TaskErred:
			return m.Key == k
		}
		return false
	})

	if _, ok := m.(*wire.Reschedule); ok {
		return nil, fmt.Errorf("the worker returned task %s to the scheduler instead of running it", key)
	}
	return m, err
}

// waitFinished waits for a task to finish, and returns an error if it fails.
func (w *session) waitFinished(ctx context.Context, key string) error {
	m, err := w.waitForResult(ctx, key)
	if err != nil {
		return err
	}
	if erred, ok := m.(*wire.TaskErred); ok {
		return fmt.Errorf("task %s failed: %s", key, failureText(erred))
	}
	return nil
}

// waitFailed waits for a task to fail and returns its error message.
func (w *session) waitFailed(ctx context.Context, key string) (string, error) {
	m, err := w.waitForResult(ctx, key)
	if err != nil {
		return "", err
	}

	erred, ok := m.(*wire.TaskErred)
	if !ok {
		return "", fmt.Errorf("task %s succeeded, want a failure", key)
	}
	return failureText(erred), nil
}

func failureText(m *wire.TaskErred) string {
	if m.ExceptionText != "" {
		return m.ExceptionText
	}
	return m.Exception.Text()
}

// value fetches a result from the worker, as a peer would.
func (w *session) value(ctx context.Context, key string) (wire.Opaque, error) {
	ctx, cancel := withTimeout(ctx, "the response to get_data for "+key)
	defer cancel()

	request := &wire.GetData{Keys: wire.KeySet{wire.StrKey(key)}, Who: w.s.address()}
	r, err := w.s.pool.GetData(ctx, w.reg.Address, request)
	if err != nil {
		return wire.Opaque{}, err
	}
	if r.Status != "OK" || len(r.Data) != 1 {
		return wire.Opaque{}, fmt.Errorf("get_data for %s returned status %q with %d values, want OK with 1",
			key, r.Status, len(r.Data))
	}
	return r.Data[0].Value, nil
}

// waitRunning waits for a heartbeat that lists the task as executing.
func (w *session) waitRunning(ctx context.Context, key string) error {
	what := fmt.Sprintf("a heartbeat that lists %s as executing", key)
	_, err := w.heartbeats.find(ctx, what, func(b *wire.HeartbeatWorker) bool {
		_, ok := b.Executing.Field(key)
		return ok
	})
	return err
}

// registered returns a worker's current registration, or nil if there is none.
func (s *scheduler) registered(name string) *session {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, w := range s.byAddr {
		if w.reg.Name.Text() == name {
			return w
		}
	}
	return nil
}

// waitForClose waits for the worker's connection to close.
func (w *session) waitForClose(ctx context.Context) error {
	ctx, cancel := withTimeout(ctx, "the worker to close its scheduler stream")
	defer cancel()

	select {
	case <-w.closed:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
