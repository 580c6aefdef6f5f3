package scheduler

import (
	"context"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// registerPython registers a Python client, and returns its connection without reading further.
func registerPython(t *testing.T, s *Scheduler) *wire.Conn {
	t.Helper()

	c := dialAsDask(t, s)
	if err := c.Send(&wire.RegisterClient{Client: "c"}); err != nil {
		t.Fatal(err)
	}

	if _, err := c.Recv(); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestPythonClient_LongReadPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := registerPython(t, start(t, nil))
		if err := c.SendBatch([]wire.Msg{&wire.HeartbeatClient{}}); err != nil {
			t.Fatal(err)
		}

		<-time.After(20 * time.Minute)
		if _, err := c.Recv(); err != nil {
			t.Errorf("the reply was not delivered: %v", err)
		}
	})
}

// fixedReader is a graph reader that returns the same tasks for every graph.
type fixedReader []wire.TaskDef

func (r fixedReader) Read(context.Context, *wire.UpdateGraph) ([]wire.TaskDef, error) { return r, nil }

// graphWatcher is a scheduler plugin that receives submitted graphs.
type graphWatcher chan *loop.SubmittedGraph

func (graphWatcher) Start(context.Context, hook.Scheduler) error { return nil }

func (w graphWatcher) ReceiveGraph(_ context.Context, g *loop.SubmittedGraph) (map[wire.Key][]string, error) {
	w <- g
	return nil, nil
}

func TestPythonClient_PrebuiltTasksMatchGraphs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		code := wire.StringOpaque("code")
		annotations := wire.Opaque{Raw: []byte("\x81\xa4span\xa1s")}
		tasks := []wire.TaskDef{noop("load-1"), noop("sum-1", "load-1")}
		tasks[1].Annotations = annotations

		for name, m := range map[string]*wire.UpdateGraph{"graph": {ExprSer: wire.Opaque{Raw: []byte{1}}}, "tasks": {Tasks: tasks}} {
			s := start(t, func(o *Options) { o.GraphReader = fixedReader(tasks) })
			watcher := make(graphWatcher, 1)
			if err := s.loop.AddSchedulerPlugin(t.Context(), "watcher", watcher, nil); err != nil {
				t.Fatal(err)
			}

			m.Keys = keysOf("sum-1")
			m.Code = code
			m.Annotations = annotations

			if err := registerPython(t, s).SendBatch([]wire.Msg{m}); err != nil {
				t.Fatal(err)
			}
			eventually(t, s, "the plugin receives the graph", func() bool { return len(watcher) == 1 })

			g := <-watcher
			var c loop.Computation
			if err := s.loop.Do(t.Context(), func() {
				all := slices.Collect(s.loop.Computations())
				c = *all[len(all)-1]
			}); err != nil {
				t.Fatal(err)
			}

			load, sum := g.Created[0], g.Created[1]
			created := []wire.Key{load.Key, sum.Key}
			got := []any{g.Keys, created, load.Annotations.IsNil(), sum.Annotations.Raw, len(c.Groups), c.Code[0].Raw, c.Annotations[0].Raw}
			want := []any{keysOf("sum-1"), keysOf("load-1", "sum-1"), true, annotations.Raw, 2, code.Raw, annotations.Raw}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("%s: got %v, want %v", name, got, want)
			}
		}
	})
}
