package coord

import (
	"testing"
	"time"
)

func TestLease_LastsWhileHostIsAbsent(t *testing.T) {
	for _, refreshes := range []bool{false, true} {
		w := newFixture(t)
		w.apply(SemaphoreRegister{Caller: w.newCaller(eve), Name: x, Max: 1, Timeout: 30 * time.Second})
		w.apply(SemaphoreAcquire{Caller: w.newCaller(eve), Name: x, Lease: "first"})
		next := w.apply(SemaphoreAcquire{Caller: w.newCaller(bob), Name: x, Lease: "second"})
		w.apply(ConnClosed{Owner: eve})

		for range 60 {
			w.now = w.now.Add(time.Second)
			w.apply(Tick{AbsentHosts: map[string]Absence{eve.Host: CutOff}})
		}
		w.expect(next, "waits")

		w.advance(time.Minute)
		w.expect(next, "ok")

		if refreshes {
			w.apply(SemaphoreRefresh{Caller: w.newCaller(eve), Name: x, Leases: []string{"first"}})
		}
		caller := w.newCaller(eve)
		caller.Request = Request{Lane: "lane", Number: 1}
		w.expect(w.apply(SemaphoreRelease{Caller: caller, Name: x, Lease: "first"}), "RuntimeError")
	}
}

func TestLease_ExpiryWithoutOtherHolderIsNoError(t *testing.T) {
	for _, refreshes := range []bool{false, true} {
		w := newFixture(t)
		w.apply(SemaphoreRegister{Caller: w.newCaller(eve), Name: x, Max: 2, Timeout: 30 * time.Second})
		w.apply(SemaphoreAcquire{Caller: w.newCaller(eve), Name: x, Lease: "first"})
		w.advance(time.Minute)
		w.apply(SemaphoreAcquire{Caller: w.newCaller(bob), Name: x, Lease: "second"})

		if refreshes {
			w.apply(SemaphoreRefresh{Caller: w.newCaller(eve), Name: x, Leases: []string{"first"}})
		}
		caller := w.newCaller(eve)
		caller.Request = Request{Lane: "lane", Number: 1}
		w.expect(w.apply(SemaphoreRelease{Caller: caller, Name: x, Lease: "first"}), "ok")
	}
}

func TestLease_ExpiresAfterHangUp(t *testing.T) {
	w := newFixture(t)
	w.apply(SemaphoreRegister{Caller: w.newCaller(eve), Name: x, Max: 1, Timeout: 30 * time.Second})
	w.apply(SemaphoreAcquire{Caller: w.newCaller(eve), Name: x, Lease: "first"})
	next := w.apply(SemaphoreAcquire{Caller: w.newCaller(bob), Name: x, Lease: "second"})
	w.apply(ConnClosed{Owner: eve})

	for range 25 {
		w.now = w.now.Add(time.Second)
		w.apply(Tick{AbsentHosts: map[string]Absence{eve.Host: HungUp}})
	}
	w.expect(next, "ok")
}
