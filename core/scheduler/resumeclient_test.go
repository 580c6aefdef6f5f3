package scheduler

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// resume connects a client that numbers its messages and returns the scheduler's state for it.
func resume(t *testing.T, s *Scheduler, id string, keys ...string) (*peer, *wire.ClientResumed) {
	t.Helper()
	c := newClient(t, s, id)
	c.send(&wire.ResumeClient{Keys: keysOf(keys...)})
	return c, next[*wire.ClientResumed](c)
}

func TestResume_ReportsLostMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		first, response := resume(t, s, "c")
		if response.Known || response.Received != 0 {
			t.Errorf("a new client gets %+v", response)
		}

		first.send(&wire.HeartbeatClient{},
			&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a"), noop("b", "a")}, Keys: keysOf("a", "b")})

		first.send(&wire.ConfirmMessages{}) // not counted, nor are heartbeats
		if m := next[*wire.MessagesConfirmed](first); m.Received != 1 {
			t.Errorf("%d messages are confirmed, want 1", m.Received)
		}

		task := next[*wire.ComputeTask](w)
		_ = first.conn.Close()
		eventually(t, s, "the loss of the client", func() bool { return s.loop.Session().Client("c").Link() == nil })

		w.send(finish(task))
		next[*wire.ComputeTask](w) // b

		again := newClient(t, s, "c")
		again.send(&wire.ResumeClient{Keys: keysOf("a", "b", "lost")})
		if m := next[*wire.KeyInMemory](again); m.Key != wire.StrKey("a") {
			t.Errorf("the client first learns of %s, want a", m.Key)
		}
		response = next[*wire.ClientResumed](again)
		if !response.Known || response.Received != 1 || !slices.Equal(response.Unknown, keysOf("lost")) ||
			!slices.Equal(response.Unfinished, keysOf("b")) {
			t.Errorf("the client gets %+v", response)
		}
	})
}

func TestResume_ReportsNeededReleasedTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		c, _ := resume(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a"), noop("b", "a"), noop("x")}, Keys: keysOf("a", "b", "x")})
		c.send(&wire.ClientReleasesKeys{Keys: keysOf("a", "x"), Client: "c"}, &wire.ConfirmMessages{Released: keysOf("a", "x")})
		if m := next[*wire.MessagesConfirmed](c); m.Received != 2 || !slices.Equal(m.Needed, keysOf("a")) {
			t.Errorf("the client gets %+v, want that a is still needed", m)
		}
	})
}

// Once the scheduler has removed a client, only the message count remains.
func TestResume_ExpiredSessionKeepsCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(o *Options) { o.ClientGrace = time.Millisecond })
		c, _ := resume(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")}, &wire.ConfirmMessages{})
		next[*wire.MessagesConfirmed](c)
		_ = c.conn.Close()

		eventually(t, s, "the end of the client", func() bool { return s.loop.Session().Client("c") == nil })
		if _, response := resume(t, s, "c", "a"); response.Known || response.Received != 1 ||
			!slices.Equal(response.Unknown, keysOf("a")) {
			t.Errorf("the client gets %+v", response)
		}
	})
}

// A client that reconnects immediately can race with the scheduler reading the last
// messages from the old connection.
func TestResume_DrainsOldConnectionBeforeReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		c, _ := resume(t, s, "c")
		const messages = 5000
		for range messages {
			c.send(&wire.ReportKey{Key: wire.StrKey("a")})
		}
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("last")}, Keys: keysOf("last")})

		_, response := resume(t, s, "c", "last")
		arrived := response.Received == messages+1
		if known := len(response.Unknown) == 0; known != arrived {
			t.Errorf("%d of %d messages count, and the task of the last one is known: %t", response.Received, messages+1, known)
		}

		var tasks int
		if err := s.loop.Do(t.Context(), func() { tasks = s.loop.Machine().Counts()[state.NoWorker] }); err != nil ||
			(tasks == 1) != arrived {
			t.Errorf("%d tasks, though %d of %d messages count, %v", tasks, response.Received, messages+1, err)
		}
	})
}

// slowReader is a graph reader that finishes when the channel is closed.
type slowReader chan struct{}

func (r slowReader) Read(ctx context.Context, _ *wire.UpdateGraph) ([]wire.TaskDef, error) {
	select {
	case <-r:
		return []wire.TaskDef{noop("slow")}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// startSlowGraph starts a scheduler that is reading the graph of client "c". It must be
// called in a synctest bubble.
func startSlowGraph(t *testing.T) (*Scheduler, *peer, slowReader) {
	reader := make(slowReader)
	s := start(t, func(o *Options) { o.GraphReader, o.ClientTTL = reader, -1 })
	c, _ := resume(t, s, "c")
	c.send(&wire.UpdateGraph{ExprSer: wire.Opaque{Raw: []byte{1}}, Keys: keysOf("slow")},
		&wire.HeartbeatClient{}, &wire.ConfirmMessages{})
	synctest.Wait()
	return s, c, reader
}

func TestHeartbeats_BusyScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c, reader := startSlowGraph(t)
		for range 20 {
			next[*wire.AdjustHeartbeatInterval](c)
		}
		s.loop.Post(func() { <-reader })

		for range 20 {
			next[*wire.AdjustHeartbeatInterval](c)
		}

		close(reader)
		if m := next[*wire.MessagesConfirmed](c); m.Received != 1 {
			t.Errorf("%d messages are confirmed, want 1", m.Received)
		}
	})
}

func TestResume_DropsStaleReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, reader := startSlowGraph(t)
		again := newClient(t, s, "c")
		again.send(&wire.ResumeClient{Keys: keysOf("slow")})
		<-time.After(time.Minute)
		close(reader)

		m := next[wire.Msg](again)
		if response, ok := m.(*wire.ClientResumed); !ok || response.Received != 1 ||
			!slices.Equal(response.Unfinished, keysOf("slow")) {
			t.Errorf("the first message on the new connection is %#v, want the reply to its resume request", m)
		}
	})
}

func TestResume_CountSurvivesRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, directory := withState(t)
		newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c, _ := resume(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")}, &wire.ConfirmMessages{})
		next[*wire.MessagesConfirmed](c)
		suspend(t, s)

		s = start(t, after(s, directory))
		if _, response := resume(t, s, "c", "a"); !response.Known || response.Received != 1 ||
			!slices.Equal(response.Unfinished, keysOf("a")) {
			t.Errorf("the client gets %+v", response)
		}

		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()

		if err := s.loop.AwaitRecovered(ctx, keysOf("a")); err == nil {
			t.Error("a key counts as recovered before its worker is back")
		}

		newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		if err := s.loop.AwaitRecovered(t.Context(), keysOf("a", "unknown")); err != nil {
			t.Error(err)
		}
	})
}

func TestAwaitRecovered_WakesWhenWorkerReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const address = "tcp://127.0.0.1:1001"
		s, directory := withState(t)
		w := newWorker(t, s, address, 1)
		newClient(t, s, "c").send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")})
		next[*wire.ComputeTask](w)
		suspend(t, s)
		s = start(t, after(s, directory))

		result := make(chan error, 1)
		go func() { result <- s.loop.AwaitRecovered(t.Context(), keysOf("a")) }()
		synctest.Wait()
		if len(result) > 0 {
			t.Fatal("the request did not wait for the worker")
		}

		newWorker(t, s, address, 1)
		synctest.Wait()
		if len(result) == 0 {
			t.Error("the request still waits after the worker has returned")
		}
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}
