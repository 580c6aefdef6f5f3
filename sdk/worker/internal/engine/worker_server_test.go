package engine

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/options"
)

func TestServer_ConcurrentPeerLimit(t *testing.T) {
	w := &Worker{
		settings: Settings{StartOptions: options.StartOptions{Options: options.Options{Tuning: options.Tuning{}.WithDefaults()}}},
	}
	if far, near := w.maxSending(false), w.maxSending(true); far != 10 || near != 20 {
		t.Errorf("%d to other hosts, %d to this", far, near)
	}

	w.settings.Tuning.Incoming = 3
	if far, near := w.maxSending(false), w.maxSending(true); far != 3 || near != 6 {
		t.Errorf("%d to other hosts, %d to this, of 3", far, near)
	}

	w.status.duty = duty{started: true, draining: true}
	w.settings.MemoryLimit = 1000
	w.settings.Memory = &options.Memory{Pause: 0.8}

	w.memory.used.Store(801)
	if w.maxSending(true) != 1 {
		t.Error("a worker that retires sends values from disk until its memory is full")
	}

	w.memory.used.Store(0)
	w.status.duty = duty{started: true, paused: true}
	if w.maxSending(true) != 1 {
		t.Error("paused")
	}
}

func TestServer_LoopbackIsSameHost(t *testing.T) {
	set := tcpTransport(t)
	near := make(chan bool, 1)
	s := fakescheduler.Serve(t, set, "tcp://127.0.0.1:0", func(c *wire.Conn, _ wire.Incoming) any {
		near <- isSameHost(c)
		return fakescheduler.NeverReply{}
	})

	w := &Worker{settings: Settings{Transports: set}, address: s.Address}
	if err := dialWorker(t, w).Send(&wire.UnknownMsg{Name: "ping"}); err != nil {
		t.Fatal(err)
	}
	if !<-near {
		t.Error("loopback is another host")
	}
}

// gate is a value whose encoding blocks.
type gate struct {
	entered chan struct{}
	open    chan struct{}
}

func (g *gate) MarshalBinary() ([]byte, error) {
	g.entered <- struct{}{}
	<-g.open
	return []byte("through"), nil
}

func TestGetData_StoredValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{"a": returns("x"), "none": returns(nil)}.run})
		ss.Send(compute("a"), compute("none"))
		waitFinished(t, ss, "a")
		waitFinished(t, ss, "none")

		r := getData(t, w, "a", "nowhere", "none")
		if r.Status != "OK" || len(r.Data) != 2 || r.Data[0].Key.String() != "a" || r.Data[1].Key.String() != "none" {
			t.Fatalf("got %+v", r)
		}
		if !r.Data[1].Value.IsNil() {
			t.Errorf("nil travels as %q", r.Data[1].Value.Raw)
		}
		if got := getResult[string](t, w, "a"); got != "x" {
			t.Errorf("got %q", got)
		}
	})
}

// Requests and responses stay in sync even if a client omits or adds messages.
func TestServer_ManyRequestsPerConn(t *testing.T) {
	w, ss := newScheduler(t, tcpTransport(t)).start(Settings{Execute: taskFuncs{"a": returns("x")}.run})
	ss.Send(compute("a"))
	waitFinished(t, ss, "a")

	c := dialWorker(t, w)
	get := &wire.GetData{Keys: wire.KeySet{wire.StrKey("a")}}
	for i := range 3 {
		var r wire.GetDataReply
		if err := c.Call(get, &r); err != nil || len(r.Data) != 1 {
			t.Fatalf("request %d: %+v, %v", i, r, err)
		}

		if i == 1 { // Dask clients acknowledge a response; others need not
			if err := c.SendValue("OK"); err != nil {
				t.Fatal(err)
			}
		}
	}

	quietFor, err := wire.OpaqueOf(map[string]any{"op": "ping", "reply": false})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Send(&wire.UnknownMsg{Name: "ping", Map: quietFor}); err != nil {
		t.Fatal(err)
	}

	var r wire.GetDataReply
	if err := c.Call(get, &r); err != nil || r.Status != "OK" {
		t.Fatalf("after a request without answer: %+v, %v", r, err)
	}

	if err := c.Send(&wire.CloseWorker{}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Recv(); err == nil {
		t.Error("the conversation goes on after its close")
	}
	if w.Status() != "running" {
		t.Errorf("the end of a conversation made the worker %s", w.Status())
	}
}

// The limit is 20 for peers on the same host, or 1 while the worker is paused.
func TestGetData_BusyOverLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &gate{make(chan struct{}), make(chan struct{})}
		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{"slow": returns(g), "a": returns("x")}.run})
		ss.Send(compute("slow"), compute("a"))
		waitFinished(t, ss, "slow")
		waitFinished(t, ss, "a")

		served := make(chan *wire.GetDataReply)
		for range 2 * 10 {
			go func() { served <- getData(t, w, "slow") }()
			<-g.entered
		}
		if r := getData(t, w, "a"); r.Status != "busy" || len(r.Data) > 0 {
			t.Errorf("one more than the limit: %+v", r)
		}

		close(g.open)
		for range 2 * 10 {
			if r := <-served; r.Status != "OK" || len(r.Data) != 1 {
				t.Errorf("got %+v", r)
			}
		}

		synctest.Wait()
		if got := getResult[string](t, w, "a"); got != "x" {
			t.Errorf("got %q", got)
		}

		w.setPaused(true)
		g.open = make(chan struct{})
		go func() { served <- getData(t, w, "slow") }()

		<-g.entered
		if r := getData(t, w, "a"); r.Status != "busy" {
			t.Errorf("second at a paused worker: %+v", r)
		}

		close(g.open)
		<-served
	})
}

func TestGetData_UnsendableValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{
			"panics": returns(badBinary{1}),
			"chan":   returns(make(chan int)),
			"good":   returns("x"),
		}.run})
		ss.Send(compute("panics"), compute("chan"), compute("good"))

		for _, k := range []string{"panics", "chan", "good"} {
			waitFinished(t, ss, k)
		}

		for key, text := range map[string]string{"panics": "no bytes", "chan": "chan int"} {
			pool := wire.NewPool(w.settings.Transports.Dial, wire.Settings{}, 0)
			_, err := pool.GetData(t.Context(), w.Address(), &wire.GetData{Keys: wire.KeySet{wire.StrKey(key)}})
			remote, ok := errors.AsType[*wire.RemoteError](err)
			if !ok || !strings.Contains(remote.ExceptionText, text) || !strings.Contains(remote.ExceptionText, key) {
				t.Errorf("%s: got %v", key, err)
			}
			_ = pool.Close()
		}

		if got := getResult[string](t, w, "good"); got != "x" {
			t.Errorf("got %q", got)
		}
	})
}

func TestScatter_ValuesAsInputs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: returnInputs})
		o, err := task.EncodeValue("hello")
		if err != nil {
			t.Fatal(err)
		}

		var r wire.UpdateDataReply
		up := &wire.UpdateData{Data: wire.DataMap{{Key: wire.StrKey("in"), Value: o}}}
		if err := dialWorker(t, w).Call(up, &r); err != nil {
			t.Fatal(err)
		}
		if r.Status != "OK" || len(r.Nbytes) != 1 || r.Nbytes[0].Nbytes != int64(len(o.Raw)) {
			t.Errorf("got %+v", r)
		}

		ss.Send(compute("sum", heldBy("in", w.Address())))
		waitFinished(t, ss, "sum")
		if got := getResult[string](t, w, "sum"); got != "[in=hello]" {
			t.Errorf("got %s", got)
		}
	})
}

func TestServer_OtherRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{StartOptions: options.StartOptions{Name: "bob"}, Execute: taskFuncs{}.run})
		ss.Send(compute("a"), compute("b"))
		waitFinished(t, ss, "a")

		waitFinished(t, ss, "b")
		if name := field(t, mustRequest(t, w, "identity", nil), "name"); name != "bob" {
			t.Errorf("identity has the name %v", name)
		}

		keys, err := task.DecodeValue(mustRequest(t, w, "keys", nil), nil)
		if list, ok := keys.([]any); err != nil || !ok || len(list) != 2 || !slices.Contains(list, any("a")) {
			t.Errorf("keys: %v, %v", keys, err)
		}
		if status := field(t, mustRequest(t, w, "free_keys", map[string]any{"keys": []any{"a"}}), "status"); status != "OK" {
			t.Errorf("free_keys: %v", status)
		}
		if r := getData(t, w, "a", "b"); len(r.Data) != 1 {
			t.Errorf("after free_keys: %+v", r)
		}

		logs, err := task.DecodeValue(mustRequest(t, w, "get_logs", map[string]any{"n": 1}), nil)
		if lines, ok := logs.([]any); err != nil || !ok || len(lines) != 1 || !strings.Contains(fmt.Sprint(lines), "to=running") {
			t.Errorf("the newest line is %v, %v", logs, err)
		}
		if o := mustRequest(t, w, "versions", nil); !strings.Contains(string(o.Raw), "go1") {
			t.Errorf("versions: %q", o.Raw)
		}

		for op, text := range map[string]string{
			"actor_execute": "invalid actor field",
			"plugin-add":    "missing plugin name",
			"nonsense":      `unknown operation "nonsense"`,
			"run":           "can only run registered functions",
			"gather":        "",
			"free_keys":     "",
		} {
			fields := map[string]any{}
			if text == "" {
				fields = map[string]any{"who_has": 3, "keys": 3}
				text = op
			}
			if _, err := request(t, w, op, fields); err == nil || !strings.Contains(err.Error(), text) {
				t.Errorf("%s: got %v", op, err)
			}
		}
	})
}

func TestRun_RegisteredFunction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := task.NewRegistry()
		add, err := reg.Add("add", func(a, b int) int { return a + b })
		if err != nil {
			t.Fatal(err)
		}

		boom, err := reg.Add("boom", func() { panic("run") })
		if err != nil {
			t.Fatal(err)
		}

		w, _ := newScheduler(t, memoryTransport(t)).start(Settings{Registry: reg})
		c, err := add.NewCall(2, 3)
		if err != nil {
			t.Fatal(err)
		}

		o, err := runCall(t, w, c)
		if err != nil || field(t, o, "result") != 5 {
			t.Errorf("got %q, %v", o.Raw, err)
		}
		if c, err = boom.NewCall(); err != nil {
			t.Fatal(err)
		}
		if _, err := runCall(t, w, c); err == nil || !strings.Contains(err.Error(), "panic: run") {
			t.Errorf("got %v", err)
		}

		needs := &task.Call{Name: "add", Sig: add.Sig(), Args: []task.Arg{{Key: wire.StrKey("k")}, {Value: 1}}}
		if _, err := runCall(t, w, needs); err == nil || !strings.Contains(err.Error(), "cannot take futures") {
			t.Errorf("got %v", err)
		}
	})
}

// Peers of a previous worker at the same address may not know that it was replaced.
func TestServer_RequestsDuringStart(t *testing.T) {
	s := newScheduler(t, tcpTransport(t))
	ln, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	address := "tcp://" + ln.Addr().String()
	_ = ln.Close()

	responded := make(chan error, 1)
	go func() {
		pool := wire.NewPool(s.set.Dial, wire.Settings{}, 0)
		defer pool.Close()
		_, err := pool.GetData(t.Context(), address, &wire.GetData{Keys: wire.KeySet{wire.StrKey("k")}})
		responded <- err
	}()

	s.start(Settings{StartOptions: options.StartOptions{
		ListenAddress: address,
		Options:       options.Options{DashboardAddress: "127.0.0.1:0"},
	}})
	if err := <-responded; err != nil {
		t.Error(err)
	}
}
