package state

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// The methods in this file are read-only. The caller owns the returned values, except for
// opaque values, which are shared and must not be modified.

// Counts is the number of tasks in each state.
type Counts [stateCount]int

// Total returns the number of tasks, excluding forgotten ones.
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

// TaskSummary holds the most commonly used fields of a task. It is cheaper to compute
// than a TaskInfo.
type TaskSummary struct {
	Key          wire.Key
	State        State
	Dependencies []wire.Key
	WhoHas       []string // worker addresses
	ProcessingOn string   // address of the assigned worker, if any
	Nbytes       int64    // result size; -1 if unknown
}

// TaskSummary returns a summary of a task, or false if the key is unknown.
func (m *Machine) TaskSummary(k wire.Key) (TaskSummary, bool) {
	t := m.tasks.Get(k)
	if t == nil {
		return TaskSummary{}, false
	}

	s := TaskSummary{
		Key:          k,
		State:        t.state,
		Dependencies: make([]wire.Key, len(t.dependencies)),
		WhoHas:       t.allAddresses(),
		Nbytes:       t.nbytes,
	}
	for i, d := range t.dependencies {
		s.Dependencies[i] = d.task.key
	}

	if t.processingOn != nil {
		s.ProcessingOn = t.processingOn.address
	}
	return s, true
}

// WhoHas returns the workers that hold each key. If keys is nil, it returns all keys in
// memory. Keys that are unknown or not in memory have no addresses.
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

// NBytes returns the result sizes of the given keys that are in memory. If keys is nil,
// it returns all of them.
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

// Keys returns all known keys in sorted order.
func (m *Machine) Keys() []wire.Key {
	r := m.UnsortedKeys()
	slices.Sort(r)
	return r
}

// UnsortedKeys returns all known keys in unspecified order. It is faster than Keys.
func (m *Machine) UnsortedKeys() []wire.Key {
	r := make([]wire.Key, 0, m.tasks.Len())
	for t := range m.tasks.All() {
		r = append(r, t.key)
	}
	return r
}

// TotalOccupancy returns the total occupancy of all workers, in seconds.
func (m *Machine) TotalOccupancy() float64 { return m.workers.occupancy() }

// Bandwidth returns the mean bandwidth between workers, in bytes per second.
func (m *Machine) Bandwidth() float64 { return m.workers.bandwidth }

// Transitions returns the total number of transitions since startup.
func (m *Machine) Transitions() uint64 { return m.records.transitions.Total() }

// Idle returns the running workers that have fewer tasks than threads, or less than half
// the average occupancy per thread.
func (m *Machine) Idle() []string { return m.workersWhere((*worker).isIdle) }

// Saturated returns the running workers whose occupancy is well above average.
func (m *Machine) Saturated() []string { return m.workersWhere((*worker).isSaturated) }

func (m *Machine) workersWhere(condition func(w *worker, average float64) bool) (addresses []string) {
	if m.workers.threads == 0 {
		return nil
	}

	average := m.TotalOccupancy() / float64(m.workers.threads)
	for _, w := range m.workers.list {
		if w.acceptsTasks() && condition(w, average) {
			addresses = append(addresses, w.address)
		}
	}
	return addresses
}

func (w *worker) isIdle(average float64) bool {
	return isUnderloaded(w, w.occupancy, w.usedSlots(), average)
}

// isUnderloaded reports whether w would be idle with the given occupancy and n used slots.
func isUnderloaded(w *worker, occupancy float64, n int, average float64) bool {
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

// ProcessingFor returns the processing tasks among keys and their transitive
// dependencies, grouped by worker address. It also returns any unknown keys.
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
	Worker  string // worker address; empty if the task is not assigned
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

// Erred returns up to limit erred tasks in unspecified order, or all of them if limit is
// 0. Tasks that erred only because a dependency failed are excluded.
func (m *Machine) Erred(limit int) []wire.Key {
	var keys []wire.Key
	if m.tasks.counts[Erred] == 0 {
		return nil
	}

	for t := range m.tasks.All() {
		if c := t.cause(); t.state == Erred && c != nil && c.Key == t.key {
			keys = append(keys, t.key)
			if len(keys) == limit {
				break
			}
		}
	}
	return keys
}

// RunSpec returns a task's run spec, or false if the key is unknown or refers to pure data.
func (m *Machine) RunSpec(k wire.Key) (wire.Opaque, bool) {
	t := m.tasks.Get(k)
	if t == nil || !t.hasRunSpec() {
		return wire.Opaque{}, false
	}
	return t.runSpec, true
}

// Blame returns the task responsible for the failure of one of the keys, or "" if none of
// them failed.
func (m *Machine) Blame(keys []wire.Key) wire.Key {
	for _, k := range keys {
		if t := m.tasks.Get(k); t != nil && t.cause() != nil {
			return t.cause().Key
		}
	}
	return ""
}

// TaskInfo describes a task.
type TaskInfo struct {
	Key           wire.Key
	State         State
	Prefix, Group string
	Priority      [3]float64 // negated user priority, graph priority, graph order; lower runs first
	Dependencies  []wire.Key
	Dependents    []wire.Key
	WaitingOn     []wire.Key // dependencies that are not in memory
	Waiters       []wire.Key // dependents that still need the result
	WhoWants      []string   // client IDs
	WhoHas        []string   // worker addresses
	ProcessingOn  string     // address of the assigned worker, if any
	RunID         int64      // ID of the latest assignment; 0 if never assigned
	Nbytes        int64      // result size; Config.DefaultDataSize if unknown
	Type          wire.Opaque
	Typename      string
	Retries       int // remaining retries
	Suspicious    int // number of workers that died unexpectedly while processing the task
	Actor         bool
	Annotations   wire.Opaque
	PureData      bool // scattered data, which cannot be recomputed
	LongRunning   bool // seceded from the worker's thread pool
	TaskRestrictions
	TaskFailure
}

// TaskRestrictions describes which workers can run a task.
type TaskRestrictions struct {
	Runtime    string
	Program    string   // program or environment that defines the function; empty for the worker's own process
	Workers    []string // addresses, names or hosts; empty allows any worker
	AllowOther bool     // Workers is only a preference
	Resources  wire.Resources
}

// TaskFailure describes why a task erred. It is the zero value for tasks in other states.
type TaskFailure struct {
	Blame                        wire.Key // the task that originally failed: this task or a dependency
	Exception, Traceback         wire.Opaque
	ExceptionText, TracebackText string
	ErredOn                      []string // addresses of the workers on which the task failed
}

// WorkerInfo describes a worker.
type WorkerInfo struct {
	AddWorker
	Since      time.Time // registration time
	Metrics    wire.Metrics
	Processing int     // number of assigned tasks
	Seceded    int     // number of assigned tasks that are long-running
	HasWhat    int     // number of results held
	Nbytes     int64   // total size of the results held
	Occupancy  float64 // expected seconds of work, summed over all threads
	Slots      int     // number of queued tasks the worker accepts
	Used       map[string]float64
	Memory     MemoryUse
	OnDisk     int64         // portion of Nbytes that is spilled; the files may be smaller
	Executing  []KeyDuration // tasks that were running at the last heartbeat

	// SwitchingTo is the binding for which the worker is draining or being replaced; empty if there is none.
	SwitchingTo string
}

// Task returns the details of a task, or false if the key is unknown.
func (m *Machine) Task(k wire.Key) (TaskInfo, bool) {
	t := m.tasks.Get(k)
	if t == nil {
		return TaskInfo{Key: k, State: Forgotten}, false
	}

	i := TaskInfo{
		Key:         k,
		State:       t.state,
		Prefix:      t.prefix.name,
		Group:       t.group.name,
		Priority:    t.priority,
		WhoHas:      t.allAddresses(),
		RunID:       t.runID,
		Nbytes:      m.sizeOf(t),
		Suspicious:  int(t.suspicious),
		PureData:    !t.hasRunSpec(),
		LongRunning: t.is(flagSeceded),
		Actor:       t.is(flagActor),
	}

	if rs := t.restrictions; rs != nil {
		program := strings.TrimPrefix(rs.storedProgram(), batchProgram+rs.group)
		i.TaskRestrictions = TaskRestrictions{rs.runtime, program, slices.Clone(rs.workers), rs.loose, userResources(rs.resources)}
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
		i.Type = t.resultType.class
		i.Typename = t.resultType.name
	}

	t.rare.describe(&i)
	return i, true
}

func (r *rareFields) describe(i *TaskInfo) {
	if r == nil {
		return
	}

	i.Annotations = r.annotations
	i.Retries = r.retries
	i.ErredOn = slices.Clone(r.erredOn)

	if c := r.cause; c != nil {
		i.Blame = c.Key
		i.Exception = c.Exception
		i.Traceback = c.Traceback
		i.ExceptionText = c.Text()
		i.TracebackText = c.TracebackText
	}
}

// Workers returns all workers in registration order.
func (m *Machine) Workers() []WorkerInfo {
	r := make([]WorkerInfo, len(m.workers.list))
	for i, w := range m.workers.list {
		r[i] = w.info()
	}
	slices.SortStableFunc(r, func(a, b WorkerInfo) int { return a.Since.Compare(b.Since) })
	return r
}

// WorkerSummary holds the fields of a [WorkerInfo] that the status needs. It is much cheaper to compute.
type WorkerSummary struct {
	Address, Name       string
	NThreads            int
	Processing, HasWhat int
	Occupancy           float64
	Memory              MemoryUse
	MemoryLimit, OnDisk int64
}

// WorkerSummaries returns a summary of each worker, in unspecified order.
func (m *Machine) WorkerSummaries() []WorkerSummary {
	r := make([]WorkerSummary, len(m.workers.list))
	for i, w := range m.workers.list {
		r[i] = WorkerSummary{
			Address:     w.address,
			Name:        w.registration.Name,
			NThreads:    w.registration.NThreads,
			Processing:  len(w.processing),
			HasWhat:     len(w.hasWhat),
			Occupancy:   w.occupancy,
			Memory:      w.memory(),
			MemoryLimit: w.registration.MemoryLimit,
			OnDisk:      clampBytes(w.metrics.SpilledMem),
		}
	}
	return r
}

// Worker returns the details of a worker, or false if the address is unknown.
func (m *Machine) Worker(address string) (WorkerInfo, bool) {
	w := m.workers.byAddress[address]
	if w == nil {
		return WorkerInfo{}, false
	}
	return w.info(), true
}

func (w *worker) info() WorkerInfo {
	i := WorkerInfo{
		AddWorker:  w.registration,
		Since:      w.registeredAt,
		Metrics:    w.metrics,
		Processing: len(w.processing),
		Seceded:    w.seceded,
		HasWhat:    len(w.hasWhat),
		Nbytes:     w.nbytes,
		Occupancy:  w.occupancy,
		Slots:      w.openSlots(),
		Used:       userResources(w.usedResources),
		Memory:     w.memory(),
		OnDisk:     clampBytes(w.metrics.SpilledMem),
		Executing:  w.executing,
	}

	i.Status = w.status
	i.Held = nil
	i.SwitchingTo = w.switchingTo()
	return i
}

// TaskFilter selects tasks. Empty fields match every task.
type TaskFilter struct {
	Prefix string
	State  string // Dask state name
	Worker string // address of a worker that is processing the task or holds its result
}

func (f *TaskFilter) matches(t *task, w *worker) bool {
	return (f.Prefix == "" || t.prefix.matchesName(f.Prefix)) && (f.State == "" || t.state.String() == f.State) &&
		(f.Worker == "" || (w != nil && (t.processingOn == w || t.whoHas.find(w) != nil)))
}

// FindTasks returns up to limit tasks that match f, along with the total number of
// matches. Tasks are ordered by descending result size, then by priority.
func (m *Machine) FindTasks(f TaskFilter, limit int) (keys []wire.Key, n int) {
	var found []*task
	var last *task // cutoff: tasks that sort after it are skipped
	order := func(a, b *task) int {
		return cmp.Or(cmp.Compare(b.heldBytes(), a.heldBytes()), comparePriority(a, b), cmp.Compare(a.key, b.key))
	}

	w := m.workers.byAddress[f.Worker]
	for t := range m.tasks.All() {
		if !f.matches(t, w) {
			continue
		}

		n++
		if last != nil && order(t, last) > 0 {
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
