package state

// largeResult is the size in bytes at which a result significantly affects process memory.
const largeResult = 1 << 20

// maxPrefixes limits the number of task prefixes in resultSizes, since clients may use a
// different one for every task.
const maxPrefixes = 1000

// resultSizes estimates how much memory task results will need.
type resultSizes struct {
	largest  int64            // in bytes; decays by half in 4s at the default sample interval
	byPrefix map[string]int64 // size of large results, by task prefix
}

func (r *resultSizes) add(t *Task, nbytes int64) {
	if nbytes < largeResult {
		return
	}
	if len(r.byPrefix) >= maxPrefixes || r.byPrefix == nil {
		r.byPrefix = make(map[string]int64)
	}
	r.byPrefix[t.Key.Prefix()] = nbytes
	r.largest = max(r.largest, nbytes)
}

// age decays the estimates. It is called for each memory sample.
func (r *resultSizes) age() {
	if r.largest -= r.largest / 64; r.largest < largeResult {
		r.largest, r.byPrefix = 0, nil
	}
}

// waitsForMemory reports whether t should be delayed because its result would probably
// push the process above Pause and memory is about to be freed, by a spill in progress or
// by the collection that follows one. Tasks can produce large values much faster than the
// disk can absorb them, so the next sample might come too late to pause the worker. While
// the disk is full, the task waits regardless, and the worker pauses at the next sample.
func (m *Machine) waitsForMemory(t *Task) bool {
	mem, pause := &m.memory, m.config.Memory.Pause
	expected := mem.process + mem.added + int64(m.slots.executing)*mem.results.largest
	if pause <= 0 || expected+mem.results.largest <= pause {
		return false
	}
	own := mem.results.byPrefix[t.Key.Prefix()]
	if own == 0 || expected+own <= pause {
		return false // it may even free memory if it is the last user of its inputs
	}
	if m.diskIsFull() {
		mem.awaited = own
		return true
	}
	if mem.writingBytes == 0 && !mem.collectedSinceWrite {
		m.orderCollection()
	}
	// After a very slow collection, the next one may not be due for a long time.
	collectedSoon := mem.collecting || !mem.collectedSinceWrite && mem.nextCollection-mem.now <= minPause
	if mem.writingBytes == 0 && !collectedSoon {
		return false
	}
	if mem.now >= mem.nextSlowdown {
		mem.nextSlowdown, m.out.Memory.Slowdown = mem.now+warningInterval, true
	}
	return true
}
