package state

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// The methods in this file do not change the machine. Their results belong to the caller,
// except for opaque values, which are shared and must not be changed.

// Counts is the number of tasks in each state.
type Counts [stateCount]int

// Total returns the number of tasks, without forgotten ones.
func (c *Counts) Total() (n int) {
	for _, x := range c[:Forgotten] {
		n += x
	}
	return n
}

// Counts returns the number of tasks in each state.
func (m *Machine) Counts() Counts { return m.tasks.counts }

// CountNeeded returns the number of tasks whose results are needed by waiting, queued or
// running tasks.
func (m *Machine) CountNeeded() int { return m.tasks.needed }

// State returns a task's state, or false if the key is unknown.
func (m *Machine) State(k wire.Key) (State, bool) {
	t := m.tasks.Get(k)
	if t == nil {
		return Forgotten, false
	}
	return t.state, true
}

// TaskSummary has what is asked most about a task, and costs less than a TaskInfo.
type TaskSummary struct {
	Key          wire.Key
	State        State
	Dependencies []wire.Key
	WhoHas       []string // addresses of workers
	ProcessingOn string   // address of the worker that has the task; "" if none
	Nbytes       int64    // size of the result; -1 while unknown
}

// TaskSummary describes a task in short. It returns false if the key is unknown.
func (m *Machine) TaskSummary(k wire.Key) (TaskSummary, bool) {
	t := m.tasks.Get(k)
	if t == nil {
		return TaskSummary{}, false
	}
	s := TaskSummary{Key: k, State: t.state, Dependencies: make([]wire.Key, len(t.dependencies)), WhoHas: t.allAddresses(), Nbytes: t.nbytes}
	for i, d := range t.dependencies {
		s.Dependencies[i] = d.task.key
	}
	if t.processingOn != nil {
		s.ProcessingOn = t.processingOn.address
	}
	return s, true
}

// WhoHas returns the workers that hold each key; nil asks for all keys in memory. Keys that
// are unknown or not in memory have no addresses.
func (m *Machine) WhoHas(keys []wire.Key) wire.KeyAddresses {
	if keys == nil {
		keys = make([]wire.Key, 0, m.tasks.counts[Memory])
		for t := range m.tasks.All() {
			if t.state == Memory {
				keys = append(keys, t.key)
			}
		}
		slices.Sort(keys)
	}
	r := make(wire.KeyAddresses, len(keys))
	for i, k := range keys {
		r[i].Key = k
		if t := m.tasks.Get(k); t != nil {
			r[i].Addresses = t.allAddresses()
		}
	}
	return r
}

// HasWhat returns the keys that a worker holds.
func (m *Machine) HasWhat(address string) []wire.Key {
	if w := m.workers.byAddress[address]; w != nil {
		return keysOf(w.hasWhat)
	}
	return nil
}

// Processing returns the tasks that are assigned to a worker.
func (m *Machine) Processing(address string) []wire.Key {
	if w := m.workers.byAddress[address]; w != nil {
		return keysOf(w.processing)
	}
	return nil
}

// NBytes returns the sizes of results in memory; nil asks for all.
func (m *Machine) NBytes(keys []wire.Key) wire.KeySizes {
	var r wire.KeySizes
	if keys == nil {
		for t := range m.tasks.All() {
			if t.state == Memory {
				r = append(r, wire.KeySize{Key: t.key, Nbytes: m.sizeOf(t)})
			}
		}
		slices.SortFunc(r, func(a, b wire.KeySize) int { return cmp.Compare(a.Key, b.Key) })
		return r
	}
	for _, k := range keys {
		if t := m.tasks.Get(k); t != nil && t.state == Memory {
			r = append(r, wire.KeySize{Key: k, Nbytes: m.sizeOf(t)})
		}
	}
	return r
}

// Keys returns all known keys in order.
func (m *Machine) Keys() []wire.Key {
	r := m.UnsortedKeys()
	slices.Sort(r)
	return r
}

// UnsortedKeys returns all known keys in random order, which is faster than Keys.
func (m *Machine) UnsortedKeys() []wire.Key {
	r := make([]wire.Key, 0, m.tasks.Len())
	for t := range m.tasks.All() {
		r = append(r, t.key)
	}
	return r
}

// TotalOccupancy returns the expected seconds of work of all workers.
func (m *Machine) TotalOccupancy() float64 { return m.workers.occupancy() }

// Bandwidth returns the mean bandwidth between workers, in bytes per second.
func (m *Machine) Bandwidth() float64 { return m.workers.bandwidth }

// Transitions returns the number of transitions since the start.
func (m *Machine) Transitions() uint64 { return m.records.transitions.Total() }

// Idle returns the running workers with little to do: fewer tasks than threads, or less
// than half of the average work per thread.
func (m *Machine) Idle() []string { return m.workersWhere((*worker).isIdle) }

// Saturated returns the running workers with much more work than the average.
func (m *Machine) Saturated() []string { return m.workersWhere((*worker).isSaturated) }

func (m *Machine) workersWhere(condition func(w *worker, average float64) bool) (r []string) {
	if m.workers.threads == 0 {
		return nil
	}
	average := m.TotalOccupancy() / float64(m.workers.threads)
	for _, w := range m.workers.list {
		if w.running() && condition(w, average) {
			r = append(r, w.address)
		}
	}
	return r
}

func (w *worker) isIdle(average float64) bool {
	return hasLittleWork(w, w.occupancy, w.usedSlots(), average)
}

// hasLittleWork reports whether a worker with this occupancy and n used slots is idle.
func hasLittleWork(w *worker, occupancy float64, n int, average float64) bool {
	return n < w.nthreads || occupancy < float64(w.nthreads)*average/2
}

func (w *worker) isSaturated(average float64) bool {
	p, n := float64(w.usedSlots()), float64(w.nthreads)
	if p <= n {
		return false
	}
	pending := w.occupancy * (p - n) / (p * n)
	return pending > 0.4 && pending > 1.9*average
}

func keysOf(ts []*task) []wire.Key {
	r := make([]wire.Key, len(ts))
	for i, t := range ts {
		r[i] = t.key
	}
	return r
}

// ProcessingFor returns the tasks that are being processed for keys, including their
// dependencies, by worker address. It also returns the keys that are unknown.
func (m *Machine) ProcessingFor(keys []wire.Key) (on map[string][]wire.Key, unknown []wire.Key) {
	on = map[string][]wire.Key{}
	seen := map[*task]bool{}
	var stack []*task
	for _, k := range keys {
		if t := m.tasks.Get(k); t != nil {
			stack = append(stack, t)
		} else {
			unknown = append(unknown, k)
		}
	}
	for len(stack) > 0 {
		t := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if seen[t] {
			continue
		}
		seen[t] = true
		switch t.state {
		case Waiting:
			for i := range t.dependencies {
				stack = append(stack, t.dependencies[i].task)
			}
		case Processing:
			on[t.processingOn.address] = append(on[t.processingOn.address], t.key)
		}
	}
	for _, ks := range on {
		slices.Sort(ks)
	}
	return on, unknown
}

// CurrentRun is the assignment of a task to a worker.
type CurrentRun struct {
	Worker  string // address; "" if the task is not assigned
	ID      int64
	Seceded bool
}

// CurrentRun returns the current assignment of a task.
func (m *Machine) CurrentRun(k wire.Key) (r CurrentRun) {
	if t := m.tasks.Get(k); t != nil && t.processingOn != nil {
		r = CurrentRun{t.processingOn.address, t.runID, t.is(flagSeceded)}
	}
	return r
}

// Erred returns up to limit tasks that failed themselves, in no particular order; 0 means
// all. Tasks whose dependencies failed are not included.
func (m *Machine) Erred(limit int) []wire.Key {
	var keys []wire.Key
	if m.tasks.counts[Erred] == 0 {
		return nil
	}
	for t := range m.tasks.All() {
		if c := t.cause(); t.state == Erred && c != nil && c.Key == t.key {
			if keys = append(keys, t.key); len(keys) == limit {
				break
			}
		}
	}
	return keys
}

// RunSpec returns what a task runs, or false if the key is unknown or is pure data.
func (m *Machine) RunSpec(k wire.Key) (wire.Opaque, bool) {
	t := m.tasks.Get(k)
	if t == nil || !t.hasRunSpec() {
		return wire.Opaque{}, false
	}
	return t.runSpec, true
}

// Blame returns the task that made one of the keys fail, or "" if none has failed.
func (m *Machine) Blame(keys []wire.Key) wire.Key {
	for _, k := range keys {
		if t := m.tasks.Get(k); t != nil && t.cause() != nil {
			return t.cause().Key
		}
	}
	return ""
}

// TaskInfo describes one task.
type TaskInfo struct {
	Key           wire.Key
	State         State
	Prefix, Group string
	Priority      [3]float64 // negative user priority, generation, order; smaller runs first
	Dependencies  []wire.Key
	Dependents    []wire.Key
	WaitingOn     []wire.Key // dependencies that are not in memory
	Waiters       []wire.Key // dependents that still need the result
	WhoWants      []string   // ids of clients
	WhoHas        []string   // addresses of workers
	ProcessingOn  string     // address of the worker that has the task; "" if none
	RunID         int64      // number of the latest assignment; 0 if never assigned
	Nbytes        int64      // size of the result; Config.DefaultDataSize while unknown
	Type          wire.Opaque
	Typename      string
	Retries       int // number left
	Suspicious    int // number of workers that died unexpectedly while they had the task
	Actor         bool
	Annotations   wire.Opaque
	PureData      bool // scattered data, which cannot be computed again
	LongRunning   bool // it has seceded from its worker's thread pool
	TaskRestrictions
	TaskFailure
}

// TaskRestrictions say which workers may run a task.
type TaskRestrictions struct {
	Runtime    string
	Program    string   // that has the function; "" means the worker's own process
	Workers    []string // addresses, names or hosts; empty means all
	AllowOther bool     // Workers is only a preference
	Resources  wire.Resources
}

// TaskFailure describes why a task is erred. It is empty for other tasks.
type TaskFailure struct {
	Blame                        wire.Key // the task that failed: this one, or a dependency
	Exception, Traceback         wire.Opaque
	ExceptionText, TracebackText string
	ErredOn                      []string // addresses of the workers where the task failed
}

// WorkerInfo describes one worker.
type WorkerInfo struct {
	AddWorker
	Since      time.Time // time of registration
	LastSeen   time.Time // when it last sent something
	Metrics    wire.Metrics
	Processing int     // number of assigned tasks
	Seceded    int     // number of those that are long-running
	HasWhat    int     // number of results that it holds
	Nbytes     int64   // size of those results
	Occupancy  float64 // expected seconds of work, over all threads
	Slots      int     // number of queued tasks that it accepts
	Used       map[string]float64
	Memory     MemoryUse
	OnDisk     int64         // the part of Nbytes that is on disk; its files may be smaller
	Executing  []KeyDuration // tasks that were running at the last heartbeat
}

// Task describes a task. It returns false if the key is unknown.
func (m *Machine) Task(k wire.Key) (TaskInfo, bool) {
	t := m.tasks.Get(k)
	if t == nil {
		return TaskInfo{Key: k, State: Forgotten}, false
	}
	i := TaskInfo{
		Key: k, State: t.state, Prefix: t.prefix.name, Group: t.group.name,
		Priority: t.priority, WhoHas: t.allAddresses(), RunID: t.runID, Nbytes: m.sizeOf(t),
		Suspicious: int(t.suspicious), PureData: !t.hasRunSpec(), LongRunning: t.is(flagSeceded), Actor: t.is(flagActor),
	}
	if l := t.restrictions; l != nil {
		i.TaskRestrictions = TaskRestrictions{l.runtime, l.program, slices.Clone(l.workers), l.loose, maps.Clone(l.resources)}
	}
	for _, d := range t.dependencies {
		i.Dependencies = append(i.Dependencies, d.task.key)
		if t.state == Waiting && d.task.state != Memory {
			i.WaitingOn = append(i.WaitingOn, d.task.key)
		}
	}
	for _, d := range t.dependents {
		i.Dependents = append(i.Dependents, d.task.key)
		if d.task.state.active() {
			i.Waiters = append(i.Waiters, d.task.key)
		}
	}
	for n := range t.whoWants.len() {
		i.WhoWants = append(i.WhoWants, t.whoWants.at(n).id)
	}
	if t.processingOn != nil {
		i.ProcessingOn = t.processingOn.address
	}
	if t.resultType != nil {
		i.Type, i.Typename = t.resultType.class, t.resultType.name
	}
	t.rare.describe(&i)
	return i, true
}

func (x *rareFields) describe(i *TaskInfo) {
	if x == nil {
		return
	}
	i.Annotations = x.annotations
	i.Retries, i.ErredOn = x.retries, slices.Clone(x.erredOn)
	if c := x.cause; c != nil {
		i.Blame, i.Exception, i.Traceback = c.Key, c.Exception, c.Traceback
		i.ExceptionText, i.TracebackText = c.Text(), c.TracebackText
	}
}

// Workers describes all workers in the order of registration.
func (m *Machine) Workers() []WorkerInfo {
	r := make([]WorkerInfo, len(m.workers.list))
	for i, w := range m.workers.list {
		r[i] = w.info()
	}
	slices.SortStableFunc(r, func(a, b WorkerInfo) int { return a.Since.Compare(b.Since) })
	return r
}

// Worker describes a worker. It returns false if the address is unknown.
func (m *Machine) Worker(address string) (WorkerInfo, bool) {
	w := m.workers.byAddress[address]
	if w == nil {
		return WorkerInfo{}, false
	}
	return w.info(), true
}

func (w *worker) info() WorkerInfo {
	i := WorkerInfo{
		AddWorker: w.registration, Since: w.registeredAt, LastSeen: w.lastSeen, Metrics: w.metrics,
		Processing: len(w.processing), Seceded: w.seceded, HasWhat: len(w.hasWhat), Nbytes: w.nbytes,
		Occupancy: w.occupancy, Slots: w.slots, Used: maps.Clone(w.usedResources),
		Memory: w.memory(), OnDisk: clampBytes(w.metrics.SpilledMem), Executing: w.executing,
	}
	i.Status, i.Held = w.status, nil
	return i
}

// TaskFilter selects tasks. Fields that are "" select all.
type TaskFilter struct {
	Prefix string
	State  string // Dask's name
	Worker string // address of one that processes the task or has its result
}

func (f *TaskFilter) matches(t *task, w *worker) bool {
	return (f.Prefix == "" || t.prefix.name == f.Prefix) && (f.State == "" || t.state.String() == f.State) &&
		(f.Worker == "" || w != nil && (t.processingOn == w || t.whoHas.find(w) != nil))
}

// FindTasks returns how many tasks a filter selects, and up to limit of them: the largest results, then the tasks that run first.
func (m *Machine) FindTasks(f TaskFilter, limit int) (keys []wire.Key, n int) {
	var found []*task
	var last *task // of those that are kept so far
	order := func(a, b *task) int {
		return cmp.Or(cmp.Compare(b.heldBytes(), a.heldBytes()), comparePriority(a, b), cmp.Compare(a.key, b.key))
	}
	w := m.workers.byAddress[f.Worker]
	for t := range m.tasks.All() {
		if !f.matches(t, w) {
			continue
		}
		if n++; last != nil && order(t, last) > 0 {
			continue
		}
		if found = append(found, t); len(found) > 2*limit {
			slices.SortFunc(found, order)
			found, last = found[:limit], found[limit]
		}
	}
	slices.SortFunc(found, order)
	return keysOf(found[:min(len(found), limit)]), n
}

func (t *task) heldBytes() int64 {
	if t.state != Memory {
		return -1
	}
	return t.nbytes
}
