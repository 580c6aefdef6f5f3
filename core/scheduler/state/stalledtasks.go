package state

import (
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// While a task holds the interpreter lock, nobody gets results from its Python process. Tasks that wait for them on other workers
// would soon have all slots there, so they do not count meanwhile.

// minPythonSilence is longer than ordinary calls of pandas hold the lock. Tasks in advance cost memory.
const minPythonSilence = 3 * time.Second

func isPythonSilent(metrics *wire.Metrics) bool {
	text := metrics.ExtraText(wire.SilentPython)
	if text == "" {
		return false
	}
	silence, err := time.ParseDuration(text)
	return err == nil && silence >= minPythonSilence
}

// findStalledTasks renews worker.stalled.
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

// silentHolder returns a worker with an input that only silent Python processes have; nil if there is no such input.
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
