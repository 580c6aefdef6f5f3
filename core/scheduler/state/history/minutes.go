package history

import (
	"cmp"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/status"
)

const (
	// maxMinutes is the maximum number of non-empty minutes kept, and maxMinutePrefixes is
	// the maximum number of per-prefix totals across them.
	maxMinutes        = 24 * 60
	maxMinutePrefixes = 50_000

	// maxCells is the maximum number of cells across all minutes; the oldest minutes lose
	// their cells first. The same limit applies to the cumulative totals.
	maxCells = 50_000

	// maxOpenCells is the number of cells at which a minute is closed early.
	maxOpenCells = 10_000
)

// Cell aggregates the runs of one task prefix on one worker.
type Cell struct {
	Prefix, Worker string
	status.Runs
}

type cellKey struct{ prefix, worker string }

type cell struct {
	Cell
	prefix *prefix
	closed bool // the cell's minute is closed
}

func (c *cell) add(r *Run, p *phases) {
	d := p.compute.seconds
	c.Count++
	c.ComputeSeconds += d
	c.LongestSeconds = max(c.LongestSeconds, d)
	c.TransferSeconds += p.transfer.seconds
	c.DiskSeconds += p.disk.seconds
	c.Bytes += r.Bytes

	if r.Failed {
		c.Failed++
	}
}

// minute holds the runs of one wall-clock minute, or part of one.
type minute struct {
	first, last float64 // completion times of the first and last runs
	cells       []*cell
	cpu         map[string]float64 // CPU time in seconds, by worker
	prefixes    []status.NamedRuns // set when the minute is closed
	number      uint64             // key in the journal
	entry
}

// isAfter reports whether the midpoint of the minute is at or after since.
func (m *minute) isAfter(since float64) bool { return (m.first+m.last)/2 >= since }

type minutes struct {
	open   minute
	index  map[cellKey]*cell // cells of the open minute
	closed []minute
	totals map[cellKey]*total // cumulative, excluding the open minute
}

type total struct {
	status.Runs
	last float64
	entry
}

func newMinutes() minutes {
	return minutes{open: minute{cpu: map[string]float64{}}, index: map[cellKey]*cell{}, totals: map[cellKey]*total{}}
}

func (h *History) cellOf(w *Worker, prefix string, now float64) *cell {
	if c := w.latest; c != nil && !c.closed && c.Prefix == prefix {
		return c
	}

	m := &h.minutes
	key := cellKey{prefix, w.Name}
	c := m.index[key]
	if c == nil {
		if len(h.prefixes.byName) >= MaxPrefixes && h.prefixes.byName[prefix] == nil {
			h.evictPrefixes()
		} else if len(m.open.cells) >= maxOpenCells {
			h.Cut()
		}

		if len(m.open.cells) == 0 {
			m.open.first = now
		}

		c = &cell{Cell: Cell{Prefix: prefix, Worker: w.Name}, prefix: h.getOrAddPrefix(prefix, now)}
		m.index[key] = c
		m.open.cells = append(m.open.cells, c)
	}

	w.latest = c
	return c
}

// AddCPU records CPU time that a worker used while it had tasks.
func (h *History) AddCPU(w *Worker, seconds float64) {
	cpu := h.minutes.open.cpu
	if _, known := cpu[w.Name]; seconds > 0 && seconds < maxSeconds && (known || len(cpu) < maxOpenCells) {
		cpu[w.Name] += seconds
	}
}

// Cut closes the current minute early, so that a report starting mid-minute excludes
// earlier runs.
func (h *History) Cut() {
	m := &h.minutes
	if len(m.open.cells) > 0 {
		sums := map[string]status.Runs{}
		for _, c := range m.open.cells {
			c.closed = true
			c.prefix.current = false
			c.prefix.runs.Add(&c.Runs)
			addTo(sums, c.Prefix, &c.Runs)
			m.addTotal(cellKey{c.Prefix, c.Worker}, &c.Runs, m.open.last)
		}

		h.prefixes.age(m.open.last)
		m.open.prefixes = longestFirst(sums)
		m.open.current = false
		h.journal.totalsChanged = true
		m.closed = append(m.closed, m.open)
		m.open = minute{cpu: map[string]float64{}}
		clear(m.index)
	}

	m.trimMinutes(&h.journal)
	m.trimTotals(&h.journal)
}

func (m *minutes) addTotal(key cellKey, r *status.Runs, last float64) {
	t := m.totals[key]
	if t == nil {
		t = &total{}
		m.totals[key] = t
	}

	t.Add(r)
	t.last = max(t.last, last)
	t.current = false
}

func (m *minutes) trimMinutes(j *journal) {
	cells, prefixes := 0, 0
	for i := range slices.Backward(m.closed) {
		x := &m.closed[i]
		cells += len(x.cells) + len(x.cpu)
		if cells > maxCells {
			x.current = x.current && x.cells == nil
			x.cells = nil
			x.cpu = nil
		}

		prefixes += len(x.prefixes)
		if prefixes > maxMinutePrefixes || len(m.closed)-i > maxMinutes {
			for _, old := range m.closed[:i+1] {
				if old.saved {
					j.add(record.Minutes.Delete(numberKey(old.number)))
				}
			}
			m.closed = slices.Delete(m.closed, 0, i+1)
			return
		}
	}
}

// mergePrefixes moves the runs of the prefixes in gone to Others. The open minute must be empty.
func (m *minutes) mergePrefixes(gone map[string]bool, j *journal) {
	for k, t := range m.totals {
		if gone[k.prefix] {
			m.removeTotal(k, j)
			m.addTotal(cellKey{Others, k.worker}, &t.Runs, t.last)
		}
	}

	for i := range m.closed {
		x := &m.closed[i]
		if !slices.ContainsFunc(x.prefixes, func(k status.NamedRuns) bool { return gone[k.Name] }) {
			continue
		}

		sums := map[string]status.Runs{}
		for _, k := range x.prefixes {
			if gone[k.Name] {
				k.Name = Others
			}
			addTo(sums, k.Name, &k.Runs)
		}

		// Cells are not merged, because workers can only be compared on the same prefix.
		x.cells = slices.Clone(slices.DeleteFunc(x.cells, func(c *cell) bool { return gone[c.Prefix] }))
		x.prefixes = longestFirst(sums)
		x.current = false
	}
}

func (m *minutes) removeTotal(k cellKey, j *journal) {
	j.totalsChanged = true
	if m.totals[k].saved {
		j.add(record.WorkerTotals.Delete(pairKey(k.prefix, k.worker)))
	}
	delete(m.totals, k)
}

// trimTotals merges the older half of the totals into the Others worker if there are too many.
func (m *minutes) trimTotals(j *journal) {
	if len(m.totals) <= maxCells {
		return
	}

	type aged struct {
		cellKey
		last float64
	}

	keys := make([]aged, 0, len(m.totals))
	for k, t := range m.totals {
		keys = append(keys, aged{k, t.last})
	}

	slices.SortFunc(keys, func(a, b aged) int {
		if a.last != b.last {
			return cmp.Compare(a.last, b.last)
		}
		return cmp.Or(cmp.Compare(a.worker, b.worker), cmp.Compare(a.prefix, b.prefix))
	})
	for _, k := range keys[:len(keys)/2] {
		t := m.totals[k.cellKey]
		m.removeTotal(k.cellKey, j)
		m.addTotal(cellKey{k.prefix, Others}, &t.Runs, t.last)
	}
}

// since returns the minutes after t, including the open one.
func (m *minutes) since(t time.Time) (after []*minute) {
	for i := range slices.Backward(m.closed) {
		if !m.closed[i].isAfter(seconds(t)) {
			break
		}
		after = append(after, &m.closed[i])
	}

	slices.Reverse(after)
	if len(m.open.cells) > 0 && m.open.isAfter(seconds(t)) {
		after = append(after, &m.open)
	}
	return after
}

// WorkerTime is a part of the time that a worker spent on tasks, in seconds.
type WorkerTime struct {
	Worker       string
	Compute, CPU float64
}

// WorkerTimes returns the workers' times since approximately the given time. A worker can have
// many entries, which the caller adds up, so that copying them is all that the scheduler waits for.
func (h *History) WorkerTimes(since time.Time) (times []WorkerTime) {
	for _, m := range h.minutes.since(since) {
		times = slices.Grow(times, len(m.cpu)+len(m.cells))
		for worker, s := range m.cpu {
			times = append(times, WorkerTime{Worker: worker, CPU: s})
		}
		for _, c := range m.cells {
			times = append(times, WorkerTime{Worker: c.Worker, Compute: c.ComputeSeconds})
		}
	}
	return times
}

// Minutes returns the runs per wall-clock minute since approximately the given time.
func (h *History) Minutes(since time.Time) []status.Minute {
	all := []status.Minute{}
	var sums map[string]status.Runs
	for _, m := range h.minutes.since(since) {
		if start := timeOf(m.first).Truncate(time.Minute); len(all) == 0 || !all[len(all)-1].Start.Equal(start) {
			all = append(all, status.Minute{Start: start})
			sums = map[string]status.Runs{}
		}
		m.addPrefixesTo(sums)
		all[len(all)-1].Kinds = longestFirst(sums)
	}
	return all
}

func (m *minute) addPrefixesTo(sums map[string]status.Runs) {
	for i := range m.prefixes {
		addTo(sums, m.prefixes[i].Name, &m.prefixes[i].Runs)
	}

	if m.prefixes == nil {
		for _, c := range m.cells {
			addTo(sums, c.Prefix, &c.Runs)
		}
	}
}

// PrefixRuns is a copy of the runs of a period.
type PrefixRuns struct {
	sums  map[string]status.Runs
	cells []Cell // a prefix and worker can have several
}

// PrefixRuns copies the runs since approximately the given time. The zero time selects the entire history.
func (h *History) PrefixRuns(since time.Time) PrefixRuns {
	r := PrefixRuns{sums: map[string]status.Runs{}}
	addCells := func(m *minute) {
		r.cells = slices.Grow(r.cells, len(m.cells))
		for _, c := range m.cells {
			r.cells = append(r.cells, c.Cell)
		}
	}

	if !since.IsZero() {
		for _, m := range h.minutes.since(since) {
			m.addPrefixesTo(r.sums)
			addCells(m)
		}
		return r
	}

	r.sums = h.Totals()
	r.cells = make([]Cell, 0, len(h.minutes.totals)+len(h.minutes.open.cells))
	for key, t := range h.minutes.totals {
		r.cells = append(r.cells, Cell{Prefix: key.prefix, Worker: key.worker, Runs: t.Runs})
	}
	addCells(&h.minutes.open)
	return r
}

// ByPrefix returns the runs per task prefix, with a breakdown by worker. It is slow for a
// large cluster, but does not access the history.
func (r PrefixRuns) ByPrefix() []status.KindHistory {
	workers := map[string]map[string]status.Runs{}
	for i := range r.cells {
		c := &r.cells[i]
		if workers[c.Prefix] == nil {
			workers[c.Prefix] = map[string]status.Runs{}
		}
		addTo(workers[c.Prefix], c.Worker, &c.Runs)
	}

	all := []status.KindHistory{}
	for _, k := range longestFirst(r.sums) {
		if k.Runs.Count > 0 {
			all = append(all, status.KindHistory{Name: k.Name, Runs: k.Runs, Workers: longestFirst(workers[k.Name])})
		}
	}
	return all
}
