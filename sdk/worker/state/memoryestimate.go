package state

import (
	"maps"
	"time"
)

// large is the size in bytes at which a value or a task significantly affects process memory.
const large = 1 << 20

const (
	// maxPrefixes limits the number of estimates, since clients may use a different prefix
	// for every task.
	maxPrefixes = 1000

	// An estimate that is unused for estimateLifetime is forgotten. If all runs were short,
	// as in a trial on little data, probing again costs little, so that happens sooner.
	estimateLifetime      = 5 * time.Minute
	shortEstimateLifetime = 200 * time.Millisecond

	// inputFactor is the assumed need per byte of input until a prefix has been measured
	// with large inputs: enough for a result and one temporary copy.
	inputFactor    = 2
	maxInputFactor = 4

	// An estimate falls by at most 1/slowestDecay of its error per run, since partitions
	// differ in size and an overestimate only costs time.
	slowestDecay = 8

	// probeTime is how long a probe's memory must stop growing before its siblings start.
	probeTime = 100 * time.Millisecond
)

// An estimate describes the memory that the tasks of a prefix allocate while they run.
//
// What the first task of a prefix needs can only be guessed from its inputs. That task is
// a probe: the prefix's other tasks wait until it finishes or stops growing.
type estimate struct {
	need     int64 // peak, including the result
	inputs   int64 // size of the inputs that need applies to
	result   int64 // size of the latest result
	finished int64 // number of runs
	inPlace  bool  // the latest run with spilled inputs used them in their files, at no cost in memory
	long     bool  // some run lasted long enough to be measured
	known    bool  // no probe is needed
	probing  bool  // a probe is running
	running  int
	lastUse  int64 // Unix nanoseconds
	peakTimes
}

// needFor returns the expected need of a task whose inputs have the given total size.
func (e *estimate) needFor(inputs int64) int64 {
	extraInputs := inputs - e.inputs
	switch {
	case extraInputs < large:
		return e.need
	case e.inputs < large:
		return max(e.need, inputFactor*inputs)
	}

	needPerByte := min(float64(e.need)/float64(e.inputs), maxInputFactor)
	return e.need + int64(float64(extraInputs)*needPerByte)
}

// lower moves the estimate toward a run that needed at most need bytes.
func (e *estimate) lower(need, inputs, decay int64) {
	if need < e.need {
		e.need -= (e.need - need + decay - 1) / decay
		e.inputs -= max(e.inputs-inputs, 0) / decay
	}
}

// A run tracks the memory of a task that was given a slot. The process is measured as a
// whole, so all measurements include what concurrent runs allocate.
type run struct {
	task     *Task
	estimate *estimate
	inputs   int64 // total size of the inputs
	spilled  int64 // size of those that are on disk
	need     int64 // expected allocation, which is also the run's reservation
	proven   int64 // the part of need that was measured or requested, rather than guessed from the inputs
	alone    bool  // nothing else may start
	probe    bool
	measured bool // at least one sample was taken during the run
	passed   passKind
	usage

	// The memory of the process when the run started.
	start     int64
	unmanaged int64
	garbage   int64

	// The monitor's counters when the run started.
	arrived  int64
	readBack int64
	written  int64
	freed    int64

	// The highest values at any sample since then.
	peak        int64 // process memory
	othersNeed  int64
	concurrency int64

	probePeak int64         // peak when the probe last grew
	grewAt    time.Duration // time of that growth
}

// needs holds the estimates, and the runs from which they are learned.
type needs struct {
	estimates map[string]*estimate // by task prefix
	runs      []run
	reserved  int64 // sum of the runs' needs
	alone     int   // runs that are alone
}

// estimateFor returns the estimate for t's prefix.
func (m *Machine) estimateFor(t *Task) *estimate {
	n := &m.memory.needs
	prefix := t.Key.Prefix()
	e := n.estimates[prefix]
	if e == nil {
		if len(n.estimates) >= maxPrefixes {
			maps.DeleteFunc(n.estimates, func(_ string, e *estimate) bool { return e.need < large })
			if len(n.estimates) >= maxPrefixes/2 {
				clear(n.estimates)
			}
		}

		e = &estimate{}
		n.estimates[prefix] = e
	}

	unused := time.Duration(m.now - e.lastUse)
	cheapToProbe := !e.long && e.need < large
	expired := unused > estimateLifetime || (cheapToProbe && unused > shortEstimateLifetime)
	if e.running == 0 && expired {
		*e = estimate{}
	}

	e.lastUse = m.now
	return e
}

// planRun returns the run that t would be if it started now.
func (m *Machine) planRun(t *Task) run {
	r := run{task: t, estimate: m.estimateFor(t), alone: t.Msg.Memory >= m.config.Memory.Limit}
	r.probe = !r.estimate.known
	r.requested = t.Msg.Memory

	for _, d := range t.Deps {
		r.inputs += d.Nbytes
		if d.location == onDisk {
			r.spilled += d.Nbytes
		}
	}

	r.need = r.estimate.needFor(r.inputs)
	if !r.estimate.inPlace {
		r.need += r.spilled
	}

	r.need = min(max(r.need, t.Msg.Memory), m.config.Memory.Limit)
	r.proven = min(max(r.estimate.need, t.Msg.Memory), r.need)
	return r
}

// trackRun reserves memory for a run that is starting.
func (m *Machine) trackRun(r *run) {
	mem := &m.memory
	r.start = mem.unmanaged + m.resident()
	r.unmanaged = mem.unmanaged
	r.arrived = mem.arrived
	r.readBack = mem.readBack
	r.written = mem.written
	r.freed = mem.freed
	r.garbage = max(mem.unmanaged-mem.baseline-mem.reserved, 0)
	r.peak = r.start

	mem.runs = append(mem.runs, *r)
	r.task.run = int32(len(mem.runs))
	r.estimate.running++
	mem.reserved += r.need
	if r.alone {
		mem.alone++
	}
	r.estimate.probing = r.estimate.probing || r.probe
}

// untrackRun ends t's reservation, if it has one.
func (m *Machine) untrackRun(t *Task) {
	if t.run == 0 {
		return
	}

	n := &m.memory.needs
	r := &n.runs[t.run-1]
	r.finishProbe()
	r.estimate.running--
	r.estimate.lastUse = m.now
	n.reserved -= r.need
	if r.alone {
		n.alone--
	}

	// Move the last run into the gap.
	last := len(n.runs) - 1
	*r = n.runs[last]
	r.task.run = t.run
	t.run = 0
	n.runs[last] = run{}
	n.runs = n.runs[:last]
}

func (r *run) finishProbe() {
	if r.probe {
		r.probe = false
		r.estimate.probing = false
	}
}

// untrackSeceded ends the reservation of a task that has seceded, since it may be waiting
// for the tasks that it would hold back.
func (m *Machine) untrackSeceded(t *Task) {
	if t.run == 0 {
		return
	}

	e := m.memory.runs[t.run-1].estimate
	e.known = true
	e.long = true
	m.untrackRun(t)
}

// observeRuns records the peak of the process since the previous sample.
func (m *Machine) observeRuns(peak int64) {
	mem := &m.memory
	concurrency := int64(min(len(mem.runs), m.config.NThreads))
	used := max(peak-(mem.process-mem.unmanaged)-mem.unmanagedBeforeRuns(), 0)
	m.measurePassing(peak)
	m.restoreReservations(used)

	reserved := mem.reserved
	for i := range mem.runs {
		r := &mem.runs[i]
		r.peak = max(r.peak, peak)
		r.othersNeed = max(r.othersNeed, reserved-r.need)
		r.concurrency = max(r.concurrency, concurrency)

		// At a run's first sample, the growth may predate the run.
		if r.measured {
			arrived := mem.arrived - r.arrived
			need := m.raiseEstimate(r, r.peak-r.start-arrived)
			mem.raiseReservation(r, need, used)
		}
		if r.probe {
			m.observeProbe(r)
		}
	}

	m.lowerReservations(used)
	for i := range mem.runs {
		mem.runs[i].measured = true
	}
}

// observeProbe ends a probe that grows too slowly to use up a thread's share of memory soon.
func (m *Machine) observeProbe(r *run) {
	mem := &m.memory
	step := max(m.config.Memory.Limit/int64(256*m.config.NThreads), large)
	switch {
	case !r.measured || mem.starting || r.peak >= r.probePeak+step:
		r.probePeak = r.peak
		r.grewAt = mem.now
	case mem.now-r.grewAt >= probeTime:
		r.estimate.known = true
		r.estimate.long = true
		r.finishProbe()
	}
}

// raiseEstimate accounts for growth of the process during r, and returns r's part of it.
// Concurrent runs share whatever their estimates do not explain.
func (m *Machine) raiseEstimate(r *run, growth int64) int64 {
	e := r.estimate
	need := growth
	if r.concurrency > 1 {
		expected := min(e.needFor(r.inputs), r.need)
		switch excess := growth - expected - r.othersNeed; {
		case excess > 0:
			need = expected + excess/r.concurrency
		case e.finished > 1 && r.inputs <= e.inputs:
			return 0
		default:
			// The estimates are guesses or lower bounds, so split the growth in proportion to them.
			need = int64(float64(growth) * float64(r.need) / float64(max(r.need+r.othersNeed, 1)))
		}
	}

	if need > e.need && need >= large {
		e.need = need
		e.inputs = max(e.inputs, r.inputs)
	}
	return need
}

func (n *needs) reserve(r *run, need int64) {
	n.reserved += need - r.need
	r.need = need
}

// learn updates the estimate for a task that has finished. It is called before the result
// is stored.
func (m *Machine) learn(t *Task, done *Done) {
	mem := &m.memory
	result := done.Nbytes
	mem.dirty = true
	mem.finished++
	if t.run == 0 || mem.runs[t.run-1].passed == notPassed {
		mem.stall = stall{}
	}

	if done.Memory != nil {
		pending := result
		if done.DiskBytes > 0 {
			pending = 0
		}
		m.measure(done.Memory, pending)
	}

	if t.run == 0 || done.Reschedule || len(done.Lost) > 0 {
		return
	}

	r := &mem.runs[t.run-1]
	e := r.estimate
	e.finished++
	e.known = true
	e.result = result

	if r.spilled >= large {
		e.inPlace = mem.readBack-r.readBack < r.spilled/2
	}

	if done.Memory == nil { // too short to allocate much besides its result
		e.lower(result, r.inputs, 2)
		if result >= large {
			e.need = max(e.need, result)
		}
	} else {
		m.learnFromPeak(r, done)
	}

	e.inputs = max(e.inputs, r.inputs)
}

// learnFromPeak compares a run's peak with the process before and after it. Either alone
// can hide the need: the inputs of the previous task are often freed just after the start,
// and allocators keep memory after the end.
func (m *Machine) learnFromPeak(r *run, done *Done) {
	mem := &m.memory
	e := r.estimate
	e.long = true

	if r.passed != notPassed && e.finished == 1 {
		m.passing.mostPassing = m.config.Memory.Limit // it may have left anything behind
	}

	rise := r.peak - r.start
	fall := r.peak - done.Memory.Process + done.Nbytes
	reused := r.garbage + mem.freed - r.freed // the result may also be a view, which takes no memory

	least := done.Nbytes
	if rise >= large { // otherwise the peak is just the level at the start
		least = max(least, fall-(mem.written-r.written))
	}
	arrived := mem.arrived - r.arrived
	growth := max(rise-arrived, min(least, rise+reused))
	m.raiseEstimate(r, growth)

	// Overlapping runs reuse each other's memory, which hides their need. If that made them look
	// insignificant, they could pass a blocked task forever.
	if done.Failure == nil && r.passed == notPassed {
		most := min(max(rise, fall)+r.garbage, rise+reused)

		// The first runs also pay for imports, so the estimate falls faster then.
		decay := min(e.finished, slowestDecay)
		e.lower(most, r.inputs, decay)
	}
}
