package engine

import (
	"context"
	"errors"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	ref "github.com/gdask/gdask/sdk/actor"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// diary is an actor that records its calls for the test.
type diary struct {
	Lines   []string
	closed  chan struct{}
	started chan struct{}
}

func (d *diary) Write(s string) int {
	d.Lines = append(d.Lines, s)
	return len(d.Lines)
}

func (d *diary) Quit() { runtime.Goexit() }

func (d *diary) Broken() (chan int, error) { return nil, errors.New("no") }

func (d *diary) Wait(ctx context.Context) error {
	d.started <- struct{}{}
	<-ctx.Done()
	return ctx.Err()
}

func (d *diary) Close() error {
	close(d.closed)
	return errors.New("cannot be closed")
}

func newDiary() *diary { return &diary{closed: make(chan struct{}), started: make(chan struct{}, 1)} }

func actorTask(key string) *wire.ComputeTask {
	c := compute(key)
	c.Actor = true
	return c
}

// callActor calls an actor method the way a peer would.
func callActor(t *testing.T, w *Worker, method string, args ...any) (any, error) {
	t.Helper()

	call := &ref.Call{Ref: ref.Ref{Key: wire.StrKey("a"), Address: w.Address()}, Method: method}
	for _, v := range args {
		o, err := task.EncodeValue(v)
		if err != nil {
			t.Fatal(err)
		}
		call.Args = append(call.Args, o)
	}

	pool := wire.NewPool(w.settings.Transports.Dial, wire.Settings{}, 0)
	defer func() { _ = pool.Close() }()

	c := &ref.Caller{Pool: pool, Scheduler: w.settings.Scheduler}
	o, err := c.Do(t.Context(), call)
	if err != nil {
		return nil, err
	}
	return task.DecodeValue(o, nil)
}

func TestActor_Calls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDiary()
		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{"a": returns(d)}.run})
		ss.Send(actorTask("a"))

		waitFinished(t, ss, "a")
		if n, err := callActor(t, w, "Write", "x"); err != nil || n != 1 {
			t.Errorf("%v, %v", n, err)
		}

		for method, want := range map[string]string{
			"Quit":   "runtime.Goexit",
			"Rite":   "did you mean \"Write\"",
			"Broken": "a channel",
		} {
			if _, err := callActor(t, w, method); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v; want %q", method, err, want)
			}
		}

		for want, args := range map[string][]any{"takes 1 argument": {"x", "y"}, "argument 1": {5}} {
			if _, err := callActor(t, w, "Write", args...); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v: %v", args, err)
			}
		}
		if n, err := callActor(t, w, "Write", "y"); err != nil || n != 2 {
			t.Errorf("after a lost goroutine: %v, %v", n, err)
		}
	})
}

func TestActor_PeersGetHandle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{"a": returns(newDiary())}.run})
		ss.Send(actorTask("a"))
		waitFinished(t, ss, "a")

		data := getData(t, w, "a").Data
		v, err := task.DecodeValue(data[0].Value, reflect.TypeFor[ref.Ref]())
		want := ref.Ref{Key: wire.StrKey("a"), Address: w.Address(), Type: "*engine.diary"}
		if err != nil || v != want {
			t.Errorf("%+v, %v", v, err)
		}
	})
}

func TestActor_FreeFailsCallsAndCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDiary()
		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{"a": returns(d)}.run})
		ss.Send(actorTask("a"))
		waitFinished(t, ss, "a")
		running := make(chan error, 1)
		queued := make(chan error, 1)

		go func() {
			_, err := callActor(t, w, "Wait")
			running <- err
		}()

		<-d.started
		go func() {
			_, err := callActor(t, w, "Write", "x")
			queued <- err
		}()

		synctest.Wait()
		ss.Send(&wire.FreeKeys{Keys: []wire.Key{wire.StrKey("a")}})

		<-d.closed
		if err := <-running; err == nil || !strings.Contains(err.Error(), context.Canceled.Error()) {
			t.Errorf("the running call: %v", err)
		}
		if err := <-queued; err == nil || !strings.Contains(err.Error(), "actor was released") {
			t.Errorf("the queued call: %v", err)
		}
		if _, err := callActor(t, w, "Write", "z"); err == nil {
			t.Error("a freed actor takes calls")
		}
	})
}

func TestActor_ClosedWithWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDiary()
		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{"a": returns(d)}.run})
		ss.Send(actorTask("a"))
		waitFinished(t, ss, "a")

		running := make(chan error, 1)
		go func() {
			_, err := callActor(t, w, "Wait")
			running <- err
		}()

		<-d.started
		if err := w.Stop(t.Context(), "test"); err != nil {
			t.Fatal(err)
		}
		if err := <-running; err == nil {
			t.Error("a call outlived its worker")
		}

		select {
		case <-d.closed:
		default:
			t.Error("the object was not closed")
		}
	})
}

func TestActor_ConstructorMustReturnObject(t *testing.T) {
	_, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{"a": returns(nil)}.run})
	ss.Send(actorTask("a"))
	if e := waitFailed(t, ss, "a"); !strings.Contains(e.ExceptionText, "returned nil") {
		t.Error(e.ExceptionText)
	}
}
