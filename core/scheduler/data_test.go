package scheduler

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/wire"
)

func gatherOf(t testing.TB, s *Scheduler, keys ...string) (wire.GetDataReply, wire.Opaque) {
	t.Helper()

	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()

	pool := wire.NewPool(s.options.Transports.Dial, wire.Settings{}, 0)
	defer func() { _ = pool.Close() }()

	m, err := wire.NewRequest("gather", "keys", keysOf(keys...))
	if err != nil {
		t.Fatal(err)
	}

	o, err := pool.CallRaw(ctx, s.Address(), m)
	if err != nil {
		t.Fatal(err)
	}

	var r wire.GetDataReply
	if status, _ := o.Field("status"); status.Text() == "OK" {
		if err := pool.Call(ctx, s.Address(), m, &r); err != nil {
			t.Fatal(err)
		}
	}
	return r, o
}

func TestGather_ForwardsFramesAndRetriesBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		d, w := serveData(t, s, map[wire.Key]wire.Opaque{wire.StrKey("a"): framed("value of a"), wire.StrKey("b"): framed("value of b")})
		d.busy = 2
		c := newClient(t, s, "c")
		compute(w, c, "a")
		compute(w, c, "b")

		r, _ := gatherOf(t, s, "a", "b")
		got := map[string]string{}
		for _, item := range r.Data {
			if len(item.Value.Frames) == 2 {
				got[item.Key.String()] = string(item.Value.Frames[1])
			}
		}

		if want := map[string]string{"a": "value of a", "b": "value of b"}; !reflect.DeepEqual(got, want) {
			t.Fatalf("gathered %v, want %v", got, want)
		}
	})
}

func TestGather_RecomputesLostKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		_, w := serveDataOn(t, s, dialAsDask(t, s), nil) // the engine would report the loss itself
		c := newClient(t, s, "c")
		compute(w, c, "a")

		_, o := gatherOf(t, s, "a", "never heard of")
		response, _ := decode(t, o).(map[string]any)
		keys, _ := response["keys"].([]any)
		if response["status"] != "error" || len(keys) != 2 {
			t.Fatalf("answer %v", response)
		}
		if m := next[*wire.ComputeTask](w); m.Key.String() != "a" {
			t.Fatalf("computes %v", m.Key)
		}
	})
}

func TestGather_UnreachableWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(set *Options) { set.ConnectTimeout = 50 * time.Millisecond })
		w := newWorker(t, s, "tcp://127.0.0.1:1", 1) // nothing listens on this port
		c := newClient(t, s, "c")
		compute(w, c, "a")
		_, o := gatherOf(t, s, "a")
		if response, _ := decode(t, o).(map[string]any); response["status"] != "error" {
			t.Fatalf("answer %v", response)
		}
	})
}

func TestScatter_DistributesFrames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		d1, _ := serveData(t, s, nil)
		d2, _ := serveData(t, s, nil)
		newClient(t, s, "c")

		x, y := framed("x"), framed("y")
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()

		pool := wire.NewPool(s.options.Transports.Dial, wire.Settings{}, 0)
		defer func() { _ = pool.Close() }()

		raw, err := wire.AppendValue(nil, message.OrderedMap{{"op", "scatter"}, {"client", "c"},
			{"data", message.KeyMap{{wire.StrKey("x"), &x}, {wire.StrKey("y"), &wire.Opaque{Raw: placeholderAt(2)}}}}})
		if err != nil {
			t.Fatal(err)
		}

		m := &wire.UnknownMsg{
			Name: "scatter",
			Map:  wire.Opaque{Raw: raw, Frames: append(append([][]byte{}, x.Frames...), y.Frames...)},
		}
		if _, err := pool.CallRaw(ctx, s.Address(), m); err != nil {
			t.Fatal(err)
		}

		for _, d := range []*dataServer{d1, d2} {
			if len(d.data) != 1 {
				t.Fatalf("a worker got %d values, want 1", len(d.data))
			}

			for k, v := range d.data {
				if len(v.Frames) != 2 || string(v.Frames[1]) != k.String() {
					t.Errorf("%v came with frames %q", k, v.Frames)
				}
			}
		}

		held, _ := mustRequest(t, s, "who_has", "keys", keysOf("x", "y")).(map[string]any)
		if len(held) != 2 || len(held["x"].([]any)) != 1 {
			t.Fatalf("who_has %v", held)
		}
	})
}

func placeholderAt(i byte) []byte { return append([]byte("\x81\xae__Serialized__"), i) }

func TestScatter_TimesOutWithoutWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		_, err := request(t, s, "scatter", "data", message.KeyMap{{wire.StrKey("x"), 1}}, "timeout", "10 ms")
		if err == nil || !strings.Contains(err.Error(), "No valid workers") {
			t.Fatalf("error %v", err)
		}
	})
}

func TestRetire_MovesUniqueData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		d1, w1 := serveData(t, s, nil)
		c := newClient(t, s, "c")
		compute(w1, c, "a")

		d2, _ := serveData(t, s, nil)
		gone, leaves := d1.l.ContactAddress(), d2.l.ContactAddress()
		out, _ := mustRequest(t, s, "retire_workers", "workers", []string{gone}, "close_workers", true).(map[string]any)
		if len(out) != 1 || out[gone] == nil {
			t.Fatalf("retired %v", out)
		}
		if m := next[*wire.CloseWorker](w1); m.Reason != "scheduler-retire" {
			t.Errorf("reason %q", m.Reason)
		}
		eventually(t, s, "the copy is known and the worker gone", func() bool {
			return s.loop.Session().Worker(gone) == nil && len(s.loop.Machine().HasWhat(leaves)) == 1
		})
	})
}

func TestRetire_AllWorkersMovesNoData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		_, w := serveData(t, s, nil)
		c := newClient(t, s, "c")
		compute(w, c, "a")
		s.SkipRetirement()

		leaves := []any{"workers", []string{onlyAddress(t, w.s)}, "close_workers", false, "remove", false}
		if out, _ := mustRequest(t, s, "retire_workers", leaves...).(map[string]any); len(out) != 0 {
			t.Errorf("retired %v", out)
		}
		if log := fmt.Sprint(s.log.Newest(0)); strings.Contains(log, "failed to retire") {
			t.Errorf("log %s", log)
		}
	})
}

func TestRetire_TellsUnregisteredWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const address = "tcp://127.0.0.1:9000"
		s := start(t, nil)
		check := func(worker string, want bool) {
			t.Helper()
			synctest.Wait()

			leaves := []any{"workers", []string{address}, "close_workers", false, "remove", false, "report", true}
			report, _ := mustRequest(t, s, "retire_workers", leaves...).(map[string]any)
			if _, got := report["unregistered"]; got != want {
				t.Errorf("%s gets the report %v; want unregistered: %t", worker, report, want)
			}
		}
		check("another scheduler's worker", true)

		newWorker(t, s, address, 1)
		check("a registered worker", false)

		mustRequest(t, s, "retire_workers", "workers", []string{address}, "close_workers", true)
		check("a retired worker", false)

		newWorker(t, s, address, 1)
		s.RemoveWorker(address)
		check("a lost worker at a retired one's address", true)

		s.SkipRetirement()
		check("a worker of a closing cluster", false)
	})
}

func TestRetire_KeepsLastWorkerWithData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		_, w := serveData(t, s, nil)
		c := newClient(t, s, "c")
		compute(w, c, "a")

		address := onlyAddress(t, w.s)
		if out, _ := mustRequest(t, s, "retire_workers", "workers", []string{address}).(map[string]any); len(out) != 0 {
			t.Errorf("retired %v", out)
		}

		for _, want := range []string{"closing_gracefully", "running"} {
			if m := next[*wire.WorkerStatusChange](w); m.Status != want {
				t.Errorf("the worker is told %s, want %s", m.Status, want)
			}
		}

		out, _ := mustRequest(t, s, "retire_workers", "workers", []string{address}, "report", true).(map[string]any)
		kept, _ := out["kept"].(map[string]any)
		if reason, _ := kept[address].(string); !strings.Contains(reason, "it holds results with no other replica (1 in total") {
			t.Errorf("answer %v", out)
		}

		log := fmt.Sprint(s.log.Newest(0))
		if !strings.Contains(log, "failed to retire worker") || !strings.Contains(log, address) {
			t.Errorf("log %s", log)
		}

		events := fmt.Sprint(mustRequest(t, s, "events", "topic", address), mustRequest(t, s, "events", "topic", "all"))
		if !strings.Contains(events, "could-not-retire") || !strings.Contains(events, "retire-workers") {
			t.Errorf("events %s", events)
		}
		eventually(t, s, "it runs", func() bool { return s.loop.Session().Worker(address).Status == "running" })
	})
}

// onlyAddress returns the address of the only worker.
func onlyAddress(t testing.TB, s *Scheduler) (a string) {
	t.Helper()
	if err := s.loop.Do(t.Context(), func() { a = s.loop.Session().ListWorkers()[0].Address }); err != nil {
		t.Fatal(err)
	}
	return a
}

func TestReplicate_RequestsCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		_, w := serveData(t, s, nil)
		c := newClient(t, s, "c")
		compute(w, c, "a")
		_, w2 := serveData(t, s, nil)
		mustRequest(t, s, "replicate", "keys", keysOf("a"))

		held, _ := mustRequest(t, s, "who_has", "keys", keysOf("a")).(map[string]any)
		if len(held["a"].([]any)) != 2 {
			t.Fatalf("who_has %v", held)
		}
		next[*wire.AcquireReplicas](w2)
	})
}

func TestBroadcastAndProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		d1, _ := serveData(t, s, nil)
		d2, _ := serveData(t, s, nil)

		echo := message.OrderedMap{{"op", "echo"}, {"text", "hi"}}
		out, _ := mustRequest(t, s, "broadcast", "msg", echo).(map[string]any)
		if len(out) != 2 || out[d1.l.ContactAddress()].(map[string]any)["text"] != "hi" {
			t.Fatalf("broadcast %v", out)
		}

		one := mustRequest(t, s, "proxy", "msg", echo, "worker", d2.l.ContactAddress()).(map[string]any)
		if one["text"] != "hi" {
			t.Fatalf("proxy %v", one)
		}

		_, err := request(t, s, "broadcast", "msg", message.OrderedMap{{"op", "nonsense"}})
		if err == nil || !strings.Contains(err.Error(), "nonsense") {
			t.Fatalf("error %v", err)
		}

		out, _ = mustRequest(t, s, "broadcast", "msg", message.OrderedMap{{"op", "nonsense"}}, "on_error", "ignore").(map[string]any)
		if len(out) != 0 {
			t.Fatalf("broadcast %v", out)
		}
	})
}

// A client that cannot read pickles lists the serializers it supports.
func TestData_UsesClientSerializers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		d, w := serveData(t, s, map[wire.Key]wire.Opaque{wire.StrKey("a"): framed("value of a")})
		compute(w, newClient(t, s, "c"), "a")
		named := []string{"dask", "msgpack"}

		mustRequest(t, s, "gather", "keys", keysOf("a"), "serializers", named)
		if !slices.Equal(d.serializers, named) {
			t.Errorf("get_data named %v", d.serializers)
		}

		mustRequest(t, s, "gather", "keys", keysOf("a"))
		if d.serializers != nil {
			t.Errorf("get_data named %v for a client that reads everything", d.serializers)
		}

		out := mustRequest(t, s, "broadcast", "msg", message.OrderedMap{{"op", "echo"}, {"text", "hi"}}, "serializers", named)
		if got := at(t, out, d.l.ContactAddress()).(map[string]any); fmt.Sprint(got["serializers"]) != "[dask msgpack]" || got["text"] != "hi" {
			t.Errorf("the request was %v", got)
		}
	})
}

// If one worker is unreachable, the others delete the values they received.
func TestScatter_FailureDeletesValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, shortTimeouts)
		d, w := serveDataOn(t, s, dialAsDask(t, s), nil) // the engine stores nothing before it is claimed
		newWorker(t, s, "tcp://127.0.0.1:1", 1)          // nothing listens at this address
		newClient(t, s, "c")

		_, err := request(t, s, "scatter", "client", "c", "data", message.KeyMap{{wire.StrKey("x"), 1}, {wire.StrKey("y"), 2}})
		if err == nil {
			t.Fatal("the scatter is said to have worked")
		}

		freed := next[*wire.FreeKeys](w)

		d.mu.Lock()
		defer d.mu.Unlock()

		if len(d.data) != 1 || len(freed.Keys) != 1 {
			t.Fatalf("the worker got %v and was told to drop %v", d.data, freed.Keys)
		}
		if _, ok := d.data[freed.Keys[0]]; !ok {
			t.Errorf("told to drop %v, has %v", freed.Keys, d.data)
		}
	})
}
