package loop

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// journaling holds the records of the current batch. They are appended to the journal as
// one atomic group, so a recovered state is always one that the loop had between batches.
type journaling struct {
	// Journal, Epoch and Incomplete are set by Recover before any peer connects, and may
	// be read from any goroutine afterward.
	Journal *journal.Journal // nil if the scheduler has none
	Epoch   wire.Epoch
	// Incomplete explains why acknowledged changes may be missing from the recovered state.
	Incomplete string
	Cluster    Cluster // nil for a standalone scheduler; used only by Recover

	records     []record.Record
	syncWaiters []syncWaiter
	historyDue  time.Time
}

type syncWaiter struct {
	urgent bool
	fn     func() // called on the journal's goroutine
}

// Record adds records to the journal, if there is one.
func (l *Loop) Record(records ...record.Record) {
	if l.Journal != nil {
		l.records = append(l.records, records...)
	}
}

// AfterSync runs fn on the loop once all changes made so far are in the journal. Calls
// run in order. The journal syncs within milliseconds in any case, so set urgent only if
// a caller is blocked. fn never runs if the loop stops first.
func (l *Loop) AfterSync(urgent bool, fn func()) {
	if l.Journal == nil {
		fn()
		return
	}
	l.syncWaiters = append(l.syncWaiters, syncWaiter{urgent, func() { l.Post(fn) }})
}

// Sync waits until all changes made so far are in the journal. The wait is bounded, since
// the journal gives up on a slow disk. It must not be called on the loop.
func (l *Loop) Sync() {
	if l.Journal == nil {
		return
	}
	synced := make(chan struct{})
	waiter := syncWaiter{true, func() { close(synced) }}
	if l.Do(context.Background(), func() { l.syncWaiters = append(l.syncWaiters, waiter) }) != nil {
		<-l.done // the loop commits its last batch before it exits
		l.Journal.AfterSync(true, waiter.fn)
	}
	<-synced
}

// commit hands the current batch's records to the journal.
func (l *Loop) commit() {
	l.Record(l.Uploads.TakeRecords()...)
	if l.Journal == nil {
		return
	}
	l.recordHistory()
	counts := l.Machine.Counts()
	l.Journal.SetTasks(counts.Total())
	records := l.Machine.TakeRecords()
	l.recordSharedResults(records)
	if records = append(records, l.records...); len(records) > 0 {
		l.Journal.Append(records)
	}
	clear(l.records)
	l.records = l.records[:0]
	l.notifyAfterSync()
}

// historyInterval is how often changes to the history are recorded.
const historyInterval = 2 * time.Second

// recordHistory records the changes to the history if they are due. It runs at the end of a
// batch, so that they cover all events with that batch's time. Ticks ensure there are batches.
func (l *Loop) recordHistory() {
	if l.suspended || !l.now.Before(l.historyDue) {
		l.Record(l.Machine.TakeHistoryRecords()...)
		l.historyDue = l.now.Add(historyInterval)
	}
}

func (l *Loop) notifyAfterSync() {
	for _, w := range l.syncWaiters {
		l.Journal.AfterSync(w.urgent, w.fn)
	}
	clear(l.syncWaiters)
	l.syncWaiters = l.syncWaiters[:0]
}

// restoredGrace is the minimum time a client has to reconnect after a scheduler restart,
// regardless of the configured grace period.
const restoredGrace = 30 * time.Second

// clientGrace returns how long a disconnected client is kept.
func (l *Loop) clientGrace(c *Client) time.Duration {
	if c.restored {
		return max(l.options.ClientGrace, restoredGrace)
	}
	return l.options.ClientGrace
}

// Recover continues from what the previous scheduler left in j, and records all later
// changes there. It must be called on the loop, before any peer connects. otherWorkers
// may reconnect although the journal does not list them. Recover returns the uploads that
// unfinished tasks need, which the caller must enable.
func (l *Loop) Recover(j *journal.Journal, epoch wire.Epoch, r journal.Recovered, otherWorkers map[string]record.Worker) []*uploads.Upload {
	l.Journal, l.Epoch, l.Incomplete = j, epoch, r.Incomplete
	if l.Cluster != nil {
		l.Apply(state.SetWorkerPools{Pools: l.Cluster.ExpectedPools()})
		l.Cluster.Recover(j, r, func(e state.Event) { l.Push(e) })
	}
	needed := l.recoverUploads(r, otherWorkers)
	l.Apply(state.Recover{State: r.State, Epoch: epoch.Number, Batches: l.hasUnfinishedBatches(), Hold: l.programs.isShut()})
	for _, e := range record.Clients.All(r.State) {
		c := e.Value
		l.Clients[e.Key] = &Client{
			id: e.Key, GDask: c.Go, Program: c.Process, host: c.Host, taskWorker: c.TaskWorker, weight: c.Weight, lastSeen: new(atomic.Int64),
			disconnectedAt: time.Now(), restored: true, resumption: resumption{resumes: c.Resumes, received: c.Received},
		}
		l.Apply(state.AddClient{ID: e.Key, Program: c.Process, Weight: c.Weight})
	}
	l.recoverCoordination(r.State)
	for _, c := range l.Clients {
		if !c.comesBack() {
			l.removeClient(c, "the scheduler restarted")
		}
	}
	return needed
}

// recordClient records a client's registration and message count.
func (l *Loop) recordClient(c *Client) {
	if l.Journal != nil && !c.removed {
		l.Record(record.Clients.Put(c.id, record.Client{
			Host: c.host, Process: c.Program, TaskWorker: c.taskWorker, Weight: c.weight, Go: c.GDask, Resumes: c.resumes, Received: c.received,
		}))
	}
}

// maxNamed is the number of workers or keys that a report of losses names.
const maxNamed = 10

// reportRecovery logs the end of a recovery, and adds its losses to the history.
func (l *Loop) reportRecovery(r *state.Recovery) {
	if r.Tasks == 0 {
		return
	}
	l.Log.Info("recovery finished", "tasks", r.Tasks, "results", r.Results, "running", r.Running)
	var losses []string
	if n := len(r.AbsentWorkers); n > 0 {
		losses = append(losses, fmt.Sprintf("%s did not reconnect (%s)", units.Count(n, "worker"), someOf(r.AbsentWorkers)))
	}
	if n := len(r.Lost); n > 0 {
		losses = append(losses, fmt.Sprintf("%s that cannot be recomputed, such as scattered data or actors, could not be found (%s)",
			units.Count(n, "value"), someOf(r.Lost)))
	}
	if len(losses) > 0 {
		l.ReportLoss("after the scheduler restarted, " + strings.Join(losses, ", and "))
	}
}

// ReportLoss logs what was lost in a restart, and adds it to the history.
func (l *Loop) ReportLoss(text string) {
	l.Log.Warn(text)
	l.Apply(state.Changed{Type: status.StateLost, By: "scheduler", Text: text})
}

func someOf[T any](all []T) string {
	names := make([]string, 0, maxNamed+1)
	for _, x := range all[:min(len(all), maxNamed)] {
		names = append(names, fmt.Sprintf("%.100s", fmt.Sprint(x)))
	}
	if len(all) > maxNamed {
		names = append(names, "...")
	}
	return strings.Join(names, ", ")
}
