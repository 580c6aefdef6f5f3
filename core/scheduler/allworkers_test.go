package scheduler

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// slowPeer is a worker or nanny that takes a second for each request.
type slowPeer struct {
	address string

	mu       sync.Mutex
	requests []string
	drops    bool // closes the connection instead of responding
}

func newSlowPeer(t *testing.T, s *Scheduler) *slowPeer {
	t.Helper()
	p := &slowPeer{}
	p.address = serveMessages(t, s, func(m wire.Msg) any {
		_ = wait.Sleep(t.Context(), time.Second)
		fields, _ := wire.MapOf(m)
		name, _ := fields.Field("name")

		p.mu.Lock()
		defer p.mu.Unlock()
		p.requests = append(p.requests, strings.TrimSpace(m.Op()+" "+name.Text()))
		if p.drops {
			p.drops = false
			return nil
		}
		return map[string]any{"status": "OK"}
	})
	return p
}

func (p *slowPeer) want(t *testing.T, requests string) {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if got := strings.Join(p.requests, ", "); got != requests {
		t.Errorf("requests = %q, want %q", got, requests)
	}
}

func setSilent(s *Scheduler, address string, silent bool) {
	s.loop.Post(func() {
		peers := s.loop.Session()
		if silent {
			peers.HostSilent(peers.Worker(address), peers.Now())
		} else {
			peers.HostAnswers(peers.Worker(address))
		}
	})
}

func restartScheduler(t *testing.T, s *Scheduler, directory string) *Scheduler {
	t.Helper()
	synctest.Wait()
	successor := after(s, directory)
	suspend(t, s)
	return start(t, successor)
}

func shortGrace(o *Options) { o.WorkerGrace = 5 * time.Second }

var (
	runFields    = []any{"msg", map[string]any{"op": "run"}}
	pluginFields = []any{"name", "p", hook.PluginField, []byte("call")}
)

func TestAllWorkers_WaitAfterRestart(t *testing.T) {
	for op, fields := range map[string][]any{"broadcast": runFields, "register_worker_plugin": pluginFields} {
		synctest.Test(t, func(t *testing.T) {
			s, directory := withState(t)
			p := newSlowPeer(t, s)
			newWorker(t, s, p.address, 1)
			newWorker(t, s, oldWorkerAddress, 1) // stopped while no scheduler runs
			submitAsProgram(t, s)
			s = restartScheduler(t, s, directory)

			time.AfterFunc(2*time.Second, func() { newWorker(t, s, p.address, 1) })
			got := fmt.Sprint(mustRequest(t, s, op, fields...))
			if got != "map["+p.address+":map[status:OK]]" {
				t.Errorf("%s = %s", op, got)
			}
		})
	}
}

func TestAllWorkers_NameTheMissed(t *testing.T) {
	for op, fields := range map[string][]any{
		"broadcast":              runFields,
		"register_worker_plugin": pluginFields,
		"restart":                nil,
		"terminate":              nil,
		"worker_logs":            nil,
	} {
		synctest.Test(t, func(t *testing.T) {
			s := start(t, shortGrace)
			p := newSlowPeer(t, s)
			newWorker(t, s, p.address, 1)
			setSilent(s, p.address, true)

			response, err := request(t, s, op, fields...)
			wantMentions(t, fmt.Sprint(op, response, err), p.address)
			p.want(t, "")
		})
	}
}

func TestAllWorkers_AbsenceDuringCall(t *testing.T) {
	for op, want := range map[string]string{"run": "run", "keys": "keys, keys"} {
		synctest.Test(t, func(t *testing.T) {
			s := start(t, shortGrace)
			p := newSlowPeer(t, s)
			p.drops = true
			newWorker(t, s, p.address, 1)
			time.AfterFunc(time.Second/2, func() { setSilent(s, p.address, true) })
			time.AfterFunc(3*time.Second, func() { setSilent(s, p.address, false) })

			_, err := request(t, s, "broadcast", "msg", map[string]any{"op": op})
			if (err != nil) != (op == "run") {
				t.Errorf("%s: error = %v", op, err)
			}
			p.want(t, want)
		})
	}
}

func TestSyncPlugins_DifferencePrecedesTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, directory := withState(t)
		add := func(names ...string) {
			for _, name := range names {
				mustRequest(t, s, "register_worker_plugin", "name", name, hook.PluginField, []byte("call"))
			}
		}
		add("kept", "replaced", "removed")

		p := newSlowPeer(t, s)
		w, _ := register(t, s, &wire.RegisterWorker{Address: p.address, NThreads: 1, Runtimes: []string{"go"}})
		w.send(&wire.CloseStream{})
		synctest.Wait()

		add("added", "replaced")
		mustRequest(t, s, "unregister_worker_plugin", "name", "removed", "gdask", true)
		publishAndLeave(t, s)
		s = restartScheduler(t, s, directory)

		next[*wire.ComputeTask](newWorker(t, s, p.address, 1))
		p.want(t, "plugin-remove removed, plugin-remove replaced, plugin-add added, plugin-add replaced")
	})
}

func TestSyncPlugins_RemovalDuringAbsence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, shortGrace)
		p := newSlowPeer(t, s)
		w := newWorker(t, s, p.address, 1)
		mustRequest(t, s, "register_worker_plugin", pluginFields...)

		setSilent(s, p.address, true)
		mustRequest(t, s, "uploads_remove", "names", []string{"p"})
		submitAsProgram(t, s)
		setSilent(s, p.address, false)

		next[*wire.ComputeTask](w)
		p.want(t, "plugin-add p, plugin-remove p")
	})
}

func TestSyncPlugins_NannyTakesPythonAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, directory := withState(t)
		nanny := newSlowPeer(t, s)
		mustRequest(t, s, "register_nanny_plugin", "name", "p", "plugin", []byte("1"))
		mustRequest(t, s, "register_nanny", "address", nanny.address, hook.PythonField, true)
		s = restartScheduler(t, s, directory)
		mustRequest(t, s, "register_nanny_plugin", "name", "p", "plugin", []byte("2"))
		submitAsProgram(t, s)

		w, _ := register(t, s, &wire.RegisterWorker{
			Address: oldWorkerAddress, Nanny: wire.StringOpaque(nanny.address),
			Status: "running", NThreads: 1, Runtimes: []string{"go"},
		})
		next[*wire.ComputeTask](w)
		nanny.want(t, "plugin_remove p, plugin_add p")
	})
}

// slowPython starts plugins only once started is closed.
type slowPython struct {
	*fakePython
	started chan struct{}
}

func (p slowPython) StartPlugin(context.Context, string, wire.Msg) error {
	<-p.started
	return nil
}

func TestPython_RestoredPluginSeesEarlyTransitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		directory := t.TempDir()
		s := start(t, func(o *Options) {
			o.StateDirectory = directory
			o.GraphReader = &fakePython{}
		})
		mustRequest(t, s, "register_scheduler_plugin", "name", "p", "plugin", []byte("x"))
		publishAndLeave(t, s)
		successor := after(s, directory)
		suspend(t, s)

		p := slowPython{&fakePython{events: make(chan map[string]wire.Opaque, 100)}, make(chan struct{})}
		s = start(t, func(o *Options) {
			successor(o)
			o.GraphReader = p
		})
		register(t, s, &wire.RegisterWorker{
			Address: oldWorkerAddress, NThreads: 1, Held: wire.KeySizes{{Key: wire.StrKey("x"), Nbytes: 1}},
		})
		synctest.Wait()

		p.callScheduler(t, "plugin_methods", "plugins", 1, "methods", []string{"transition"})
		close(p.started)
		synctest.Wait()
		if len(p.events) == 0 {
			t.Fatal("the plugin received no event")
		}
		wantMentions(t, decode(t, (<-p.events)["transitions"]), "memory")
	})
}

func TestSyncPlugins_RetriesBeforeTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		mustRequest(t, s, "register_worker_plugin", pluginFields...)
		submitAsProgram(t, s)

		p := newSlowPeer(t, s)
		p.drops = true
		next[*wire.ComputeTask](newWorker(t, s, p.address, 1))
		p.want(t, "plugin-add p, plugin-remove p, plugin-add p")
	})
}
