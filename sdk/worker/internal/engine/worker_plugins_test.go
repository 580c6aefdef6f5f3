package engine

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/options"
)

// journal records plugin calls in order.
type journal struct {
	mu    sync.Mutex
	lines []string
}

func (d *journal) add(line string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lines = append(d.lines, line)
}

func (d *journal) all() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.lines)
}

// journalPlugin records its calls in a journal.
type journalPlugin struct {
	journal *journal
	text    string
}

func (p *journalPlugin) Setup(_ context.Context, w hook.Worker) error {
	p.journal.add("setup " + p.text + " on " + w.Name())
	switch p.text {
	case "bad":
		return errors.New("no setup today")
	case "panics":
		panic("no setup at all")
	}
	return nil
}

func (p *journalPlugin) Teardown(context.Context, hook.Worker) error {
	p.journal.add("teardown " + p.text)
	return nil
}

// pluginRegistry returns a registry with a plugin constructor, the plugins' journal, and
// a function that encodes calls to the constructor.
func pluginRegistry(t *testing.T) (*task.Registry, *journal, func(text string) []byte) {
	t.Helper()

	reg := task.NewRegistry()
	d := &journal{}
	f, err := reg.Add("noted", func(text string) hook.WorkerPlugin { return &journalPlugin{d, text} })
	if err != nil {
		t.Fatal(err)
	}

	return reg, d, func(text string) []byte {
		c, err := f.NewCall(text)
		if err != nil {
			t.Fatal(err)
		}

		b, err := c.Pack()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
}

func addPlugin(t *testing.T, w *Worker, name string, packed []byte) (status, text string) {
	t.Helper()

	o := mustRequest(t, w, "plugin-add", map[string]any{"name": name, hook.PluginField: packed})
	status, _ = field(t, o, "status").(string)
	if status != "OK" {
		text, _ = field(t, o, "exception_text").(string)
	}
	return status, text
}

func TestPlugins_Lifecycle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg, d, pack := pluginRegistry(t)
		s := newScheduler(t, memoryTransport(t))
		s.OnRegister = func(*wire.RegisterWorker) any { // one working plugin and one whose setup fails
			b := msgp.AppendMapHeader(nil, 2)
			b = msgp.AppendBytes(msgp.AppendString(b, "early"), pack("early"))
			b = msgp.AppendBytes(msgp.AppendString(b, "broken"), pack("bad"))
			return &wire.RegisterWorkerReply{Status: "OK", WorkerPlugins: wire.Opaque{Raw: b}}
		}

		w, _ := s.start(Settings{StartOptions: options.StartOptions{Name: "w"}, Registry: reg})
		if w.Status() != "running" {
			t.Errorf("a plugin that fails keeps the worker from running: %s", w.Status())
		}
		if status, text := addPlugin(t, w, "p", pack("one")); status != "OK" {
			t.Errorf("setup: %s %s", status, text)
		}

		addPlugin(t, w, "p", pack("two"))
		if status, text := addPlugin(t, w, "p", pack("bad")); status != "error" ||
			!strings.Contains(text, "plugin p: setup: no setup today") {
			t.Errorf("setup that fails: %s %q", status, text)
		}
		if status, text := addPlugin(t, w, "q", pack("panics")); status != "error" ||
			!strings.Contains(text, "panic: no setup at all") {
			t.Errorf("setup that panics: %s %q", status, text)
		}
		if o := mustRequest(t, w, "plugin-remove", map[string]any{"name": "p"}); field(t, o, "status") != "error" {
			t.Error("a plugin whose setup failed is still there")
		}
		if err := w.Stop(t.Context(), "end"); err != nil {
			t.Error(err)
		}

		want := []string{
			"setup early on w", "setup bad on w", "setup one on w", "teardown one", "setup two on w",
			"teardown two", "setup bad on w", "setup panics on w", "teardown early",
		}
		if got := d.all(); !slices.Equal(got, want) {
			t.Errorf("happened:\n%q\nwant\n%q", got, want)
		}
	})
}

// follower is a plugin that observes task transitions.
type observer struct {
	journalPlugin
	heard chan string
}

func (f *observer) Transition(key wire.Key, from, to string) {
	f.heard <- key.String() + " " + from + " " + to
}

func TestPlugins_Transitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := task.NewRegistry()
		heard := make(chan string, 100)
		f, err := reg.Add("follower", func() hook.WorkerPlugin { return &observer{journalPlugin{&journal{}, "f"}, heard} })
		if err != nil {
			t.Fatal(err)
		}

		c, err := f.NewCall()
		if err != nil {
			t.Fatal(err)
		}

		packed, err := c.Pack()
		if err != nil {
			t.Fatal(err)
		}

		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{
			Execute:  func(context.Context, *exec.Run) (any, error) { return 1, nil },
			Registry: reg,
		})
		ss.Send(compute("before"))
		fakescheduler.Receive[*wire.TaskFinished](ss)

		if status, text := addPlugin(t, w, "p", packed); status != "OK" {
			t.Fatal(status, text)
		}

		ss.Send(compute("after"))
		var got []string
		for len(got) == 0 || !strings.HasSuffix(got[len(got)-1], " memory") {
			got = append(got, <-heard)
		}
		if !strings.Contains(got[0], "after") || !strings.Contains(got[len(got)-1], "executing memory") {
			t.Errorf("heard %q", got)
		}

		for _, line := range got {
			if strings.Contains(line, "before") {
				t.Errorf("heard of the past: %q", line)
			}
		}
	})
}

func TestPlugins_RejectOtherPrograms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, pack := pluginRegistry(t)
		w, _ := newScheduler(t, memoryTransport(t)).start(Settings{})
		if status, text := addPlugin(t, w, "p", pack("one")); status != "error" || !strings.Contains(text, `"noted"`) {
			t.Errorf("a plugin that this binary lacks: %s %q", status, text)
		}
		if _, err := request(t, w, "plugin-add", map[string]any{"name": "p", "plugin": []byte("pickle")}); err == nil ||
			!strings.Contains(err.Error(), "cannot install Python plugin") {
			t.Errorf("a pickle: %v", err)
		}
	})
}

func TestRun_ExposesWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := task.NewRegistry()
		ran := make(chan string, 1)
		who, err := reg.Add("who", func(ctx context.Context) string {
			w := hook.HostFrom[hook.Worker](ctx)
			if hook.HostFrom[hook.Nanny](ctx) != nil {
				return "a nanny"
			}
			ran <- w.LocalDirectory()
			_ = w.LogEvent("topic", map[string]any{"n": 1})
			return w.Name() + " " + w.Address() + " " + w.Scheduler()
		})
		if err != nil {
			t.Fatal(err)
		}

		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{StartOptions: options.StartOptions{Name: "w"}, Registry: reg})
		c, err := who.NewCall()
		if err != nil {
			t.Fatal(err)
		}

		o, err := runCall(t, w, c)
		if want := "w " + w.Address() + " " + w.Scheduler(); err != nil || field(t, o, "result") != want {
			t.Errorf("got %q, %v, want %q", o.Raw, err, want)
		}
		if dir := <-ran; dir != w.LocalDirectory() {
			t.Errorf("local directory %q", dir)
		}
		if e := fakescheduler.Receive[*wire.LogEvent](ss); e.Topic.Text() != "topic" {
			t.Errorf("event %+v", e)
		}

		packed, err := c.Pack()
		if err != nil {
			t.Fatal(err)
		}

		o = mustRequest(t, w, "run", map[string]any{hook.CallField: packed, "wait": false})
		if field(t, o, "status") != "OK" || field(t, o, "result") != nil {
			t.Errorf("without waiting: %q", o.Raw)
		}
		<-ran
	})
}
