package scheduler

import (
	"io"
	"maps"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// dialAsDask returns a connection that the scheduler treats as coming from a Dask peer.
func dialAsDask(t testing.TB, s *Scheduler) *wire.Conn {
	t.Helper()

	nc, err := s.options.Transports.Dial(t.Context(), s.Address())
	if err != nil {
		t.Fatal(err)
	}

	c := wire.NewPlainConn(nc, wire.Settings{})
	t.Cleanup(func() { _ = c.Close() })

	if _, err := io.WriteString(nc, pythonHandshake); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Recv(); err != nil { // the scheduler's handshake
		t.Fatal(err)
	}
	return c
}

// mixedCluster has a Go worker, a Dask worker, and a Go worker that also runs Python.
// Each records the requests it receives.
type mixedCluster struct {
	s         *Scheduler
	mu        sync.Mutex
	requested map[string][]string // operations received, by worker type
	kinds     map[string]string   // worker type by address
}

func startMixedCluster(t *testing.T) *mixedCluster {
	m := &mixedCluster{s: start(t, nil), requested: map[string][]string{}, kinds: map[string]string{}}
	register(t, m.s, &wire.RegisterWorker{Address: m.listen(t, "go"), Status: "running", NThreads: 1, Runtimes: []string{"go"}})

	register(t, m.s, &wire.RegisterWorker{
		Address:  m.listen(t, "both"),
		Status:   "running",
		NThreads: 1,
		Runtimes: []string{"go", "python"},
		Python:   true,
	})

	c := dialAsDask(t, m.s)
	if err := c.Send(&wire.RegisterWorker{Address: m.listen(t, "dask"), Status: "running", NThreads: 1}); err != nil {
		t.Fatal(err)
	}

	if _, err := c.Recv(); err != nil {
		t.Fatal(err)
	}
	return m
}

// listen starts a fake worker and returns its address.
func (m *mixedCluster) listen(t *testing.T, kind string) string {
	address := servePeer(t, m.s, func(op string) any {
		m.note(kind, op)
		return map[string]any{"status": "OK"}
	})
	m.kinds[address] = kind
	return address
}

func (m *mixedCluster) address(kind string) string {
	for address, k := range m.kinds {
		if k == kind {
			return address
		}
	}
	return ""
}

func (m *mixedCluster) note(kind, op string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.requested[kind] = append(m.requested[kind], op)
}

// check verifies which workers were queried since the last check and which of them responded.
func (m *mixedCluster) check(t *testing.T, what, op string, response any, want ...string) {
	t.Helper()

	m.mu.Lock()
	defer m.mu.Unlock()

	requested := map[string][]string{}
	for _, kind := range want {
		requested[kind] = []string{op}
	}
	if !reflect.DeepEqual(m.requested, requested) {
		t.Errorf("%s: asked were %v, want %v", what, m.requested, requested)
	}

	var responded []string
	for address := range response.(map[string]any) {
		responded = append(responded, m.kinds[address])
	}

	slices.Sort(responded)
	if !slices.Equal(responded, want) {
		t.Errorf("%s: answers of %q, want %q", what, responded, want)
	}
	clear(m.requested)
}

func TestLanguages_RoutePlugins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startMixedCluster(t)
		response := mustRequest(t, m.s, "register_worker_plugin", "name", "p", "plugin", []byte("pickle"))
		m.check(t, "a plugin of Python", "plugin-add", response, "both", "dask")

		response = mustRequest(t, m.s, "register_worker_plugin", "name", "p", hook.PluginField, []byte("call"))
		m.check(t, "a plugin of Go", "plugin-add", response, "both", "go")

		response = mustRequest(t, m.s, "unregister_worker_plugin", "name", "p")
		m.check(t, "the end of that of Python", "plugin-remove", response, "both", "dask")

		response = mustRequest(t, m.s, "unregister_worker_plugin", "name", "p", "gdask", true)
		m.check(t, "the end of that of Go", "plugin-remove", response, "both", "go")
	})
}

func TestLanguages_RouteFunctions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startMixedCluster(t)
		response := mustRequest(t, m.s, "broadcast", "msg", message.OrderedMap{{"op", "run"}, {"function", []byte("pickle")}})
		m.check(t, "a function of Python", "run", response, "both", "dask")
		response = mustRequest(t, m.s, "broadcast", "msg", message.OrderedMap{{"op", "run"}, {hook.CallField, []byte("call")}})
		m.check(t, "a function of Go", "run", response, "both", "go")

		both := m.address("both")
		mustRequest(t, m.s, "worker_runtime", "address", both, "runtime", "python", "versions", packages(t, "2026.1.0", "3.12"))
		c := dialAsDask(t, m.s)
		request, err := wire.NewRequest("broadcast", "msg", message.OrderedMap{{"op", "versions"}}, "reply", true)
		if err != nil {
			t.Fatal(err)
		}
		raw, err := c.CallRaw(request)
		if err != nil {
			t.Fatal(err)
		}
		m.check(t, "the versions for a client of Dask", "versions", decode(t, raw), "both", "dask")
	})
}

// A third-party worker class may have its own way of running Python tasks.
func TestLanguages_TaskOnlyPythonGetsNoPlugins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		mustRequest(t, s, "register_worker_plugin", "name", "p", "plugin", []byte("pickle"))
		mustRequest(t, s, "register_worker_plugin", "name", "q", hook.PluginField, []byte("call"))

		for speaks, want := range map[bool][]string{false: nil, true: {"p"}} {
			address := map[bool]string{false: "tcp://127.0.0.1:1001", true: "tcp://127.0.0.1:1002"}[speaks]
			_, reply := register(t, s, &wire.RegisterWorker{
				Address:  address,
				Status:   "init",
				NThreads: 1,
				Runtimes: []string{"go", "python"},
				Python:   speaks,
			})

			ofPython, _ := reply["gdask_python"].(map[string]any)
			if got := slices.Sorted(maps.Keys(ofPython)); !slices.Equal(got, want) {
				t.Errorf("speaks Python %t: its plugins of Python are %q, want %q", speaks, got, want)
			}
			if got := reply["worker-plugins"].(map[string]any); len(got) != 1 || got["q"] == nil {
				t.Errorf("speaks Python %t: its plugins of Go are %v", speaks, got)
			}
		}
	})
}
