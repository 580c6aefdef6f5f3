package scheduler

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

func TestPanic_InReadFailsOnlyRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		if err := s.loop.Read(t.Context(), func() { panic("odd") }); err == nil || !strings.Contains(err.Error(), "odd") {
			t.Errorf("the reader got the error %v", err)
		}
		expectDefects(t, s, "TestPanic_InReadFailsOnlyRequest") // from the stack trace

		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("x")}, Keys: keysOf("x")})
		w.send(finish(next[*wire.ComputeTask](w)))
		next[*wire.KeyInMemory](c)
	})
}

func TestPanic_InUpdateClosesScheduler(t *testing.T) {
	const address = "tcp://127.0.0.1:1001"
	for name, change := range map[string]func(s *Scheduler) error{
		"by an event": func(s *Scheduler) error {
			s.loop.Push(state.TaskErred{Worker: address}) // invalid: has no message
			<-s.Done()
			return s.loop.Do(context.Background(), func() {})
		},
		"by a request": func(s *Scheduler) error { return s.loop.Do(context.Background(), func() { panic("odd") }) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := launch(t, nil)
				w := newWorker(t, s, address, 1)
				c := newClient(t, s, "c")
				if err := change(s); !errors.Is(err, loop.ErrClosed) {
					t.Errorf("the request got the error %v, want %v", err, loop.ErrClosed)
				}

				<-s.Done()
				w.waitClosed()

				c.waitClosed()
				if err := s.Close(t.Context()); err == nil || !strings.Contains(err.Error(), "after a panic") {
					t.Errorf("Close returns %v", err)
				}

				logged := false
				for _, line := range s.log.Newest(0) {
					logged = logged || (line.Level == "ERROR" && strings.Contains(line.Text, "(*Loop).processTurn"))
				}
				if !logged {
					t.Error("the log has no stack")
				}
			})
		})
	}
}

func TestSync_FailsAfterPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := launch(t, nil)

		// Block the loop, so that the sync and the panic share the next turn.
		release := make(chan struct{})
		s.loop.Post(func() { <-release })
		synctest.Wait()

		result := make(chan error)
		go func() { result <- s.loop.Sync() }()
		synctest.Wait()
		s.loop.Post(func() { panic("odd") })
		close(release)

		if err := <-result; err == nil {
			t.Error("a sync succeeded although its turn was discarded")
		}
		if err := s.loop.Sync(); err == nil {
			t.Error("a sync succeeded after the panic")
		}
		<-s.Done()
	})
}
