package simulate

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/session"
)

// scenario selects unusual conditions to amplify in a world. Most worlds have none; the
// rest explore histories that would otherwise be rare.
type scenario struct {
	unevenLoad           bool // the first workers get many long tasks, causing heavy work stealing
	frequentResubmits    bool // clients release running tasks and immediately resubmit them
	frequentRescheduling bool // many tasks secede, rejoin or reschedule
	memoryPressure       bool // worker processes grow until they pause and collect garbage
	unreliableValues     bool // many results are unserializable, not recomputable, or actors
	outOfMemory          bool // some tasks kill their worker unless they run alone, and some even then
	batches              bool // batches run next to the graphs
	locks                bool // programs compete for a lock
	outages              bool // most faults are cuts, pauses and vanished hosts
	harmlessOutages      bool // there are no other faults than outages that must lose nothing
	brokenLink           bool // the link between the first two workers is always cut, and many workers need detours
	noGrace              bool // workers have no grace period
	environments         bool // workers have Python and a nanny; see Settings.Environments
}

// newScenario picks a random scenario for the world.
func (w *World) newScenario() scenario {
	if w.Bug != nil && w.Bug.Scenario != (scenario{}) {
		return w.Bug.Scenario
	}
	if w.Scripted {
		return scenario{environments: true}
	}
	if w.Faults == 0 && w.chance(60) {
		return scenario{harmlessOutages: true, unevenLoad: w.chance(50), batches: w.chance(50), locks: true, environments: w.Environments}
	}

	return scenario{
		outages:              w.Faults > 0 && w.chance(50),
		brokenLink:           w.chance(20),
		noGrace:              w.chance(10),
		unevenLoad:           w.chance(15),
		frequentResubmits:    w.chance(15),
		frequentRescheduling: w.chance(10),
		memoryPressure:       w.chance(20),
		unreliableValues:     w.chance(15) && !w.Environments, // they can prevent all switches
		outOfMemory:          w.Seed%5 == 3,
		batches:              w.chance(35),
		locks:                w.chance(35),
		environments:         w.Environments,
	}
}

// initialStart returns the start time of the ith initial worker. With uneven load, most
// workers start after the first one already has all the work.
func (w *World) initialStart(i int) time.Duration {
	if w.scenario.unevenLoad && i > 0 {
		return w.between(500*time.Millisecond, w.Span/2+time.Second)
	}
	return w.between(0, 200*time.Millisecond)
}

// tickInterval returns the interval between scheduler ticks.
func (w *World) tickInterval() time.Duration {
	if w.scenario.unevenLoad {
		return 40 * time.Millisecond
	}
	return session.TickInterval
}

// adaptProgram adjusts a random program to fit the scenario.
func (w *World) adaptProgram(p *program) {
	if w.scenario.harmlessOutages {
		p.behavior = succeeds
	}
	if (w.scenario.outages || w.scenario.harmlessOutages) && w.chance(20) { // so that outages interrupt work
		p.duration = w.between(0, 2*time.Second)
	}
	if w.scenario.locks && w.chance(5) {
		p.behavior = submits // its client also uses the lock
	}

	if w.scenario.unevenLoad && w.chance(50) {
		p.duration = w.between(50*time.Millisecond, 400*time.Millisecond)
	}

	if w.scenario.frequentRescheduling && p.behavior == succeeds {
		switch n := w.rng.IntN(100); {
		case n < 15:
			p.behavior = secedes
		case n < 35:
			p.behavior = rejoins
		case n < 50:
			p.behavior = reschedules
			p.times = 1 + w.rng.IntN(4)
		}
	}

	if w.scenario.outOfMemory && p.behavior == succeeds {
		switch n := w.rng.IntN(100); {
		case n < 8:
			p.behavior = needsRoom
		case n < 10:
			p.behavior = tooLarge
		}
	}

	if w.scenario.unreliableValues && p.behavior == succeeds && w.chance(10) {
		p.behavior = failsLater
		p.times = 1
	}
}
