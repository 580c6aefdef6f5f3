package coord

import (
	"fmt"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func (w *fixture) semaphore(maximum int) {
	w.apply(SemaphoreRegister{w.newCaller(ann), x, maximum, 30 * time.Second})
}

func (w *fixture) acquire(o Owner, lease string) Ticket {
	return w.apply(SemaphoreAcquire{w.newCaller(o), x, lease})
}

func TestSemaphore_Fairness(t *testing.T) {
	w := newFixture(t)
	w.expect(w.acquire(ann, "a"), "RuntimeError")

	w.semaphore(2)
	w.expect(w.acquire(ann, "a"), "ok")
	w.expect(w.acquire(ann, "a"), "ok") // retry of the same lease
	w.expect(w.acquire(bob, "b"), "ok")

	c, d := w.acquire(ann, "c"), w.acquire(eve, "d")
	w.apply(SemaphoreRelease{w.newCaller(bob), x, "b", true})
	w.expect(c, "ok")
	w.expect(d, "waits")

	again := w.acquire(eve, "d") // the first request was lost with its connection
	w.expect(d, "late")

	w.apply(SemaphoreRelease{w.newCaller(ann), x, "a", true})
	w.expect(again, "ok")
	if n := w.replies[w.apply(SemaphoreValue{w.newCaller(ann), x})].N; n != 2 {
		t.Errorf("%d leases", n)
	}
}

func TestSemaphore_Rejections(t *testing.T) {
	w := newFixture(t)
	w.semaphore(1)
	w.expect(w.apply(SemaphoreRegister{Caller: w.newCaller(bob), Name: x, Max: 2}), "ValueError")
	w.expect(w.apply(SemaphoreRegister{Caller: w.newCaller(bob), Name: wire.StrKey("y"), Max: 0}), "ValueError")

	w.acquire(ann, "a")
	w.expect(w.apply(SemaphoreRelease{w.newCaller(ann), x, "a", true}), "ok")
	w.expect(w.apply(SemaphoreRelease{w.newCaller(ann), x, "a", true}), "RuntimeError")
	w.expect(w.apply(SemaphoreRelease{w.newCaller(eve), x, "a", false}), "ok") // matches Dask

	w.acquire(ann, "a")
	waits := w.acquire(bob, "b")
	w.apply(SemaphoreClose{w.newCaller(bob), x})
	w.expect(waits, "RuntimeError")
}

// TestLease_LivesWithHolder checks that a holder with a session does not need to
// refresh its lease, and that the lease is passed on as soon as the holder dies.
func TestLease_LivesWithHolder(t *testing.T) {
	w := newFixture(t)
	w.semaphore(1)
	w.acquire(ann, "a")
	waits := w.acquire(bob, "b")

	for range 100 {
		w.advance(time.Minute)
	}
	w.expect(waits, "waits")

	w.apply(ClientGone{"ann", "h"})
	w.expect(waits, "ok")

	a := w.replies[w.apply(SemaphoreRefresh{w.newCaller(ann), x, []string{"a", "b"}})]
	if fmt.Sprint(a.Lost) != "[a]" {
		t.Errorf("lost %v, want a", a.Lost)
	}
}

func TestLease_UnnamedHolder(t *testing.T) {
	for name, c := range map[string]struct {
		during func(*fixture)
		after  time.Duration
		want   string
	}{
		"not refreshed": {nil, 41 * time.Second, "ok"},
		"not yet over":  {nil, 29 * time.Second, "waits"},
		"refreshed": {func(w *fixture) {
			w.advance(20 * time.Second)
			w.apply(SemaphoreRefresh{w.newCaller(eve), x, []string{"a"}})
		}, 29 * time.Second, "waits"},
		"its connection ended": {func(w *fixture) { w.apply(ConnClosed{eve}) }, 13 * time.Second, "ok"},
		"it shows itself again": {func(w *fixture) {
			w.apply(ConnClosed{eve})
			w.apply(SemaphoreRefresh{w.newCaller(Owner{Conn: 9, Host: "h"}), x, []string{"a"}})
		}, 29 * time.Second, "waits"},
		"another's death": {func(w *fixture) { w.apply(WorkerGone{"h"}) }, 13 * time.Second, "waits"},
		"its process died": {func(w *fixture) {
			w.apply(WorkerGone{"h"})
			w.apply(ConnClosed{eve})
		}, 13 * time.Second, "ok"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFixture(t)
			w.semaphore(1)
			w.advance(0)
			w.acquire(eve, "a")
			waits := w.acquire(bob, "b")

			if c.during != nil {
				c.during(w)
			}

			w.advance(c.after)
			w.expect(waits, c.want)
		})
	}
}

// A Python task that holds the GIL for a long time cannot refresh its lease, but it still
// holds the lock.
func TestLease_SilentHostDoesNotExpire(t *testing.T) {
	w := newFixture(t)
	w.semaphore(1)
	w.acquire(eve, "a")
	waits := w.acquire(bob, "b")

	for range 100 {
		w.now = w.now.Add(time.Second)
		w.apply(Tick{UnresponsiveHosts: []string{"h"}})
	}

	w.advance(11 * time.Second) // the refresh may lag behind the host becoming responsive
	w.expect(waits, "waits")

	w.apply(SemaphoreRefresh{w.newCaller(eve), x, []string{"a"}})
	w.advance(29 * time.Second)
	w.expect(waits, "waits")

	w.advance(12 * time.Second) // the process is alive but no longer refreshes the lease
	w.expect(waits, "ok")
}

func TestLease_SilentHostDisconnects(t *testing.T) {
	w := newFixture(t)
	w.semaphore(1)
	w.acquire(eve, "a")
	waits := w.acquire(bob, "b")
	w.apply(ConnClosed{eve})

	for range 23 {
		w.now = w.now.Add(time.Second)
		w.apply(Tick{UnresponsiveHosts: []string{"h"}})
	}
	w.expect(waits, "ok")
}

// A Dask holder keeps running even after its lease expires, so the lease must still count.
func TestLease_LateRefreshWhenFull(t *testing.T) {
	w := newFixture(t)
	w.apply(SemaphoreRegister{w.newCaller(eve), x, 1, 100 * time.Millisecond})
	w.acquire(eve, "a")
	w.advance(time.Millisecond)

	second, third := w.acquire(eve, "b"), w.acquire(eve, "c")
	w.now = w.now.Add(150 * time.Millisecond)
	w.apply(SemaphoreRefresh{w.newCaller(eve), x, []string{"a"}})

	w.expect(second, "ok")
	if n := w.replies[w.apply(SemaphoreValue{w.newCaller(eve), x})].N; n != 2 {
		t.Errorf("%d leases, want both", n)
	}

	w.apply(SemaphoreRelease{w.newCaller(eve), x, "a", false})
	w.expect(third, "waits")

	w.apply(SemaphoreRelease{w.newCaller(eve), x, "b", false})
	w.expect(third, "ok")
}

// TestLease_DisconnectExpiresOnlyOwn checks that one holder leaving does not
// affect the expiry of other leases.
func TestLease_DisconnectExpiresOnlyOwn(t *testing.T) {
	other := Owner{Conn: 4, Host: eve.Host}
	for name, end := range map[string][]Event{
		"its connection ended": {ConnClosed{eve}},
		"its process died":     {WorkerGone{eve.Host}, ConnClosed{eve}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFixture(t)
			w.semaphore(3)
			w.advance(0)
			w.acquire(eve, "left")
			w.acquire(eve, "moved")
			w.acquire(other, "other's")
			w.apply(SemaphoreRefresh{w.newCaller(other), x, []string{"moved"}}) // the lease moves to another connection
			first, second := w.acquire(bob, "b"), w.acquire(bob, "c")

			for _, e := range end {
				w.apply(e)
			}

			w.advance(13 * time.Second) // a closed connection leaves 12s of the 30s timeout
			w.expect(first, "ok")

			w.advance(16 * time.Second)
			w.expect(second, "waits")

			w.advance(10 * time.Second)
			w.expect(second, "ok")
		})
	}
}

func TestLease_DisconnectDoesNotExtend(t *testing.T) {
	w := newFixture(t)
	w.semaphore(1)
	w.acquire(eve, "a")

	waits := w.acquire(bob, "b")
	w.advance(25 * time.Second)
	w.apply(ConnClosed{eve}) // 5s remain, less than the 12s allowed after a disconnect
	w.advance(10 * time.Second)
	w.expect(waits, "ok")
}

func TestSemaphore_ForgottenWhenUnused(t *testing.T) {
	w := newFixture(t)
	w.semaphore(1)
	w.acquire(ann, "a")
	w.apply(ClientGone{Client: "ann"})

	w.advance(9 * time.Minute)
	if len(w.m.Semaphores()) != 1 {
		t.Error("forgotten too soon")
	}
	w.expect(w.apply(SemaphoreRegister{w.newCaller(bob), x, 3, 0}), "ok") // the old semaphore is unused

	w.apply(ClientGone{Client: "bob"})
	w.advance(11 * time.Minute)
	if err := w.m.checkEmpty(); err != nil {
		t.Error(err)
	}
}

func TestSemaphore_Stats(t *testing.T) {
	w := newFixture(t)
	w.semaphore(1)
	w.acquire(ann, "a")
	w.acquire(bob, "b")
	w.acquire(eve, "c")
	w.now = w.now.Add(4 * time.Second)
	w.apply(SemaphoreRelease{w.newCaller(ann), x, "a", true})

	want := []SemaphoreStats{{
		Name:           "x",
		Max:            1,
		Active:         1,
		Pending:        1,
		Acquired:       2,
		Released:       1,
		AveragePending: 2 * time.Second,
	}}
	if got := w.m.Semaphores(); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}
