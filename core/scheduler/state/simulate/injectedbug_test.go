package simulate

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// InjectedBug tampers with messages between the state machines, to verify that the checks
// detect it. A nil function leaves messages unchanged.
type InjectedBug struct {
	Name     string
	Symptom  string   // part of the message of the check that must find it; empty for any check
	Scenario scenario // in which it shows soonest; zero for random ones

	// ToWorker, FromWorker and ToClient return the messages to deliver instead of m.
	ToWorker   func(w *World, to string, m wire.Msg) []state.WorkerMessage
	FromWorker func(w *World, m wire.Msg) []wire.Msg
	ToClient   func(w *World, m wire.Msg) []wire.Msg

	Configure    func(*session.Config)
	DropsRecord  func(record.Record) bool // keeps records from the journals
	SkipsReplay  bool                     // a resumed stream lacks the messages that were in flight
	HidesFetches bool                     // heartbeats omit them, so no blocked link gets a detour
	ExtraLease   time.Duration

	opportunities int // number of calls to Triggers
}

func (p *InjectedBug) toWorker(w *World, to string, m wire.Msg) []state.WorkerMessage {
	if p == nil || p.ToWorker == nil {
		return []state.WorkerMessage{{Address: to, Msg: m}}
	}
	return p.ToWorker(w, to, m)
}

func (p *InjectedBug) fromWorker(w *World, m wire.Msg) []wire.Msg {
	if p == nil || p.FromWorker == nil {
		return []wire.Msg{m}
	}
	return p.FromWorker(w, m)
}

func (p *InjectedBug) toClient(w *World, m wire.Msg) []wire.Msg {
	if p == nil || p.ToClient == nil {
		return []wire.Msg{m}
	}
	return p.ToClient(w, m)
}

func (p *InjectedBug) configure(c *session.Config) {
	if p != nil && p.Configure != nil {
		p.Configure(c)
	}
}

func (p *InjectedBug) toJournal(records []record.Record) []record.Record {
	if p == nil || p.DropsRecord == nil {
		return records
	}
	return slices.DeleteFunc(records, p.DropsRecord)
}

func (p *InjectedBug) flag() string {
	if p == nil {
		return ""
	}
	return " -bug=" + p.Name
}

// Triggers reports whether the bug fires on this call. It fires at the interval given by every.
func (p *InjectedBug) Triggers(every int) bool {
	p.opportunities++
	return p.opportunities%every == 0
}

// The bugs used by TestSimulation_FindsInjectedBugs drop, duplicate or modify messages between
// the state machines.

// dropToWorker drops every nth message of type T sent to workers.
func dropToWorker[T wire.Msg](name string, every int) *InjectedBug {
	p := &InjectedBug{Name: name}
	p.ToWorker = func(_ *World, to string, m wire.Msg) []state.WorkerMessage {
		if _, ok := m.(T); ok && p.Triggers(every) {
			return nil
		}
		return []state.WorkerMessage{{Address: to, Msg: m}}
	}
	return p
}

// dropFromWorker drops every nth report of type T sent by workers.
func dropFromWorker[T wire.Msg](name string, every int) *InjectedBug {
	p := &InjectedBug{Name: name}
	p.FromWorker = func(_ *World, m wire.Msg) []wire.Msg {
		if _, ok := m.(T); ok && p.Triggers(every) {
			return nil
		}
		return []wire.Msg{m}
	}
	return p
}

// dropToClient drops every nth message of type T sent to clients.
func dropToClient[T wire.Msg](name string, every int) *InjectedBug {
	p := &InjectedBug{Name: name}
	p.ToClient = func(_ *World, m wire.Msg) []wire.Msg {
		if _, ok := m.(T); ok && p.Triggers(every) {
			return nil
		}
		return []wire.Msg{m}
	}
	return p
}

// misdirectTasks sends every nth task to the wrong worker.
func misdirectTasks(every int) *InjectedBug {
	p := &InjectedBug{Name: "compute-task-astray"}
	p.ToWorker = func(w *World, to string, m wire.Msg) []state.WorkerMessage {
		if _, ok := m.(*wire.ComputeTask); ok && p.Triggers(every) {
			for _, ses := range w.scheduler.list {
				if ses.worker.address != to {
					return []state.WorkerMessage{{Address: ses.worker.address, Msg: m}}
				}
			}
		}
		return []state.WorkerMessage{{Address: to, Msg: m}}
	}
	return p
}

// repeatOldReports replays every nth add-keys report after it has become stale.
func repeatOldReports(every int) *InjectedBug {
	p := &InjectedBug{Name: "add-keys-late-again"}
	var old wire.Msg
	p.FromWorker = func(_ *World, m wire.Msg) []wire.Msg {
		if _, ok := m.(*wire.AddKeys); ok && p.Triggers(every) {
			again := old
			old = m
			if again != nil {
				return []wire.Msg{m, again}
			}
		}
		return []wire.Msg{m}
	}
	return p
}

// reportFailuresAsResults turns failures into results.
func reportFailuresAsResults() *InjectedBug {
	p := &InjectedBug{Name: "failure-told-as-result"}
	p.FromWorker = func(_ *World, m wire.Msg) []wire.Msg {
		if e, ok := m.(*wire.TaskErred); ok {
			return []wire.Msg{&wire.TaskFinished{Key: e.Key, RunID: e.RunID, Nbytes: 8}}
		}
		return []wire.Msg{m}
	}
	return p
}

// omitRunNumbers strips the run ID from reports, so that stale reports are accepted.
func omitRunNumbers() *InjectedBug {
	p := &InjectedBug{Name: "old-runs-believed"}
	p.FromWorker = func(_ *World, m wire.Msg) []wire.Msg {
		switch m := m.(type) {
		case *wire.TaskFinished:
			c := *m
			c.RunID = 0
			return []wire.Msg{&c}
		case *wire.TaskErred:
			c := *m
			c.RunID = 0
			return []wire.Msg{&c}
		}
		return []wire.Msg{m}
	}

	return p
}

// changePriorities corrupts the priority of every fifth task.
func changePriorities() *InjectedBug {
	p := &InjectedBug{Name: "priority-changed"}
	p.ToWorker = func(_ *World, to string, m wire.Msg) []state.WorkerMessage {
		if c, ok := m.(*wire.ComputeTask); ok && p.Triggers(5) {
			x := *c
			x.Priority = []float64{100, 0, 0}
			m = &x
		}
		return []state.WorkerMessage{{Address: to, Msg: m}}
	}
	return p
}

// dropRecords keeps the values of type T from the journals.
func dropRecords[T any](name string) *InjectedBug {
	return &InjectedBug{Name: name, DropsRecord: func(r record.Record) bool {
		put, ok := r.(*record.Put)
		if ok {
			_, ok = put.Value.(*T)
		}
		return ok
	}}
}

func disableWorkerTTL() *InjectedBug {
	return &InjectedBug{Name: "no-worker-ttl", Configure: func(c *session.Config) { c.GDaskWorkerTTL = -1 }}
}

func disableClientGrace() *InjectedBug {
	return &InjectedBug{Name: "no-client-grace", Configure: func(c *session.Config) { c.ClientGrace = -1 }}
}

func disableDetours() *InjectedBug {
	return &InjectedBug{Name: "no-detours", Symptom: "not settled", Scenario: scenario{brokenLink: true}, HidesFetches: true}
}

func extendLeases() *InjectedBug {
	cuts := scenario{outages: true, locks: true}
	return &InjectedBug{Name: "long-lease", Symptom: "holds it", Scenario: cuts, ExtraLease: time.Minute}
}

func shortenLeases() *InjectedBug {
	cuts := scenario{harmlessOutages: true}
	return &InjectedBug{Name: "short-lease", Symptom: "loses the lock", Scenario: cuts, ExtraLease: -2 * time.Second}
}

func changeWorkerGrace(name, symptom string, d time.Duration) *InjectedBug {
	return &InjectedBug{Name: name, Symptom: symptom, Configure: func(c *session.Config) { c.WorkerGrace = d }}
}

// rescheduleDuringCuts discards the runs that finish while the first worker is cut off.
func rescheduleDuringCuts() *InjectedBug {
	return &InjectedBug{Name: "cut-reschedules", Symptom: "runs twice", FromWorker: func(w *World, m wire.Msg) []wire.Msg {
		if done, ok := m.(*wire.TaskFinished); ok && w.workers[0].route.isCut() {
			m = &wire.Reschedule{Key: done.Key}
		}
		return []wire.Msg{m}
	}}
}

func injectedBugs() []func() *InjectedBug {
	return []func() *InjectedBug{
		omitRunNumbers,
		changePriorities,
		func() *InjectedBug { return dropToWorker[*wire.ComputeTask]("compute-task-lost", 50) },
		func() *InjectedBug { return dropToWorker[*wire.FreeKeys]("free-keys-lost", 50) },
		func() *InjectedBug { return dropToWorker[*wire.RefreshWhoHas]("refresh-who-has-lost", 1) },
		func() *InjectedBug { return dropFromWorker[*wire.TaskFinished]("task-finished-lost", 50) },
		func() *InjectedBug { return dropFromWorker[*wire.TaskErred]("task-erred-lost", 2) },
		func() *InjectedBug { return dropFromWorker[*wire.AddKeys]("add-keys-lost", 10) },
		func() *InjectedBug { return dropFromWorker[*wire.StealResponse]("steal-response-lost", 1) },
		func() *InjectedBug { return dropFromWorker[*wire.Reschedule]("reschedule-lost", 1) },
		func() *InjectedBug { return dropToClient[*wire.KeyInMemory]("key-in-memory-lost", 20) },
		func() *InjectedBug { return dropToClient[*wire.TaskErred]("failure-lost", 2) },
		func() *InjectedBug { return dropToClient[*wire.LostData]("lost-data-lost", 1) },
		func() *InjectedBug { return dropToClient[*wire.TaskRetried]("task-retried-lost", 1) },
		func() *InjectedBug { return misdirectTasks(50) },
		func() *InjectedBug { return repeatOldReports(2) },
		reportFailuresAsResults,
		hideStoppingRuns,
		reportInterruptionsAsSuccesses,
		disableWorkerTTL,
		disableClientGrace,
		func() *InjectedBug { return dropRecords[record.Client]("clients-not-saved") },
		func() *InjectedBug { return dropRecords[record.Lease]("leases-not-saved") },
		func() *InjectedBug { return dropRecords[record.BatchEvent]("outcomes-not-saved") },
		func() *InjectedBug { return dropToWorker[*wire.OutcomesSaved]("outcomes-saved-lost", 5) },
		func() *InjectedBug { return &InjectedBug{Name: "stream-not-replayed", SkipsReplay: true} },
		disableDetours,
		extendLeases,
		shortenLeases,
		func() *InjectedBug { return changeWorkerGrace("short-grace", "is removed, though", time.Second) },
		func() *InjectedBug { return changeWorkerGrace("long-grace", "absent: true; removed: false", time.Hour) },
		rescheduleDuringCuts,
	}
}

// hideStoppingRuns makes a cancelled command seem to be over while it is still cleaning up.
func hideStoppingRuns() *InjectedBug {
	return &InjectedBug{Name: "stopping-hidden", FromWorker: func(_ *World, m wire.Msg) []wire.Msg {
		if r, ok := m.(*wire.StealResponse); ok && isBatchKey(r.Key) && r.State == "cancelled" {
			r.State = ""
		}
		return []wire.Msg{m}
	}}
}

func reportInterruptionsAsSuccesses() *InjectedBug {
	return &InjectedBug{Name: "interrupted-is-done", FromWorker: func(_ *World, m wire.Msg) []wire.Msg {
		if o, ok := m.(*wire.Outcome); ok && o.Interrupted {
			m = &wire.Outcome{Number: o.Number, Task: o.Task}
		}
		return []wire.Msg{m}
	}}
}

// bugNamed returns the bug with the given name, for TestReplay.
func bugNamed(t *testing.T, name string) *InjectedBug {
	t.Helper()

	for _, plant := range injectedBugs() {
		if p := plant(); p.Name == name {
			return p
		}
	}
	if name != "" {
		t.Fatalf("no bug has the name %q; see injectedbug_test.go", name)
	}
	return nil
}

func TestSimulation_FindsInjectedBugs(t *testing.T) {
	if testing.Short() {
		t.Skip("skipping in short mode: it searches up to 400 worlds for each bug")
	}

	for _, plant := range injectedBugs() {
		t.Run(plant().Name, func(t *testing.T) {
			startTime := time.Now()
			for n := uint64(1); n <= 400; n++ {
				s := smallSize().Settings(n)
				s.Bug = plant()
				if f := Run(s).Failure; f != nil && strings.Contains(f.Message, s.Bug.Symptom) {
					t.Logf("found in world %d, after %v: %s", n, time.Since(startTime).Round(time.Millisecond), f.Message)
					return
				}
			}
			t.Errorf("not found in 400 worlds, %v", time.Since(startTime))
		})
	}
}
