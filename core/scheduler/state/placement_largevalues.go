package state

// As in Dask, a worker's slots are rounded up, so that a task is waiting when a thread becomes free. But that task was chosen
// before its predecessor finished, so it loads new data ahead of the dependents that would free the old. With large values,
// the memory matters more than the round trip to the scheduler, and the slots are rounded down instead.

// A value is large from 1/largeValueShare of a worker's memory limit. Handling it then takes much longer than a round trip.
const largeValueShare = 128

func (w *worker) isLargeValue(nbytes int64) bool {
	return nbytes >= max(w.memoryCapacity()/largeValueShare, significantBytes) && !w.isDaskWorker()
}

// openSlots returns the number of slots that queued tasks may fill now.
func (w *worker) openSlots() int {
	if w.largeTasks > 0 {
		return w.wholeSlots
	}
	return w.slots
}

// countIfLarge is called when t is assigned to w.
func (w *worker) countIfLarge(t *task) {
	mostlyFetches := t.expected.transfer > t.expected.compute // another task should use the thread meanwhile
	if !mostlyFetches && w.isLargeValue(t.largestIntermediate()) {
		t.set(flagLargeValues)
		w.largeTasks++
	}
}

// uncountLarge reverses countIfLarge.
func (w *worker) uncountLarge(t *task) {
	if t.is(flagLargeValues) {
		t.clear(flagLargeValues)
		w.largeTasks--
	}
}

// largestIntermediate returns the size of the largest value of t that the next few tasks may free: its expected result
// if that has dependents, or an input that is not widely shared.
func (t *task) largestIntermediate() (nbytes int64) {
	if len(t.dependents) > 0 {
		nbytes = int64(t.prefix.meanBytes)
	}

	for i := range t.dependencies {
		if d := t.dependencies[i].task; len(d.dependents) <= maxComparedReaders {
			nbytes = max(nbytes, d.nbytes)
		}
	}
	return nbytes
}
