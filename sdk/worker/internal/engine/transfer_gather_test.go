package engine

import (
	"context"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/options"
)

// peer is a fake worker with scripted responses.
type peer struct {
	*fakescheduler.Server
	mu        sync.Mutex
	requested []*wire.GetData
}

// newPeer starts a peer that responds to each get_data with the result of reply, where n
// counts the requests.
func newPeer(t *testing.T, set *comm.Set, reply func(n int, m *wire.GetData) any) *peer {
	t.Helper()

	p := &peer{}
	p.Server = fakescheduler.Serve(t, set, set.Default()+"://127.0.0.1:0", func(_ *wire.Conn, in wire.Incoming) any {
		if len(in.Msgs) == 0 {
			return nil // the "OK" that acknowledges the data
		}

		m, ok := in.Msgs[0].(*wire.GetData)
		if !ok {
			return context.Canceled
		}

		p.mu.Lock()
		p.requested = append(p.requested, m)
		n := len(p.requested)
		p.mu.Unlock()
		return reply(n, m)
	})

	return p
}

func (p *peer) requests() []*wire.GetData {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.requested)
}

// sendAll replies with every requested key, using the key's string form as its value.
func sendAll(_ int, m *wire.GetData) any {
	r := &wire.GetDataReply{Status: "OK"}
	for _, k := range m.Keys {
		o, err := task.EncodeValue(k.String())
		if err != nil {
			return err
		}
		r.Data = append(r.Data, wire.DataItem{Key: k, Value: o})
	}
	return r
}

// returnInputs is a task that returns its inputs as a string.
func returnInputs(_ context.Context, r *exec.Run) (any, error) {
	var texts []string
	var first error
	r.Inputs(func(k wire.Key, decode func(reflect.Type) (any, error)) {
		v, err := decode(reflect.TypeFor[string]())
		first = errors.Join(first, err)
		texts = append(texts, fmt.Sprintf("%s=%v", k, v))
	})
	return fmt.Sprint(texts), first
}

func sizes(n int64, deps ...wire.KeyAddress) (s wire.KeySizes) {
	for _, d := range deps {
		s = append(s, wire.KeySize{Key: d.Key, Nbytes: n})
	}
	return s
}

func TestTransfer_OneRequestPerPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		p := newPeer(t, s.set, sendAll)
		w, ss := s.start(Settings{Execute: returnInputs})

		ss.Send(compute("sum", heldBy("a", p.Address), heldBy("b", p.Address), heldBy("c", p.Address)))
		if added := fakescheduler.Receive[*wire.AddKeys](ss); len(added.Keys) != 3 {
			t.Errorf("copies reported: %v", added.Keys)
		}

		waitFinished(t, ss, "sum")
		if got := getResult[string](t, w, "sum"); got != "[a=a b=b c=c]" {
			t.Errorf("got %s", got)
		}

		requested := p.requests()
		if len(requested) != 1 || len(requested[0].Keys) != 3 || requested[0].Who != w.Address() {
			t.Errorf("asked %d times, first %+v", len(requested), requested[0])
		}
	})
}

// Each request is limited to 50 MB, with one request in flight per peer.
func TestTransfer_SplitsLargeInputs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		p := newPeer(t, s.set, sendAll)
		_, ss := s.start(Settings{Execute: returnInputs})
		deps := []wire.KeyAddress{heldBy("a", p.Address), heldBy("b", p.Address), heldBy("c", p.Address)}
		m := compute("sum", deps...)
		m.Nbytes = sizes(20e6, deps...)
		ss.Send(m)

		waitFinished(t, ss, "sum")
		if requested := p.requests(); len(requested) != 2 || len(requested[0].Keys) != 2 || len(requested[1].Keys) != 1 {
			t.Errorf("3 keys of 20 MB were asked for in %d requests", len(requested))
		}
	})
}

func TestTransfer_MemoryBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		var mu sync.Mutex
		now, most := 0, 0
		var deps []wire.KeyAddress
		for i := range 6 {
			p := newPeer(t, s.set, func(n int, m *wire.GetData) any {
				mu.Lock()
				now++
				most = max(most, now)
				mu.Unlock()

				<-time.After(time.Second)

				mu.Lock()
				now--
				mu.Unlock()
				return sendAll(n, m)
			})
			deps = append(deps, heldBy(fmt.Sprint("k", i), p.Address))
		}

		_, ss := s.start(Settings{StartOptions: options.StartOptions{MemoryLimit: 1 << 40}, Execute: returnInputs})
		m := compute("sum", deps...)
		m.Nbytes = sizes(1<<40/19, deps...)
		ss.Send(m)

		waitFinished(t, ss, "sum")
		if most != 2 {
			t.Errorf("%d copies of a nineteenth of the memory at once, want 2", most)
		}
	})
}

// However a peer fails, the worker notifies the scheduler promptly and fetches the value
// from the holder that the scheduler names.
func TestTransfer_Failover(t *testing.T) {
	for name, k := range map[string]struct {
		reply  func(n int, m *wire.GetData) any
		within time.Duration
	}{
		"dies":        {func(int, *wire.GetData) any { return context.Canceled }, time.Second},
		"refuses":     {func(int, *wire.GetData) any { return wire.FailureOf(errors.New("not to you")) }, time.Second},
		"has nothing": {func(int, *wire.GetData) any { return &wire.GetDataReply{Status: "OK"} }, time.Second},
		"freezes":     {func(int, *wire.GetData) any { return fakescheduler.NeverReply{} }, 2 * time.Minute},
		"babbles":     {func(int, *wire.GetData) any { return 42 }, time.Second},
		"gives others": {func(n int, _ *wire.GetData) any {
			return sendAll(n, &wire.GetData{Keys: wire.KeySet{wire.StrKey("other"), wire.StrKey("other")}})
		}, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScheduler(t, memoryTransport(t))
				bad, good := newPeer(t, s.set, k.reply), newPeer(t, s.set, sendAll)
				w, ss := s.start(Settings{Execute: returnInputs})
				start := time.Now()
				ss.Send(compute("sum", heldBy("a", bad.Address)))

				lost := fakescheduler.Receive[*wire.RequestRefreshWhoHas](ss)
				if len(lost.Keys) != 1 || lost.Keys[0].String() != "a" {
					t.Fatalf("got %+v", lost)
				}
				if took := time.Since(start); took > k.within {
					t.Errorf("a bad peer held the worker up for %v", took)
				}

				ss.Send(&wire.RefreshWhoHas{WhoHas: wire.KeyAddresses{heldBy("a")}}) // no worker holds it
				again := fakescheduler.Receive[*wire.RequestRefreshWhoHas](ss)
				if len(again.Keys) != 1 || time.Since(start) > k.within+3*time.Second {
					t.Errorf("asked again for %v after %v", again.Keys, time.Since(start))
				}

				ss.Send(&wire.RefreshWhoHas{WhoHas: wire.KeyAddresses{heldBy("a", good.Address)}})
				waitFinished(t, ss, "sum")
				if got := getResult[string](t, w, "sum"); got != "[a=a]" {
					t.Errorf("got %s", got)
				}
			})
		})
	}
}

func TestTransfer_UnreachablePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		_, ss := s.start(Settings{Execute: returnInputs})
		start := time.Now()
		m := compute("sum", heldBy("a", "mem://gone"))
		m.Nbytes = sizes(1e9, heldBy("a")) // the connect timeout does not depend on the size
		ss.Send(m)

		fakescheduler.Receive[*wire.RequestRefreshWhoHas](ss)
		if took := time.Since(start); took > 40*time.Second {
			t.Errorf("dialled for %v", took)
		}
	})
}

func TestTransfer_AbortsOnWorkerRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		frozen := newPeer(t, s.set, func(int, *wire.GetData) any { return fakescheduler.NeverReply{} })
		good := newPeer(t, s.set, sendAll)
		_, ss := s.start(Settings{Execute: returnInputs})
		ss.Send(compute("sum", heldBy("a", frozen.Address)))
		synctest.Wait()
		start := time.Now()
		ss.Send(&wire.RemoveWorker{Worker: frozen.Address})

		fakescheduler.Receive[*wire.RequestRefreshWhoHas](ss)
		if took := time.Since(start); took > 0 {
			t.Errorf("waited %v for a peer that is known to be dead", took)
		}

		ss.Send(&wire.RefreshWhoHas{WhoHas: wire.KeyAddresses{heldBy("a", good.Address)}})
		waitFinished(t, ss, "sum")
	})
}

// A worker outlives many peers and must not leak a file descriptor for each.
func TestTransfer_ClosesRemovedWorkerConns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		p := newPeer(t, s.set, sendAll)
		_, ss := s.start(Settings{Execute: returnInputs})
		ss.Send(compute("sum", heldBy("a", p.Address)))
		waitFinished(t, ss, "sum")
		ss.Send(&wire.RemoveWorker{Worker: p.Address}, compute("next"))
		waitFinished(t, ss, "next")

		done := make(chan struct{})
		go func() { // runs until the worker closes the connections
			defer close(done)
			p.Conversations.Wait()
		}()

		select {
		case <-done:
		case <-time.After(fakescheduler.Timeout):
			t.Error("the connection to a peer that is gone stays open")
		}
	})
}

func TestTransfer_RetriesBusyPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		p := newPeer(t, s.set, func(n int, m *wire.GetData) any {
			if n < 5 {
				return &wire.GetDataReply{Status: "busy"}
			}
			return sendAll(n, m)
		})

		_, ss := s.start(Settings{Execute: returnInputs})
		start := time.Now()
		ss.Send(compute("sum", heldBy("a", p.Address)))

		waitFinished(t, ss, "sum")
		if took := time.Since(start); took != 4*150*time.Millisecond {
			t.Errorf("came after %v, want four pauses of 150 ms", took)
		}
	})
}

func TestTransfer_UndecodableInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		p := newPeer(t, s.set, func(_ int, m *wire.GetData) any {
			return &wire.GetDataReply{Status: "OK", Data: wire.DataMap{{Key: m.Keys[0], Value: wire.Opaque{Raw: []byte{0xc3}}}}}
		})

		_, ss := s.start(Settings{Execute: returnInputs})
		ss.Send(compute("sum", heldBy("a", p.Address)))
		if m := waitFailed(t, ss, "sum"); m.ExceptionText == "" {
			t.Error("no text")
		}

		ss.Send(compute("next"))
		waitFinished(t, ss, "next")
	})
}

// The scheduler can ask a worker to fetch values.
func TestGather_TriesAllHolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		bad := newPeer(t, s.set, func(int, *wire.GetData) any { return context.Canceled })

		busy := newPeer(t, s.set, func(n int, m *wire.GetData) any {
			if n == 1 {
				return &wire.GetDataReply{Status: "busy"}
			}
			return sendAll(n, m)
		})

		refusing := newPeer(t, s.set, func(int, *wire.GetData) any { return wire.FailureOf(errors.New("cannot be serialized")) })
		w, _ := s.start(Settings{})
		reply := mustRequest(t, w, "gather", map[string]any{"who_has": map[string]any{
			"a": []any{bad.Address, busy.Address},
			"b": []any{refusing.Address, busy.Address},
			"c": []any{bad.Address},
			"d": []any{},
		}})
		if status := field(t, reply, "status"); status != "partial-fail" {
			t.Errorf("status %v", status)
		}

		keys, ok := field(t, reply, "keys").([]any)
		if !ok || len(keys) != 2 || !slices.Contains(keys, any("c")) || !slices.Contains(keys, any("d")) {
			t.Errorf("missing %v, want c and d", keys)
		}
		if a, b := getResult[string](t, w, "a"), getResult[string](t, w, "b"); a != "a" || b != "b" {
			t.Errorf("copied %q and %q", a, b)
		}
	})
}

func TestBandwidth_LargeTransfers(t *testing.T) {
	for name, c := range map[string]struct {
		nbytes int64
		took   time.Duration
		want   float64
	}{
		"small":     {1_000_000, time.Second, 0},
		"slow":      {2_000_000, time.Second, 100e6 * 0.951},
		"fast":      {2_000_000, 10 * time.Millisecond, 105e6},
		"no time":   {2_000_000, 0, 195e6}, // durations under 1 ms are rounded up
		"clock set": {2_000_000, -time.Hour, 195e6},
	} {
		var b bandwidth
		b.add(c.nbytes, c.took, false)
		if got := b.get(); math.Abs(got-c.want) > 1 {
			t.Errorf("%s: %v bytes/s, want %v", name, got, c.want)
		}
	}
}

func TestBandwidth_NetworkTakesPrecedence(t *testing.T) {
	var b bandwidth
	b.add(2_000_000, time.Millisecond, false)
	b.add(2_000_000, 20*time.Millisecond, true)
	b.add(2_000_000, time.Millisecond, false)

	if got := b.get(); math.Abs(got-100e6) > 1 {
		t.Errorf("%v bytes/s, want the network's", got)
	}
}

func TestBandwidth_InHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		p := newPeer(t, s.set, func(_ int, m *wire.GetData) any {
			<-time.After(10 * time.Millisecond) // simulated transfer time
			o, err := task.EncodeValue(strings.Repeat("x", 2_000_000))
			if err != nil {
				return err
			}
			return &wire.GetDataReply{Status: "OK", Data: wire.DataMap{{Key: m.Keys[0], Value: o}}}
		})

		_, ss := s.start(Settings{Execute: returnInputs})
		if b := s.NextHeartbeat().Metrics.Bandwidth; b != 0 {
			t.Errorf("before any transfer: %v bytes/s", b)
		}

		ss.Send(compute("sum", heldBy("a", p.Address)))
		waitFinished(t, ss, "sum")

		for { // skip heartbeats from before the transfer
			if b := s.NextHeartbeat().Metrics.Bandwidth; b != 0 {
				if math.Abs(b-105e6) > 1e5 {
					t.Errorf("after 2 MB in 10 ms: %v bytes/s", b)
				}
				return
			}
		}
	})
}

// A peer cannot send a value that fails to encode, but the other values must still arrive.
func TestTransfer_UnsendableInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		p := newPeer(t, s.set, func(n int, m *wire.GetData) any {
			for _, k := range m.Keys {
				if k == wire.StrKey("bad") {
					return wire.FailureOf(errors.New("a channel cannot be serialised"))
				}
			}
			return sendAll(n, m)
		})

		_, ss := s.start(Settings{Execute: returnInputs})
		ss.Send(compute("sum", heldBy("bad", p.Address)), compute("other", heldBy("a", p.Address)))

		fakescheduler.Receive[*wire.RequestRefreshWhoHas](ss)
		if f := fakescheduler.Receive[*wire.TaskFinished](ss); f.Key != wire.StrKey("other") {
			t.Errorf("%v has ended", f.Key)
		}

		ss.Send(&wire.RefreshWhoHas{WhoHas: wire.KeyAddresses{heldBy("bad", p.Address)}})
		fakescheduler.Receive[*wire.RequestRefreshWhoHas](ss)
		ss.Send(&wire.RefreshWhoHas{WhoHas: wire.KeyAddresses{heldBy("bad", p.Address)}})

		e := fakescheduler.Receive[*wire.TaskErred](ss)
		if e.Key != wire.StrKey("sum") || e.FailedTask != wire.StrKey("bad") ||
			!strings.Contains(e.ExceptionText, "cannot be serialised") {
			t.Errorf("%v failed: %s", e.Key, e.ExceptionText)
		}
	})
}

// The scheduler names a holder before its release of the key's earlier life, and its claim, have reached that holder.
func TestTransfer_HolderBehindScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		s.OnRegister = func(*wire.RegisterWorker) any { return &wire.RegisterWorkerReply{Status: "OK", Generations: true} }
		holder, toHolder := s.start(Settings{})
		reader, toReader := s.start(Settings{Execute: returnInputs})

		keys := []wire.Key{wire.StrKey("a")}
		claim := func(generation int64) {
			toHolder.Send(&wire.ClaimValues{Keys: keys, Generations: []int64{generation}})
			fakescheduler.Receive[*wire.ValuesClaimed](toHolder)
		}
		scatter(t, holder, "a", "old")
		claim(1)
		scatter(t, holder, "a", "new")

		if reply := getData(t, holder, "a"); len(reply.Data) > 0 {
			t.Errorf("a reader without generations got %v", decodeAny(t, reply.Data[0].Value))
		}

		m := compute("sum", heldBy("a", holder.Address()))
		m.InputGenerations = []int64{2}
		toReader.Send(m)
		synctest.Wait()

		claim(2)
		toReader.Send(&wire.RefreshWhoHas{WhoHas: m.WhoHas, Generations: m.InputGenerations})
		waitFinished(t, toReader, "sum")
		if got := getResult[string](t, reader, "sum"); got != "[a=new]" {
			t.Errorf("got %s", got)
		}
	})
}
