package session

import (
	"errors"
	"testing"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// pooled is a connection whose requests name no client.
type pooled struct {
	h      *harness
	caller coord.Caller
	worker string
	opened time.Time
	reply  *coord.Reply // to the latest request; nil while it waits
}

func (h *harness) pooledConn(id uint64, host, worker string) *pooled {
	return &pooled{h: h, caller: coord.Caller{Owner: coord.Owner{Conn: id, Host: host}}, worker: worker, opened: h.Now()}
}

func (p *pooled) send(event func(coord.Caller) coord.Event) {
	p.submit(CoordinationRequest{Make: event})
}

func (p *pooled) submit(r CoordinationRequest) {
	p.reply = nil
	r.Worker = p.worker
	r.Opened = p.opened
	p.h.SubmitRequest(p.caller, r, func(reply coord.Reply) { p.reply = &reply })
}

func (p *pooled) close() { p.h.ConnClosed(p.caller.Owner) }

func (p *pooled) expect(want string) {
	p.h.t.Helper()

	got := "waits"
	switch {
	case p.reply == nil:
	case p.reply.OK:
		got = "ok"
	case errors.Is(p.reply.Err, coord.ErrOwnerLost):
		got = "cancelled"
	default:
		got = "fails"
	}
	if got != want {
		p.h.t.Fatalf("the request on connection %d: %s, want %s", p.caller.Owner.Conn, got, want)
	}
}

var sharedName = wire.StrKey("shared")

func (p *pooled) multiLock(id string) {
	p.send(func(c coord.Caller) coord.Event {
		return coord.MultiAcquire{Caller: c, Locks: []wire.Key{sharedName}, ID: id, Need: 1}
	})
}

func (p *pooled) lease(id string) {
	p.send(func(c coord.Caller) coord.Event {
		return coord.SemaphoreRegister{Caller: c, Name: sharedName, Max: 1, Timeout: time.Hour}
	})
	p.send(func(c coord.Caller) coord.Event {
		return coord.SemaphoreAcquire{Caller: c, Name: sharedName, Lease: id}
	})
}

func (p *pooled) put() {
	p.send(func(c coord.Caller) coord.Event { return coord.QueueCreate{Caller: c, Name: sharedName} })
	p.send(func(c coord.Caller) coord.Event { return coord.QueuePut{Caller: c, Name: sharedName} })
}

func (p *pooled) get(n int) {
	p.send(func(c coord.Caller) coord.Event { return coord.QueueGet{Caller: c, Name: sharedName, Batch: n} })
}

// joinFrom registers a worker whose name is also its server ID.
func (h *harness) joinFrom(host, name string) *Worker {
	h.t.Helper()
	m := &wire.RegisterWorker{Address: "tcp://" + name + ":1", ServerID: name, NThreads: 1, Status: "running"}
	w := NewWorker(h.Now(), m, Origin{Host: host, GDask: true}, new(fakeConn))

	refusal := h.AddWorker(w)
	if refusal != "" {
		h.t.Fatal(refusal)
	}
	return w
}

func (h *harness) connectPython(host string, m *wire.RegisterClient) *Client {
	return h.AddClient(m, Origin{Host: host}, new(fakeConn))
}

func (h *harness) giveUp(w *Worker) {
	h.HostSilent(w, h.Now())
	h.RemoveWorker(w, "it did not return")
}

var withGrace = Config{WorkerGrace: 30 * time.Second}

// eachLockKind runs a test with leases and with multi-locks.
func eachLockKind(t *testing.T, test func(h *harness, acquire func(*pooled, string))) {
	t.Run("lease", func(t *testing.T) { test(newHarness(t, withGrace), (*pooled).lease) })
	t.Run("multi-lock", func(t *testing.T) { test(newHarness(t, withGrace), (*pooled).multiLock) })
}

func TestPooledConn_NamedWorkerIsGivenUp(t *testing.T) {
	eachLockKind(t, func(h *harness, acquire func(*pooled, string)) {
		first, second := h.joinFrom("h", "first"), h.joinFrom("h", "second")
		bystander := h.joinFrom("h", "bystander")
		holder, waiter, next := h.pooledConn(1, "h", "first"), h.pooledConn(2, "h", "first"), h.pooledConn(3, "h", "second")
		acquire(holder, "a")
		acquire(waiter, "b")
		acquire(next, "c")
		holder.put() // its request is now the newer one

		h.giveUp(bystander)
		waiter.expect("waits")

		h.giveUp(first)
		waiter.expect("cancelled")
		next.expect("ok")

		h.giveUp(second)
		if n := len(h.coordination.pooledConns); n > 0 {
			h.t.Errorf("%d connections are still listed", n)
		}
	})
}

func TestPooledConn_LastSenderOfHostIsGivenUp(t *testing.T) {
	eachLockKind(t, func(h *harness, acquire func(*pooled, string)) {
		first, second := h.joinFrom("h", "first"), h.joinFrom("h", "second")
		h.joinFrom("elsewhere", "other")
		h.connectPython("h", &wire.RegisterClient{Client: "Client-worker-1"})
		h.connectPython("h", &wire.RegisterClient{Client: "task", Worker: second.Address})
		h.AddClient(&wire.RegisterClient{Client: "go"}, Origin{Host: "h", GDask: true}, new(fakeConn))
		holder, next := h.pooledConn(1, "h", ""), h.pooledConn(2, "elsewhere", "")
		acquire(holder, "a")
		acquire(next, "b")

		h.run(time.Second)
		h.joinFrom("h", "rebooted")
		h.connectPython("h", &wire.RegisterClient{Client: "later"})

		h.giveUp(first)
		next.expect("waits")
		h.giveUp(second)
		next.expect("ok")
	})
}

func TestPooledConn_RequestArrivesAfterSuccessorHasJoined(t *testing.T) {
	h := newHarness(t, withGrace)
	dead := h.joinFrom("h", "dead")
	late, next := h.pooledConn(1, "h", ""), h.pooledConn(2, "elsewhere", "")
	h.giveUp(dead)
	h.run(time.Second)
	h.joinFrom("h", "successor")

	late.multiLock("a")
	next.multiLock("b")
	late.close()
	next.expect("ok")
}

func TestPooledConn_ClientOpensConnectionBeforeItRegisters(t *testing.T) {
	h := newHarness(t, withGrace)
	holder, next := h.pooledConn(1, "h", ""), h.pooledConn(2, "elsewhere", "")
	h.run(time.Second)
	h.connectPython("h", &wire.RegisterClient{Client: "program"})

	holder.multiLock("a")
	next.multiLock("b")
	holder.close()
	next.expect("waits")
}

func TestPooledConn_ProgramOutlivesWorkerOnItsHost(t *testing.T) {
	h := newHarness(t, withGrace)
	w := h.joinFrom("h", "worker")
	program := h.connectPython("h", &wire.RegisterClient{Client: "program"})
	holder, next := h.pooledConn(1, "h", ""), h.pooledConn(2, "elsewhere", "")
	holder.multiLock("a")
	next.multiLock("b")

	h.giveUp(w)
	h.run(time.Minute)
	holder.close()
	h.run(time.Minute)
	next.expect("waits")

	h.ClientDisconnected(program, program.Link(), false)
	next.expect("ok")
}

func TestPooledConn_ExitedWorkerHoldsUntilConnectionCloses(t *testing.T) {
	for _, named := range []string{"worker", ""} {
		h := newHarness(t, withGrace)
		w := h.joinFrom("h", "worker")
		holder, next := h.pooledConn(1, "h", named), h.pooledConn(2, "elsewhere", "")
		holder.multiLock("a")
		next.multiLock("b")

		h.RemoveWorker(w, "connection closed")
		h.run(time.Minute)
		next.expect("waits")

		holder.close()
		next.expect("ok")
	}
}

func TestPooledConn_WorkerThatRegistersAgainKeepsLock(t *testing.T) {
	for _, named := range []string{"worker", ""} {
		h := newHarness(t, withGrace)
		w := h.joinFrom("h", "worker")
		h.connectPython("h", &wire.RegisterClient{Client: "task", Worker: w.Address})
		holder, next := h.pooledConn(1, "h", named), h.pooledConn(2, "elsewhere", "")
		holder.multiLock("a")
		next.multiLock("b")

		h.run(time.Second)
		h.joinFrom("h", "worker")
		holder.close()
		next.expect("waits")
	}
}

func TestPooledConn_WorkerExitsWhileOthersAreAwaited(t *testing.T) {
	saved := new(record.State)
	saved.Apply(record.Workers.Put("tcp://slow:1", record.Worker{Name: "slow"}))
	h := newHarness(t, withGrace)
	h.Recover(wire.Epoch{Cluster: "a", Number: 2}, Saved{State: saved})
	w := h.joinFrom("h", "worker")
	holder, next := h.pooledConn(1, "h", "worker"), h.pooledConn(2, "elsewhere", "")
	holder.multiLock("a")
	next.multiLock("b")

	h.RemoveWorker(w, "connection closed")
	h.run(10 * time.Second)
	holder.close()
	next.expect("ok")
}

func TestPooledConn_LostWorkerTakesNoItems(t *testing.T) {
	h := newHarness(t, withGrace)
	w := h.joinFrom("h", "worker")
	producer := h.pooledConn(1, "elsewhere", "")
	unconfirmed, batch, single := h.pooledConn(2, "h", "worker"), h.pooledConn(3, "h", "worker"), h.pooledConn(4, "h", "worker")
	unconfirmed.caller.Request = coord.Request{Lane: "lane", Number: 1}
	producer.put()
	producer.put()
	unconfirmed.get(1)
	batch.get(2)
	single.get(1)

	h.giveUp(w)
	batch.expect("cancelled")
	single.expect("cancelled")

	producer.put()
	producer.get(3)
	producer.expect("ok")
}

func TestPooledConn_LostWorkerWaitsForNothing(t *testing.T) {
	h := newHarness(t, withGrace)
	w := h.joinFrom("h", "worker")
	producer := h.pooledConn(100, "elsewhere", "")
	producer.send(func(c coord.Caller) coord.Event { return coord.QueueCreate{Caller: c, Name: sharedName, Max: 1} })
	producer.put()

	put := func(c coord.Caller) coord.Event { return coord.QueuePut{Caller: c, Name: sharedName} }
	var conns []*pooled
	for i, r := range []CoordinationRequest{
		{Make: put},
		{Make: put, Key: wire.StrKey("unknown task")},
		{Make: func(c coord.Caller) coord.Event { return coord.VariableGet{Caller: c, Name: sharedName} }},
		{Make: func(c coord.Caller) coord.Event { return coord.FlagWait{Caller: c, Name: sharedName} }},
	} {
		p := h.pooledConn(uint64(i+1), "h", "")
		p.submit(r)
		p.expect("waits")
		conns = append(conns, p)
	}

	h.giveUp(w)
	for _, p := range conns {
		p.expect("cancelled")
	}
}

// The process of a Dask client can outlive its session, and refreshes its lease once it has reconnected.
func TestPooledConn_ClientThatReconnectsKeepsLease(t *testing.T) {
	h := newHarness(t, withGrace)
	program := h.connectPython("h", &wire.RegisterClient{Client: "program"})
	holder, next := h.pooledConn(1, "h", ""), h.pooledConn(2, "elsewhere", "")
	holder.lease("a")
	next.lease("b")

	holder.close()
	h.ClientDisconnected(program, program.Link(), false)
	next.expect("waits")
}

// Only a worker that was given up loses its leases immediately. After any other exit, the lease has to expire.
func TestPooledConn_LeaseOutlastsCleanWorkerExit(t *testing.T) {
	for _, named := range []string{"worker", ""} {
		h := newHarness(t, withGrace)
		w := h.joinFrom("h", "worker")
		holder, next := h.pooledConn(1, "h", named), h.pooledConn(2, "elsewhere", "")
		holder.lease("a")
		next.lease("b")

		holder.close()
		h.RemoveWorker(w, "connection closed")
		next.expect("waits")

		h.run(30 * time.Minute) // half of the lease's timeout
		next.expect("ok")
	}
}

func TestPooledConn_RequestOvertakesWorkerAfterRestart(t *testing.T) {
	const address = "tcp://slow:1"
	saved := new(record.State)
	saved.Apply(record.Workers.Put(address, record.Worker{Name: "slow"}))
	saved.Apply(record.Clients.Put("task", record.Client{TaskWorker: address, Host: "h", Resumes: true}))

	for _, named := range []string{"slow", ""} {
		h := newHarness(t, withGrace)
		h.Recover(wire.Epoch{Cluster: "a", Number: 2}, Saved{State: saved})
		neighbor := h.joinFrom("h", "neighbor")
		holder, next := h.pooledConn(1, "h", named), h.pooledConn(2, "elsewhere", "")
		holder.multiLock("a")
		next.multiLock("b")

		h.giveUp(neighbor)
		h.run(10 * time.Second)
		holder.close()
		next.expect("waits")
	}
}

// lockedBeforeRegistration has a task take a multi-lock, and lose its connection, before its worker has returned to a new scheduler.
func lockedBeforeRegistration(t *testing.T, named string) (h *harness, next *pooled) {
	saved := new(record.State)
	saved.Apply(record.Workers.Put("tcp://slow:1", record.Worker{Name: "slow"}))

	h = newHarness(t, withGrace)
	h.Recover(wire.Epoch{Cluster: "a", Number: 2}, Saved{State: saved})
	holder, next := h.pooledConn(1, "h", named), h.pooledConn(2, "elsewhere", "")
	holder.multiLock("a")
	next.multiLock("b")

	holder.close()
	h.run(5 * time.Second)
	next.expect("waits")
	return h, next
}

func TestPooledConn_WorkerDiesBeforeItReturns(t *testing.T) {
	for _, named := range []string{"slow", ""} {
		h, next := lockedBeforeRegistration(t, named)
		h.joinFrom("h", "successor")
		h.run(time.Minute)
		next.expect("ok")
	}
}

func TestPooledConn_WorkerThatReturnsLateKeepsLock(t *testing.T) {
	for _, named := range []string{"slow", ""} {
		h, next := lockedBeforeRegistration(t, named)

		extra, err := msgp.AppendIntf(nil, map[string]any{lastEpochField: map[string]any{"cluster": "a", "number": 1}})
		if err != nil {
			t.Fatal(err)
		}
		m := &wire.RegisterWorker{Address: "tcp://slow:1", ServerID: "slow", NThreads: 1, Status: "running", Extra: wire.Opaque{Raw: extra}}
		w := NewWorker(h.Now(), m, Origin{Host: "h", GDask: true}, new(fakeConn))
		if refusal := h.AddWorker(w); refusal != "" {
			t.Fatal(refusal)
		}

		h.run(time.Minute)
		next.expect("waits")

		h.giveUp(w)
		next.expect("ok")
	}
}
