package state

import (
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// A Python process cannot serve results while one of its tasks holds the GIL. Tasks on
// other workers that wait for those results would quickly fill every slot, so they do not
// count against slots while they are stalled.

// minPythonSilence is longer than typical pandas calls hold the GIL. A lower value would
// assign extra tasks too eagerly, which costs memory.
const minPythonSilence = 3 * time.Second

func isPythonSilent(metrics *wire.Metrics) bool {
	text := metrics.ExtraText(wire.SilentPython)
	if text == "" {
		return false
	}
	silence, err := time.ParseDuration(text)
	return err == nil && silence >= minPythonSilence
}

// findStalledTasks recomputes worker.stalled for every worker.
func (p *placement) findStalledTasks() {
	anySilent := false
	for _, w := range p.workers.list {
		anySilent = anySilent || w.silentPython
	}

	for _, w := range p.workers.list {
		if !anySilent && w.stalled == nil {
			continue
		}

		w.stalled = nil

		if anySilent && !w.silentPython {
			w.stalled = map[*task]bool{}
			for _, t := range w.processing {
				if !t.is(flagSeceded) && t.silentHolder() != nil {
					w.stalled[t] = true
				}
			}
		}
		p.updateAvailability(w)
	}
}

// silentHolder looks for an input of t that is held only by unresponsive Python
// processes. It returns one of the holders, or nil if there is no such input.
func (t *task) silentHolder() *worker {
	for i := range t.dependencies {
		holders := &t.dependencies[i].task.whoHas
		silent := 0
		for silent < holders.len() && holders.at(silent).silentPython {
			silent++
		}

		if silent > 0 && silent == holders.len() {
			return holders.at(0)
		}
	}
	return nil
}
