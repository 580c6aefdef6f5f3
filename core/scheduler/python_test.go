package scheduler

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/wire"
)

// fakePython is a graph reader that simulates running Python code.
type fakePython struct {
	readerFunc
	ask    func(ctx context.Context, call wire.Opaque) any // sends a request to the scheduler
	events chan map[string]wire.Opaque
	feed   chan string // results for upcoming calls of a feed's function

	mu       sync.Mutex
	kept     []string
	finished []string // stopped feeds
}

func (p *fakePython) SetScheduler(response func(context.Context, wire.Opaque) any) { p.ask = response }

func (p *fakePython) StartPlugin(_ context.Context, name string, _ wire.Msg) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.kept = append(p.kept, name)
	return nil
}

func (p *fakePython) ForgetPlugin(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.kept = append(p.kept, "not "+name)
}

func (p *fakePython) Call(ctx context.Context, m wire.Msg) (wire.Opaque, error) {
	fields, err := message.ParseFields(m)
	if err != nil {
		return wire.Opaque{}, err
	}

	switch m.Op() {
	case "run_function":
		return wire.StringOpaque("ran " + fields.Text("function")), nil
	case "feed_start":
		return wire.StringOpaque("feed " + fields.Text("function")), nil
	case "feed_next":
		select {
		case text := <-p.feed:
			if text == "" {
				return wire.Opaque{}, errors.New("the function failed")
			}
			return wire.StringOpaque(fields.Text("feed") + ": " + text), nil
		case <-ctx.Done():
			return wire.Opaque{}, ctx.Err()
		}
	case "feed_stop":
		p.mu.Lock()
		defer p.mu.Unlock()
		p.finished = append(p.finished, fields.Text("feed"))
	case "plugin_event":
		event := map[string]wire.Opaque{}
		for _, name := range []string{"method", "transitions"} {
			event[name] = fields.Opaque(name)
		}
		p.events <- event
	}

	return wire.Opaque{}, nil
}

// callScheduler sends a request to the scheduler on behalf of Python code.
func (p *fakePython) callScheduler(t *testing.T, op string, fields ...any) any {
	t.Helper()

	m, err := wire.NewRequest(op, fields...)
	if err != nil {
		t.Fatal(err)
	}

	frames, err := wire.EncodeAnswer(p.ask(t.Context(), m.Map))
	if err != nil {
		t.Fatal(err)
	}

	o, err := wire.DecodeAnswer(frames, op, "the scheduler")
	if err != nil {
		t.Fatalf("%s: %v", op, err)
	}
	return decode(t, o)
}

func startWithPython(t *testing.T) (*Scheduler, *fakePython) {
	p := &fakePython{events: make(chan map[string]wire.Opaque, 100), feed: make(chan string, 10)}
	return start(t, func(set *Options) { set.GraphReader = p }), p
}

func TestPython_FunctionsRequireProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := startWithPython(t)
		if got := mustRequest(t, s, "run_function", "function", "f"); got != "ran f" {
			t.Errorf("the function returned %v", got)
		}

		bare := start(t, nil)
		for _, op := range []string{"run_function", "register_scheduler_plugin", "feed"} {
			if _, err := request(t, bare, op, "name", "p", "plugin", []byte("x")); err == nil ||
				!strings.Contains(err.Error(), "install Python 3") {
				t.Errorf("%s without a process: %v", op, err)
			}
		}
	})
}

func TestPython_PluginEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startWithPython(t)
		mustRequest(t, s, "register_scheduler_plugin", "name", "p", "plugin", []byte("x"))
		newClient(t, s, "unnoticed")
		p.callScheduler(t, "plugin_methods", "plugins", 1, "methods", []string{"transition", "add_worker"})

		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		if e := <-p.events; e["method"].Text() != "add_worker" {
			t.Fatalf("the first event is %v", e)
		}

		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: wire.KeySet{wire.StrKey("a")}})
		done := finish(next[*wire.ComputeTask](w))
		done.StartStops = []wire.StartStop{{Action: "compute", Start: 1, Stop: 2}}
		w.send(done)
		next[*wire.KeyInMemory](c)
		mustRequest(t, s, "run_function", "function", "f") // waits for pending events

		var last []any
		for len(p.events) > 0 {
			e := <-p.events
			rows, _ := decode(t, e["transitions"]).([]any)
			last = rows[len(rows)-1].([]any)
		}

		more, _ := last[4].(map[string]any)
		if last[0] != "a" || last[1] != "processing" || last[2] != "memory" ||
			more["worker"] != "tcp://127.0.0.1:1001" || len(more["startstops"].([]any)) != 1 {
			t.Errorf("the last transition before the function is %v", last)
		}

		p.callScheduler(t, "plugin_methods", "plugins", 0, "methods", []string{}, "removed", "p")
		if want := []string{"p", "not p"}; !reflect.DeepEqual(p.kept, want) {
			t.Errorf("plugins for the next process: %v, want %v", p.kept, want)
		}

		newWorker(t, s, "tcp://127.0.0.1:1002", 1)
		mustRequest(t, s, "run_function", "function", "f")
		if len(p.events) > 0 {
			t.Errorf("an event after the end: %v", <-p.events)
		}
	})
}

func TestPython_ReadsState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startWithPython(t)
		newWorker(t, s, "tcp://127.0.0.1:1001", 2)

		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{
			Tasks: []wire.TaskDef{noop("a"), noop("b", "a"), noop("c", "b")},
			Keys:  wire.KeySet{wire.StrKey("c")},
		})

		eventually(t, s, "the tasks are there", func() bool { return len(s.loop.Machine().Keys()) == 3 })
		if keys := p.callScheduler(t, "state_keys").([]any); len(keys) != 3 {
			t.Errorf("keys: %v", keys)
		}

		for limit, want := range map[int]int{0: 1, 1: 2, 10: 3} {
			if rows := p.callScheduler(t, "state_tasks", "keys", []string{"c", "unknown"}, "limit", limit).([]any); len(rows) != want {
				t.Errorf("with %d dependencies: %v", limit, rows)
			}
		}

		details := p.callScheduler(t, "state_details", "keys", []string{"b"}).(map[string]any)["b"].(map[string]any)
		if !reflect.DeepEqual(details["dependents"], []any{"c"}) {
			t.Errorf("details: %v", details)
		}

		for _, op := range []string{"state_workers", "state_clients", "state_groups", "state_summary"} {
			if got := p.callScheduler(t, op).(map[string]any); len(got) == 0 {
				t.Errorf("%s: %v", op, got)
			}
			if _, err := request(t, s, op); err == nil {
				t.Errorf("%s is open to clients", op)
			}
		}

		p.callScheduler(t, "client_releases_keys", "client", "c", "keys", []string{"c"})
		eventually(t, s, "the tasks are forgotten", func() bool { return len(s.loop.Machine().Keys()) == 0 })
	})
}

func TestFeed_StopsWithClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startWithPython(t)
		for _, leaves := range []bool{true, false} {
			conn := dial(t, s)
			m, err := wire.NewRequest("feed", "function", "f", "interval", 0.001)
			if err != nil {
				t.Fatal(err)
			}
			if err := conn.Send(m); err != nil {
				t.Fatal(err)
			}

			for _, text := range []string{"one", "two"} {
				p.feed <- text
				if in, err := conn.Recv(); err != nil || in.Raw.Text() != "feed f: "+text {
					t.Fatalf("got %q, %v", in.Raw.Text(), err)
				}
			}

			if leaves {
				_ = conn.Close()
			} else {
				p.feed <- "" // makes the function fail
				in, err := conn.Recv()
				text, _ := in.Raw.Field("exception_text")
				if err != nil || !strings.Contains(text.Text(), "the function failed") {
					t.Errorf("got %q, %v", text.Text(), err)
				}
			}
		}

		eventually(t, s, "both feeds are stopped", func() bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			return len(p.finished) == 2
		})
	})
}
