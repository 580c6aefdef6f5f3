package history

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// journal tracks how the history differs from its copy in the scheduler's journal. The
// task stream and the timeline are not saved.
type journal struct {
	start         time.Time
	startSaved    bool
	records       []record.Record // deletions since the last call of TakeRecords
	changes, runs uint64          // counters at that call
	minutes       uint64          // number of the latest saved minute
	totalsChanged bool            // avoids scanning the totals per worker, which can be many
}

// entry is embedded in everything that has an entry in the journal.
type entry struct {
	saved   bool // the journal has some version of it
	current bool // the journal has the latest version
}

var restored = entry{saved: true, current: true}

// isDirty reports whether the entry has changed, and assumes that the caller saves it.
func (e *entry) isDirty() bool {
	changed := !e.current
	*e = restored
	return changed
}

func (j *journal) add(r record.Record) { j.records = append(j.records, r) }

func numberKey(n uint64) string { return strconv.FormatUint(n, 10) }

func pairKey(a, b string) string { return strconv.Itoa(len(a)) + ":" + a + b }

// Start returns when the history began, or the zero time if it is not journaled.
func (h *History) Start() time.Time { return h.journal.start }

// TakeRecords returns the records that bring the journal up to date. Closing a minute does
// not count as a change by itself, so an idle scheduler produces none.
func (h *History) TakeRecords() []record.Record {
	j := &h.journal
	if j.changes == h.Changes() {
		return nil
	}

	for _, list := range h.events.lists() {
		for e := range list.All() {
			if e.isDirty() {
				j.add(record.HistoryEvents.Put(numberKey(e.number), record.HistoryEvent{
					Number:  e.number,
					Time:    e.Time,
					Type:    string(e.Type),
					Worker:  e.Worker,
					Address: e.Address,
					By:      e.By,
					Text:    e.Text,
					Cause:   e.Cause,
				}))
			}
		}
	}

	for _, g := range h.errors.groups {
		if g.isDirty() {
			j.add(record.ErrorGroups.Put(pairKey(g.prefix, g.cause), g.record()))
		}
	}

	h.saveRuns()
	if !j.startSaved {
		j.add(record.HistoryStart.Put("", j.start))
	}

	taken := j.records
	j.records = nil
	j.changes = h.Changes()
	j.runs = h.runs.summaries.Total()
	j.totalsChanged = false
	j.startSaved = true
	return taken
}

func (h *History) saveRuns() {
	j := &h.journal
	m := &h.minutes

	for _, k := range h.prefixes.byName {
		if k.isDirty() {
			j.add(record.PrefixTotals.Put(k.name, record.Total{
				Prefix: k.name,
				Runs:   record.Runs(k.runs),
				Last:   k.last,
				Colour: k.color,
			}))
		}
	}

	if j.totalsChanged {
		for k, t := range m.totals {
			if t.isDirty() {
				j.add(record.WorkerTotals.Put(pairKey(k.prefix, k.worker), record.Total{
					Prefix: k.prefix,
					Worker: k.worker,
					Runs:   record.Runs(t.Runs),
					Last:   t.last,
				}))
			}
		}
	}

	for i := range m.closed {
		if x := &m.closed[i]; x.isDirty() {
			j.saveMinute(x)
		}
	}

	if len(m.open.cells) > 0 && (m.open.isDirty() || j.runs != h.runs.summaries.Total()) {
		j.saveMinute(&m.open)
	}
}

func (j *journal) saveMinute(m *minute) {
	if m.number == 0 {
		j.minutes++
		m.number = j.minutes
	}

	r := record.Minute{
		Number:   m.number,
		First:    m.first,
		Last:     m.last,
		Open:     m.prefixes == nil,
		Prefixes: make([]record.Total, len(m.prefixes)),
		Workers:  make([]record.Total, len(m.cells)),
	}
	for i, k := range m.prefixes {
		r.Prefixes[i] = record.Total{Prefix: k.Name, Runs: record.Runs(k.Runs)}
	}

	for i, c := range m.cells {
		r.Workers[i] = record.Total{Prefix: c.Prefix, Worker: c.Worker, Runs: record.Runs(c.Runs)}
	}
	j.add(record.Minutes.Put(numberKey(m.number), r))
}

func (g *errorGroup) record() record.ErrorGroup {
	r := record.ErrorGroup{
		Prefix:    g.prefix,
		Cause:     g.cause,
		Count:     g.count,
		Retried:   g.retried,
		First:     g.first,
		Last:      g.task.At,
		Error:     g.task.Text(),
		Traceback: g.task.TracebackText,
	}

	for _, k := range g.task.Dependents {
		r.Dependents = append(r.Dependents, k.String())
	}

	for _, a := range g.attempts {
		r.Attempts = append(r.Attempts, record.Attempt(a))
	}
	return r
}

// Restore loads the journal into an empty history, and reports whether it had a history.
func (h *History) Restore(s *record.State, now time.Time) (found bool) {
	j := &h.journal
	j.start, j.startSaved = record.HistoryStart.Get(s, "")
	if !j.startSaved {
		j.start = now
	}

	for _, e := range sortedValues(record.HistoryEvents, s, func(a, b record.HistoryEvent) int { return cmp.Compare(a.Number, b.Number) }) {
		h.changes = e.Number

		h.storeEvent(&Event{
			status.Event{
				Time:    e.Time,
				Type:    status.EventType(e.Type),
				Worker:  e.Worker,
				Address: e.Address,
				By:      e.By,
				Text:    e.Text,
				Cause:   e.Cause,
			},
			e.Number,
			restored,
		})
	}

	for _, g := range sortedValues(record.ErrorGroups, s, func(a, b record.ErrorGroup) int { return a.Last.Compare(b.Last) }) {
		h.restoreErrorGroup(&g)
	}

	h.restoreRuns(s)
	j.changes = h.Changes()
	return j.startSaved
}

func sortedValues[T any](t record.Table[T], s *record.State, compare func(a, b T) int) (values []T) {
	for _, e := range t.All(s) {
		values = append(values, e.Value)
	}
	slices.SortStableFunc(values, compare)
	return values
}

func (h *History) restoreErrorGroup(r *record.ErrorGroup) {
	attempts := r.Attempts[max(len(r.Attempts)-h.errors.kept, 0):]
	if len(attempts) == 0 { // the error history has been disabled since
		h.journal.add(record.ErrorGroups.Delete(pairKey(r.Prefix, r.Cause)))
		return
	}

	g := &errorGroup{
		prefix:  r.Prefix,
		cause:   r.Cause,
		count:   r.Count,
		retried: r.Retried,
		first:   r.First,
		entry:   restored,
		task:    &failure.Task{At: r.Last, ExceptionText: r.Error, TracebackText: r.Traceback},
	}
	for _, name := range r.Dependents {
		g.task.Dependents = append(g.task.Dependents, wire.StrKey(name))
	}

	for _, a := range attempts {
		g.attempts = append(g.attempts, status.Attempt(a))
	}
	h.errors.groups = append(h.errors.groups, g)
}

func (h *History) restoreRuns(s *record.State) {
	m := &h.minutes
	for _, e := range record.PrefixTotals.All(s) {
		t := &e.Value
		k := &prefix{
			name:  t.Prefix,
			color: max(t.Colour, 0) % Colors,
			runs:  status.Runs(t.Runs),
			last:  t.Last,
			entry: restored,
		}
		h.prefixes.byName[k.name] = k
		h.prefixes.users[k.color]++
		h.prefixes.ran[k.color] = max(h.prefixes.ran[k.color], k.last)
		h.prefixes.aged = max(h.prefixes.aged, k.last)
	}

	for _, e := range record.WorkerTotals.All(s) {
		m.totals[cellKey{e.Value.Prefix, e.Value.Worker}] = &total{status.Runs(e.Value.Runs), e.Value.Last, restored}
	}

	for _, r := range sortedValues(record.Minutes, s, func(a, b record.Minute) int { return cmp.Compare(a.Number, b.Number) }) {
		x := minute{first: r.First, last: r.Last, number: r.Number, entry: restored}
		h.journal.minutes = r.Number
		for _, t := range r.Prefixes {
			x.prefixes = append(x.prefixes, status.NamedRuns{Name: t.Prefix, Runs: status.Runs(t.Runs)})
		}

		for _, t := range r.Workers {
			x.cells = append(x.cells, &cell{Prefix: t.Prefix, Worker: t.Worker, Runs: status.Runs(t.Runs)})
		}

		if !r.Open {
			m.closed = append(m.closed, x)
			continue
		}

		for _, c := range x.cells {
			c.prefix = h.getOrAddPrefix(c.Prefix, r.Last)
		}

		x.cpu = m.open.cpu
		m.open = x
		h.Cut()
	}
}

// LastFailure returns the time of the latest failure, or the zero time if there is none.
func (h *History) LastFailure() time.Time {
	if n := len(h.errors.groups); n > 0 {
		return h.errors.groups[n-1].task.At
	}
	return time.Time{}
}
