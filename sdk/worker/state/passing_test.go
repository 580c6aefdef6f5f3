package state

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// blockedMachine returns a machine on which "holder" uses 400 MiB and "blocked" waits for 500.
func blockedMachine(t *testing.T) *Machine {
	t.Helper()

	m := roomyMachine(t, 4)
	apply(t, m, needing("holder", 400), using(100), using(500), sampleAt(0.2, 500*mib, "running"))
	wantOrders(t, apply(t, m, needing("blocked-0", 500)))
	return m
}

func afterPassDelay(mebibytes int64) *MemorySample {
	return sampleAt(0.2+passDelay.Seconds(), mebibytes*mib, "running")
}

func finishedLater(name string, peak, process int64) *Done {
	done := finished(name, peak, process)
	done.Memory.Now = 2 * time.Second
	return done
}

func TestPassing_SmallTaskPassesLongQueue(t *testing.T) {
	m := blockedMachine(t)
	for i := range 200 {
		apply(t, m, needing(fmt.Sprint("blocked-", i+1), 500))
	}

	wantOrders(t, apply(t, m, named("small")), "run small")
	if ready := m.Stats().Ready; ready != 201 {
		t.Errorf("%d tasks are ready", ready)
	}

	apply(t, m, finishedLater("small", 500, 500))
	wantOrders(t, apply(t, m, finishedLater("holder", 500, 100)), "run blocked-0")
}

func TestPassing_LeavesRoomDuringShortWait(t *testing.T) {
	m := blockedMachine(t)
	wantOrders(t, apply(t, m, needing("wide", 250)))
	wantOrders(t, apply(t, m, needing("huge", 350)))
	wantOrders(t, apply(t, m, afterPassDelay(500)), "run wide")

	wantOrders(t, apply(t, blockedMachine(t), needing("narrow", 100)), "run narrow")
}

func TestPassing_StopsOnceOnlyPassingTasksBlock(t *testing.T) {
	m := blockedMachine(t)
	wantOrders(t, apply(t, m, afterPassDelay(500), needing("first", 250)), "run first")
	apply(t, m, sampleAt(1, 750*mib, "running"), sampleAt(1.2, 750*mib, "running"))

	wantOrders(t, apply(t, m, finishedLater("holder", 750, 350)))
	wantOrders(t, apply(t, m, needing("second", 100)))
	wantOrders(t, apply(t, m, named("small")), "run small")
}

func TestPassing_NotWhileWaitingForDisk(t *testing.T) {
	m := roomyMachine(t, 4)
	o := wantOrders(t, apply(t, m, stored("value", 400), using(500), needing("blocked", 400)), "spill value")
	wantOrders(t, apply(t, m, named("small")))
	apply(t, m, written(o)...)
	wantOrders(t, apply(t, m, collected(100)), "run blocked", "run small")
}

func TestPassing_GrowingProbeHoldsOnlyItsSiblings(t *testing.T) {
	m := roomyMachine(t, 4)
	apply(t, m, named("load-1"), named("load-2"), named("other"), using(100), sampleAt(0.3, 110*mib, "running"))
	wantOrders(t, apply(t, m, afterPassDelay(120)), "run other")
}

func TestPassing_UntilTaskCanRunAlone(t *testing.T) {
	m := roomyMachine(t, 4)
	apply(t, m, named("long"), needing("suspect", 1000), named("first"), using(100))
	wantOrders(t, apply(t, m, afterPassDelay(100)), "run first")

	apply(t, m, finishedLater("long", 100, 100))
	wantOrders(t, apply(t, m, named("second")))
	wantOrders(t, apply(t, m, finishedLater("first", 100, 100)), "collect")
	wantOrders(t, apply(t, m, collected(100)), "run suspect")
}

func TestPassing_KeepsResourcesForBlockedTask(t *testing.T) {
	m := blockedMachine(t)
	apply(t, m, SetResources{"gpu": 1}, &wire.FreeKeys{Keys: []wire.Key{wire.StrKey("blocked-0")}})

	for _, c := range []*wire.ComputeTask{needing("large", 500), named("small")} {
		c.ResourceRestrictions = wire.Resources{"gpu": 1}
		wantOrders(t, apply(t, m, c))
	}

	wantOrders(t, apply(t, m, named("plain")), "run plain")
	apply(t, m, finishedLater("plain", 500, 500))
	wantOrders(t, apply(t, m, finishedLater("holder", 500, 100)), "run large")
}

func TestPassing_FetchesInputsOfTaskThatCanPass(t *testing.T) {
	for name, want := range map[string][]string{"other": {"fetch input"}, "blocked-1": nil} {
		m := blockedMachine(t)
		c := named(name, "input")
		c.WhoHas[0].Addresses = []string{peerA}
		c.InputSizes = []int64{20 * mib}

		wantOrders(t, apply(t, m, c))
		wantOrders(t, apply(t, m, afterPassDelay(500)), want...)
	}
}

func TestPassing_HeldTasksAreReturned(t *testing.T) {
	m := blockedMachine(t)
	if o := apply(t, m, Blocked(true)); len(o.Send) != 1 || m.Stats().Ready > 0 {
		t.Errorf("%+v", o)
	}
}

// The holder may be waiting for the blocked task without having seceded.
func TestPassing_DoesNotProlongStall(t *testing.T) {
	m := blockedMachine(t)
	for second := range 62 {
		name := fmt.Sprint("poll-", second)
		sample := sampleAfterCollection(float64(second), 500*mib, "running")
		apply(t, m, named(name), sample, &Done{Key: wire.StrKey(name)})
	}

	for range 2 {
		apply(t, m, written(apply(t, m, sampleAfterCollection(62, 500*mib, "running")))...)
	}
	if s := m.Task(wire.StrKey("blocked-0")).State; s != Executing {
		t.Error(s)
	}
}

// An endless stream of tasks that fit keeps the threads busy while a long task blocks a large
// one, and lets the large one start soon after the long one has finished or freed its memory.
func TestSimulation_PassesWithoutStarving(t *testing.T) {
	const blockedFor = 10 * time.Second

	for seed := range uint64(48) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 5))
			p := newProcess(t, 3+rng.IntN(4), seed%2 == 0)
			held := 200 + rng.Int64N(250)
			large := 700 - held + rng.Int64N(held-100)
			small := rng.Int64N(120)
			hasNewPrefixes := seed%3 == 0 && small < 60

			p.teach("large", holding(large, brief))
			p.teach("small", holding(small, brief))

			phases := []phase{holding(held, blockedFor)}
			if seed%4 < 2 {
				phases = append(phases, holding(0, forever))
			}
			p.submit("long", phases...)
			p.runFor(time.Second)

			blocked := p.submit("large", holding(large, brief))
			feed := func() bool {
				for len(p.tasks) < 10 {
					prefix := "small"
					if hasNewPrefixes {
						prefix = fmt.Sprint("small", p.submitted)
					}
					p.submit(prefix, phase{bytes: small * mib, steps: 1 + rng.IntN(100)})
				}
				return blocked.started
			}

			p.runUntil("the end of the peak", blockedFor, func() bool { return feed() || p.now >= blockedFor })
			if p.submitted < 20 {
				t.Errorf("only %d tasks were submitted while the large one waited", p.submitted)
			}
			p.runUntil("the large task", 30*time.Second, feed)
		})
	}
}
