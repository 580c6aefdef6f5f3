package state

import "github.com/gdask/gdask/sdk/wire"

// A key can be defined again while a worker still has something of its previous life: a cancelled run
// that has not returned, a transfer, or a replica that the scheduler has not heard of yet. Each message that
// asks for a key therefore names its generation: taskFor compares the scheduler's, and MayServe a reader's.

// taskFor returns the task for a generation of a key, after discarding what belongs to another one.
func (m *Machine) taskFor(k wire.Key, generation int64) *Task {
	t := m.getOrCreateTask(k)

	switch {
	case generation == 0:
		// The scheduler cannot say whether the key still means what the run that it cancelled computes.
		t.foreign = t.foreign || t.freed
	case t.generation != 0 && t.generation != generation:
		m.supersede(t)
	}

	t.generation = generation
	return t
}

// supersede discards the value or error of t, or else the outcome of its run or transfer.
func (m *Machine) supersede(t *Task) {
	t.dependents++ // the caller is about to use t, so it must not be forgotten
	defer func() { t.dependents-- }()

	m.setWhoHas(t, nil) // they may still have the old value
	switch t.State {
	case Executing, LongRunning, Flight, Cancelled, Resumed:
		m.cancel(t)
		t.foreign = true
	default:
		m.release(t)
	}
}

// MayServe reports whether the worker's value of k, if it has one, is the one that a reader means.
//
// The scheduler names this worker as the holder of a scattered value while its claim, and the release of the key's
// earlier life, may still be on their way here. A reader that names no generation therefore gets nothing while a claim
// could come. Clients then ask the scheduler, which names it.
func (m *Machine) MayServe(k wire.Key, generation int64) bool {
	if t := m.tasks.Get(k); t != nil && t.generation != 0 && generation != 0 {
		return t.generation == generation
	}
	return !m.staged.has(k)
}

// hasGeneration reports whether the worker's entry for k belongs to the given generation.
func (m *Machine) hasGeneration(k wire.Key, generation int64) bool {
	t := m.tasks.Get(k)
	return t != nil && t.generation == generation
}

// Generations returns the generation of each value that [Machine.Snapshot] has just listed.
func (m *Machine) Generations(held wire.KeySizes) []int64 {
	generations := make([]int64, len(held))
	for i := range held {
		generations[i] = m.tasks.Get(held[i].Key).generation
	}
	return generations
}

// sendAddKeys reports replicas to the scheduler.
func (m *Machine) sendAddKeys(keys []wire.Key, stimulus string) {
	msg := &wire.AddKeys{Keys: keys, StimulusID: stimulus}
	for i, k := range keys {
		t := m.tasks.Get(k)
		if t.generation == 0 { // Dask's scheduler rejects the field
			continue
		}

		if msg.Generations == nil {
			msg.Generations = make([]int64, len(keys))
		}
		msg.Generations[i] = t.generation
	}
	m.out.Send = append(m.out.Send, msg)
}
