package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

func TestSubmit_Result(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{Name: "me"})
		if !strings.HasPrefix(s.id, "Client-me-") || s.id != c.ID() {
			t.Errorf("registered as %q, is %q", s.id, c.ID())
		}

		fs := c.Submit(Graph{Tasks: tasks("a", "b")})
		g := receive[*wire.UpdateGraph](t, s)
		if len(g.Tasks) != 2 || len(g.Keys) != 2 || g.Keys[1] != wire.StrKey("b") || g.Tasks[0].Runtime != "go" {
			t.Errorf("submitted %+v", g)
		}
		if st := fs[0].Status(); st != Pending || fs[0].Done() {
			t.Errorf("status %s", st)
		}

		s.send(t, f.inMemory("a"))
		go func() { f.request("get_data").response <- dataReply("a", 7) }()

		o, err := fs[0].Result(t.Context())
		if n, _, _ := msgp.ReadInt64Bytes(o.Raw); err != nil || n != 7 {
			t.Errorf("result %v, %v", o, err)
		}
		if fs[0].Status() != Finished || fs[0].Typename() != "int" || fs[0].Exception(t.Context()) != nil {
			t.Errorf("status %s, type %s", fs[0].Status(), fs[0].Typename())
		}
	})
}

func TestSubmit_NoGoFunctionsOnDaskScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, _ := f.dial(Settings{})
		c.link.isGDask = false
		futures := c.Submit(Graph{Tasks: tasks("x")})
		if err := futures[0].Exception(t.Context()); !errors.Is(err, errPythonScheduler) {
			t.Errorf("got %v", err)
		}
	})
}

func TestErrors_Typed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{})
		fs := c.Submit(Graph{Tasks: tasks("a", "b", "c", "d")})

		text := wire.Opaque{Raw: msgp.AppendString(nil, "boom")}
		killed := wire.Opaque{Raw: msgp.AppendBytes(nil, []byte("cdistributed.scheduler\nKilledWorker\n(tR."))}
		s.send(t, &wire.TaskErred{Key: wire.StrKey("a"), Exception: text, TracebackText: "main.go:1"},
			&wire.TaskErred{Key: wire.StrKey("b"), Exception: killed, ExceptionText: "b killed 4 workers"},
			&wire.CancelledKeys{Keys: []wire.Key{wire.StrKey("c")}, Reason: "lost dependencies"})

		var te *TaskError
		if err := fs[0].Exception(t.Context()); !errors.As(err, &te) || te.Message != "boom" ||
			te.Stack != "main.go:1" || err.Error() != "task a: boom" {
			t.Errorf("a: %v", err)
		}

		var ke *KilledWorkerError
		if err := fs[1].Exception(t.Context()); !errors.As(err, &ke) || !errors.As(err, &te) ||
			!strings.Contains(err.Error(), "killed 4 workers") {
			t.Errorf("b: %v", err)
		}

		var ce *CancelledError
		if _, err := fs[2].Result(t.Context()); !errors.As(err, &ce) || ce.Reason != "lost dependencies" {
			t.Errorf("c: %v", err)
		}

		s.send(t, &wire.Restart{})
		if err := fs[3].Exception(t.Context()); !errors.As(err, &ce) || ce.Reason != "restart" {
			t.Errorf("d: %v", err)
		}
	})
}

func TestRelease_SharedKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{})
		one := c.Submit(Graph{Tasks: tasks("a")})
		receive[*wire.UpdateGraph](t, s)

		two := c.Submit(Graph{Tasks: tasks("a")}) // sends nothing
		one[0].Release()
		one[0].Release()

		three := c.Submit(Graph{Tasks: tasks("b")})
		receive[*wire.UpdateGraph](t, s)
		ReleaseAll(two)
		ReleaseAll(three)

		var keys []wire.Key
		for len(keys) < 2 {
			keys = append(keys, receive[*wire.ClientReleasesKeys](t, s).Keys...)
		}
		if keys[0] != wire.StrKey("a") || keys[1] != wire.StrKey("b") {
			t.Errorf("released %q", keys)
		}
		if _, err := two[0].Result(t.Context()); !errors.Is(err, ErrReleased) {
			t.Errorf("result of a released future: %v", err)
		}

		again := c.Submit(Graph{Tasks: tasks("a")})
		receive[*wire.UpdateGraph](t, s)
		if again[0].Status() != Pending {
			t.Errorf("status %s", again[0].Status())
		}
	})
}

func TestSubmit_AfterCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{})
		fs := c.Submit(Graph{Tasks: tasks("a")})
		receive[*wire.UpdateGraph](t, s)

		c.Cancel(pointers(fs), true)
		if m := receive[*wire.CancelKeys](t, s); !m.Force || m.Reason != "user" || len(m.Keys) != 1 {
			t.Errorf("sent %+v", m)
		}
		if err := fs[0].Exception(t.Context()); err == nil || err.Error() != "a cancelled for reason: user" {
			t.Errorf("cancelled: %v", err)
		}

		again := c.Submit(Graph{Tasks: tasks("a")})
		receive[*wire.UpdateGraph](t, s)
		fs[0].Release() // from the cancelled submission, so it sends nothing

		s.send(t, f.inMemory("a"))
		if err := again[0].Exception(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{})
		slab := c.Submit(Graph{Tasks: tasks("a", "b", "c")})
		fs := pointers(slab)
		ctx, cancel := context.WithCancel(t.Context())

		cancel()
		if err := c.Wait(ctx, fs, false); !errors.Is(err, context.Canceled) {
			t.Errorf("ended wait: %v", err)
		}
		if slab[0].state.waiters != nil {
			t.Error("the future still has the waiter of a wait that ended")
		}

		called := make(chan struct{})
		fs[2].AddDoneCallback(func() { close(called) })
		s.send(t, f.inMemory("c"), f.inMemory("a"))
		<-called
		done := c.NewCompleted()
		done.Add(fs, "all")

		var order []int
		for more, err := done.Wait(t.Context()); more; more, err = done.Wait(t.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			order = append(order, done.Take(1)[0].Index)
			if len(order) == 2 {
				s.send(t, &wire.TaskErred{Key: wire.StrKey("b"), ExceptionText: "boom"})
			}
		}

		if len(order) != 3 || order[2] != 1 {
			t.Errorf("completed in order %v", order)
		}

		more := pointers(c.Submit(Graph{Tasks: tasks("x")}))
		done.Add(more, "more")
		if _, err := done.Wait(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("ended wait for the next future: %v", err)
		}

		done.Clear()
		if more[0].state.waiters != nil || done.Count() != 0 {
			t.Errorf("%d futures are left after Clear", done.Count())
		}
		if _, err := c.Gather(t.Context(), fs, true); err == nil || !strings.Contains(err.Error(), "boom") {
			t.Errorf("gather: %v", err)
		}
	})
}

func TestClose_FailsFutures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, _ := f.dial(Settings{})
		fs := c.Submit(Graph{Tasks: tasks("a")})
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()

		if err := c.Close(ctx); err != nil {
			t.Error(err)
		}
		if err := c.Close(ctx); err != nil {
			t.Error(err)
		}
		if _, err := fs[0].Result(ctx); !errors.Is(err, ErrClosed) {
			t.Errorf("future of a closed client: %v", err)
		}
		if _, err := c.Submit(Graph{Tasks: tasks("b")})[0].Result(ctx); !errors.Is(err, ErrClosed) {
			t.Errorf("submitted to a closed client: %v", err)
		}
	})
}

func TestResult_SmallIsInline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{})
		fs := c.Submit(Graph{Tasks: tasks("a")})
		m := f.inMemory("a")
		value := encodedInt(7)
		m.Value = &value
		s.send(t, m)

		o, err := fs[0].Result(t.Context()) // would hang if it sent a request
		if n, _, _ := msgp.ReadInt64Bytes(o.Raw); err != nil || n != 7 {
			t.Errorf("result %v, %v", o, err)
		}
		if len(f.calls) > 0 {
			t.Error("the client has asked for the result")
		}
	})
}
