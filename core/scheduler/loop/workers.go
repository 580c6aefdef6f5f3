package loop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/runtimes"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// Worker is a connected worker. All fields except LastSeen are owned by the loop.
type Worker struct {
	Address      string
	Name         string
	Nanny        string // nanny address, if any
	NannyOfBoth  bool   // the nanny runs both Go and Python code
	Registration *wire.RegisterWorker
	GDask        bool // supports gdask's protocol extensions and reconnects after a disconnect
	Joined       time.Time
	LastSeen     atomic.Int64      // Unix nanoseconds
	Metrics      wire.Metrics      // from the last heartbeat
	Withdrawn    map[string]string // runtimes that the worker could not start, with the reasons
	pythonAccess

	Status       string
	Reported     string // last status reported by the worker itself since registering
	closing      bool   // reported that it is closing, so a disconnect is expected
	ExpectedExit bool   // asked to close or restart, so a disconnect is expected
	Departure    string // why it was asked to, for the history; may be empty
	busyPeer
	givenUp string // reason the scheduler removed the worker on its own, if it did
	Removed bool
	Ended   chan struct{} // closed when the connection closes, possibly after removal

	conn    *wire.Conn
	byRef   bool // in-process worker; messages are passed by reference
	out     batchedSend
	Context context.Context // cancelled when the worker is removed, aborting requests to it
	cancel  context.CancelCauseFunc
	// joined, if non-nil, is called once messages can be sent.
	joined func()
}

// Class returns the name and version of the worker's class. Both are empty if the worker
// did not report them, as is the case for Dask workers.
func (w *Worker) Class() (name, version string) {
	text := func(field string) string {
		value, _ := w.Registration.Extra.Field(field)
		return value.Text()
	}
	return text(wire.WorkerClass), text(wire.WorkerClassVersion)
}

// Runs reports whether the worker supports the given runtime, such as "go" or "python".
func (w *Worker) Runs(runtime string) bool {
	if _, withdrawn := w.Withdrawn[runtime]; withdrawn {
		return false
	}
	if r := w.Registration.Runtimes; len(r) > 0 {
		return slices.Contains(r, runtime)
	}
	return runtime == runtimes.Python
}

// SpeaksPython reports whether the worker accepts Python plugins and handles requests
// from Dask clients, such as running a function. A gdask worker may do so in addition to
// serving Go.
func (w *Worker) SpeaksPython() bool { return !w.GDask || w.Registration.Python }

// StartedPython reports whether the worker has a running Python process. Many workers
// start theirs only when it is first needed, and report Go's versions until then.
func (w *Worker) StartedPython() bool {
	return !w.GDask || w.Runs(runtimes.Python) && wire.PackageVersions(w.Registration.Versions)["distributed"] != ""
}

// SetLastSeen records that the worker is alive. It may be called from any goroutine.
func (w *Worker) SetLastSeen(t time.Time) { w.LastSeen.Store(t.UnixNano()) }

// addWorker registers a worker. If the worker is rejected, it returns the reason.
func (l *Loop) addWorker(w *Worker) (refusal string) {
	if w.Address == "" {
		return "missing worker address"
	}
	if old := l.Workers[w.Address]; old != nil {
		if refusal = old.refuseReplacement(w); refusal != "" {
			return refusal
		}
		l.RemoveWorker(old, "registered again")
	}
	l.limitPython(w)
	l.Flush()
	l.rejected = l.rejected[:0]
	l.Workers[w.Address] = w // the state machine may send to it immediately
	event := addWorkerEvent(w)
	event.GDaskNanny = l.startingNannies[w.Nanny].gdask
	l.checkLastEpoch(w, &event)
	l.adoptBatchTasks(w, event.Running)
	l.Apply(event)
	l.Flush()
	if len(l.rejected) > 0 {
		w.Removed = true
		delete(l.Workers, w.Address)
		return l.rejected[0].Reason
	}
	info, _ := l.Machine.Worker(w.Address)
	w.Withdrawn = info.Withdrawn // from before it reconnected
	l.Totals.WorkersAdded++
	l.workerAdded(w)
	return ""
}

// refuseReplacement returns the reason a new connection with the same address may not
// replace w, or "" if it may. A worker can reconnect before the scheduler notices that
// its old connection is gone, but two different workers with the same address would keep
// replacing each other.
func (w *Worker) refuseReplacement(by *Worker) string {
	same, ofDask := w.Registration.ServerID == by.Registration.ServerID, !w.GDask || !by.GDask
	switch {
	case same && (!ofDask || w.Registration.ServerID != ""):
		return ""
	case ofDask:
		return "a worker with address " + w.Address + " is already connected"
	case w.closing || w.ExpectedExit:
		return ""
	}
	return fmt.Sprintf("address %s is already in use by worker %s (pid %d); use a different port or contact address, or stop "+
		"the other worker", w.Address, w.Name, w.Registration.Pid)
}

func addWorkerEvent(w *Worker) state.AddWorker {
	m := w.Registration
	class, _ := w.Class()
	_, runsAlone := m.Extra.Field("gdask_runs_alone")
	_, runsBatches := m.Extra.Field(wire.WorkerRunsBatches)
	return state.AddWorker{
		Address: m.Address, Name: w.Name, Host: message.Host(m.Address), NThreads: m.NThreads,
		MemoryLimit: int64(m.MemoryLimit), Resources: m.Resources, Runtimes: m.Runtimes,
		Nanny: w.Nanny, Status: m.Status, LocalDirectory: m.LocalDirectory, ServerID: m.ServerID,
		Pid: m.Pid, Services: m.Services, Versions: m.Versions, Held: m.Held, Running: m.Running, StimulusID: m.StimulusID,
		Program: m.Program, Platform: m.Platform, GDask: w.GDask, Class: class, Schemas: runtimeSchemas(m), Withdrawn: withdrawnRuntimes(m),
		PythonStart: w.pythonStart,
		RunsAlone:   runsAlone, RunsBatches: runsBatches, ReservableMemory: int64(extraNumber(m, "gdask_reservable_memory", 1)),
		Lifetime: time.Duration(extraNumber(m, "gdask_lifetime", 1e9)), TimeLeft: time.Duration(extraNumber(m, "gdask_seconds_left", 1e9)),
	}
}

// extraNumber returns a registration's extra field multiplied by scale, or 0 unless it is a positive number.
func extraNumber(m *wire.RegisterWorker, name string, scale float64) float64 {
	field, _ := m.Extra.Field(name)
	var n wire.Number
	if _, err := n.UnmarshalMsg(field.Raw); err != nil || !(n > 0) {
		return 0
	}
	return min(float64(n)*scale, 1<<62)
}

func (l *Loop) workerAdded(w *Worker) {
	class, version := w.Class()
	l.Log.Info("worker joined", "address", w.Address, "name", w.Name, "threads", w.Registration.NThreads, "class", class, "version", version)
	l.recordPeerEvent("add-worker", "worker", w.Address)
	l.WorkersChanged.Notify()
	w.NannyOfBoth = l.startingNannies[w.Nanny].both
	delete(l.startingNannies, w.Nanny)
	NotifyPlugins(l, "add_worker", func(p hook.WorkerAdder) { p.AddWorker(w.Address) })
	for x := range l.statusWatchers {
		x.workerAdded(w)
	}
}

// RemoveWorker removes a worker and closes its connection. Its tasks are marked as
// suspicious, unless ExpectedExit is set or the worker reported that it is closing.
func (l *Loop) RemoveWorker(w *Worker, reason string) {
	if w.Removed {
		return
	}
	l.forgetWorker(w, reason)
	_ = w.conn.Close()
}

// forgetWorker is like RemoveWorker but leaves the connection open.
func (l *Loop) forgetWorker(w *Worker, reason string) {
	expected := w.closing || w.ExpectedExit
	w.Removed = true
	w.out.drop()
	delete(l.Workers, w.Address)
	w.cancel(errors.New("worker " + w.Address + " was removed: " + reason))
	l.Totals.WorkersRemoved++
	removal := state.RemoveWorker{Address: w.Address, Expected: expected, Cause: w.givenUp, Reason: reason}
	if expected { // how its connection closed explains nothing
		removal.Reason = cmp.Or(w.Departure, w.givenUp)
	}
	l.Apply(removal)
	l.removeTaskClients(w.Address)
	l.coordinate(coord.WorkerGone{Host: comm.PeerHost(w.conn.NetConn())})
	l.recordPeerEvent("remove-worker", "worker", w.Address, message.Entry{"reason", reason})
	l.Topics.peerLeft(w.Address, l.now)
	l.WorkersChanged.Notify()
	NotifyPlugins(l, "remove_worker", func(p hook.WorkerRemover) { p.RemoveWorker(w.Address) })
	for x := range l.statusWatchers {
		x.workerRemoved(w.Address)
	}
	if expected {
		l.Log.Info("worker left", "address", w.Address, "name", w.Name, "reason", reason)
	} else {
		l.Log.Warn("worker lost", "address", w.Address, "name", w.Name, "reason", reason)
	}
}

// workerName returns a worker's name as a string, defaulting to its address.
func workerName(m *wire.RegisterWorker) string {
	if n := message.Text(m.Name); n != "" {
		return n
	}
	return m.Address
}

// CloseWorker marks a worker's departure as intentional. If tell is set, the worker is
// asked to close. If remove is set, the scheduler forgets it immediately.
func (l *Loop) CloseWorker(w *Worker, tell, remove bool) {
	if w.Removed {
		return
	}
	if tell && w.out.stream == nil { // still registering; without the message it would just reconnect
		w.joined = func() { l.CloseWorker(w, tell, remove) }
		return
	}
	w.ExpectedExit = true
	if tell {
		l.SendToWorker(w, &wire.CloseWorker{Reason: "scheduler-retire"})
	}
	l.Flush()
	st := w.out.stream
	switch {
	case !remove:
	case !w.GDask && st != nil: // Dask workers do not exit cleanly if the scheduler closes the connection
		l.forgetWorker(w, "retired")
		l.retired[w.Address] = st
		l.background.Go(func() {
			l.closeAfterWorker(st)
			l.Post(func() {
				if l.retired[w.Address] == st {
					delete(l.retired, w.Address)
				}
			})
		})
	case tell && st != nil: // keep the connection open until the message is written
		l.forgetWorker(w, "retired")
		l.background.Go(func() { l.closeFlushed(st) })
	default:
		l.RemoveWorker(w, "retired")
	}
}

// IsRetired reports whether a Dask worker was asked to exit but is still running. Such a
// worker keeps sending heartbeats and would otherwise warn that the scheduler does not
// know it.
func (l *Loop) IsRetired(address string) bool { return l.retired[address] != nil }

// setWorkerStatus records a status reported by a worker.
func (l *Loop) setWorkerStatus(w *Worker, status, stimulus string) {
	l.statusChanged(w, status)
	l.Apply(state.WorkerStatus{Address: w.Address, Status: status, StimulusID: stimulus})
}

// statusChanged records a worker's new status everywhere except in the state machine.
func (l *Loop) statusChanged(w *Worker, status string) {
	w.Status = status
	w.closing = status == "closing" || status == "closed" || status == "closing_gracefully"
	l.recordPeerEvent("worker-status-change", "worker", w.Address, message.Entry{"status", status})
	l.WorkersChanged.Notify()
}

// FindWorkers returns the workers that match names, without duplicates. If names is nil,
// it returns all workers.
func (p *peers) FindWorkers(names []string) []*Worker {
	all := p.ListWorkers()
	if names == nil {
		return all
	}
	var found []*Worker
	for _, n := range names {
		address := n
		if strings.Contains(n, ":") { // only addresses need normalizing
			address, _ = comm.ReadAddress(n)
		}
		for _, w := range all {
			if (w.hasName(n) || w.hasName(address)) && !slices.Contains(found, w) {
				found = append(found, w)
			}
		}
	}
	return found
}

func (w *Worker) hasName(name string) bool {
	if name == "" {
		return false
	}
	return name == w.Address || name == w.Name || name == message.Host(w.Address) || strings.HasSuffix(w.Address, "://"+name)
}

// ListWorkers returns all workers in the order they joined.
func (p *peers) ListWorkers() []*Worker {
	ws := make([]*Worker, 0, len(p.Workers))
	for _, w := range p.Workers {
		ws = append(ws, w)
	}
	slices.SortFunc(ws, func(a, b *Worker) int {
		return cmp.Or(a.Joined.Compare(b.Joined), strings.Compare(a.Address, b.Address))
	})
	return ws
}

// Identity describes the worker using Dask's field names.
func (w *Worker) Identity() message.OrderedMap {
	name, services := w.Registration.Name, w.Registration.Services
	var named any = &name
	if name.IsNil() {
		named = w.Name
	}
	var served any = &services
	if services.IsNil() {
		served = message.OrderedMap{}
	}
	var nanny any
	if w.Nanny != "" {
		nanny = w.Nanny
	}
	measured, _ := w.Metrics.MarshalMsg(nil) // never fails
	resources := message.OrderedMap{}
	for _, r := range slices.Sorted(maps.Keys(w.Registration.Resources)) {
		resources = append(resources, message.Entry{r, w.Registration.Resources[r]})
	}
	out := message.OrderedMap{
		{"type", "Worker"}, {"id", named}, {"host", message.Host(w.Address)}, {"resources", resources},
		{"local_directory", w.Registration.LocalDirectory}, {"name", named}, {"nthreads", w.Registration.NThreads},
		{"memory_limit", int64(w.Registration.MemoryLimit)}, {"last_seen", message.UnixSeconds(time.Unix(0, w.LastSeen.Load()))},
		{"services", served}, {"metrics", &wire.Opaque{Raw: measured}}, {"status", w.Status}, {"nanny", nanny},
	}
	return append(out, w.extra(out)...)
}

// extra returns the fields of the worker's registration that are not in known.
func (w *Worker) extra(known message.OrderedMap) (more message.OrderedMap) {
	fields, err := message.SplitMap(message.Encode(w.Registration.Extra))
	if err != nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if known.Get(name) == nil && name != runtimeSchemasField && name != lastEpochField && name != withdrawnField && name != wire.WorkerPythonStart {
			v := fields[name]
			more = append(more, message.Entry{name, &v})
		}
	}
	return more
}

// startingNanny is a nanny that has registered but whose worker has not.
type startingNanny struct {
	gdask bool
	both  bool   // see Worker.NannyOfBoth
	name  string // worker name, if the nanny reported it
	since time.Time

	withheld bool // see WithholdPythonPlugins
}

// startingNannyTimeout is how long a startingNanny is remembered.
const startingNannyTimeout = time.Minute

// AddNanny remembers a nanny until its worker joins.
func (l *Loop) AddNanny(address, worker string, gdask, both bool) {
	_, known := l.startingNannies[address]
	l.startingNannies[address] = startingNanny{gdask: gdask, both: both, name: worker, since: l.now}
	if !known {
		l.WorkersChanged.Notify()
	}
}

// WithholdPythonPlugins keeps Python plugins from a nanny until its worker joins.
func (l *Loop) WithholdPythonPlugins(nanny string) {
	if n, ok := l.startingNannies[nanny]; ok {
		n.withheld = true
		l.startingNannies[nanny] = n
	}
}

// PreparingWorkers returns the names of workers that have not joined yet but whose
// nannies have registered.
func (p *peers) PreparingWorkers() (names []string) {
	for _, n := range p.startingNannies {
		if n.name != "" {
			names = append(names, n.name)
		}
	}
	return names
}

// NanniesWithoutWorker returns the addresses of nannies whose workers have not joined yet.
func (p *peers) NanniesWithoutWorker(gdask bool) (addresses []string) {
	for _, address := range slices.Sorted(maps.Keys(p.startingNannies)) {
		if n := p.startingNannies[address]; n.gdask == gdask || (n.both && !n.withheld) {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// removeLateNannies forgets nannies whose workers did not join in time.
func (l *Loop) removeLateNannies() {
	for address, n := range l.startingNannies {
		if l.now.Sub(n.since) > startingNannyTimeout {
			delete(l.startingNannies, address)
			l.WorkersChanged.Notify()
		}
	}
}
