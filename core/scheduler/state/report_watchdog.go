package state

import (
	"fmt"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/wire"
)

// The watchdog reports tasks that have made no progress for Config.Watchdog. It never changes them.

// Alarm reports a task that is not making progress.
type Alarm struct {
	// Stuck is true if the task appears to have stalled completely, and false if it is
	// merely running much longer than any earlier task with the same prefix.
	Stuck   bool
	Task    TaskInfo
	Reason  string
	Since   time.Time // when the problem started
	Explain []string
	Story   []Transition
}

const (
	// checksPerTimeout is the number of checks per Config.Watchdog period.
	checksPerTimeout = 10

	// slowFactor is the multiple of the longest previous run at which a run is reported as slow.
	slowFactor = 10

	// maxTasksPerTick limits the number of waiting tasks checked per Tick. A full scan
	// may take several ticks.
	maxTasksPerTick = 50_000

	// At most maxTasksPerList tasks are checked per worker and per queue, and at most
	// maxWatchedTasks are tracked. Any further stuck tasks are likely to have the same cause.
	maxTasksPerList = 100
	maxWatchedTasks = 10_000

	// maxAlarms limits the number of alarms per Output.
	maxAlarms = 20
)

// watchdog detects tasks that are not making progress. A task becomes a suspect when its
// state indicates that nothing is working on it, and is reported if it stays a suspect in
// every check for Config.Watchdog.
type watchdog struct {
	*shared
	placement *placement // source of the unassigned ready tasks
	machine   interface {
		Task(k wire.Key) (TaskInfo, bool)
		Explain(k wire.Key) []string
		Story(keysOrStimuli ...wire.Key) []Transition
		isDelayed(t *task) bool
	}

	lastRun      clock.Time             // start of the latest check
	watched      map[*task]*watchedTask // tasks that may be stuck
	runID        uint64                 // sequence number of the current check
	scanning     bool                   // a scan of waiting tasks is in progress and resumes at scanPosition
	scanPosition int
}

// watchedTask is a task that successive checks have found without progress.
type watchedTask struct {
	taskRunID     int64      // task.runID when it was first seen
	since         clock.Time // from when its lack of progress counts
	watchdogRunID uint64     // the latest check that saw it
	reported      bool       // an alarm has been raised
}

// run continues the current check, or starts a new one if it is due.
func (d *watchdog) run() {
	limit := d.config.Watchdog
	if limit <= 0 {
		return
	}

	if d.scanning {
		d.scan()
		return
	}

	if d.event.now.Sub(d.lastRun) < limit/checksPerTimeout {
		return
	}
	if d.watched == nil {
		d.watched = map[*task]*watchedTask{}
	}

	d.lastRun = d.event.now
	d.runID++
	d.checkAssignedTasks()
	d.checkUnassignedTasks()
	d.scanning = true
	d.scanPosition = 0
	d.scan()
}

// scan checks the next batch of waiting tasks. When the scan completes, it drops the
// watched tasks that this check did not confirm.
func (d *watchdog) scan() {
	if d.tasks.counts[Waiting] > 0 {
		part, next := d.tasks.Part(d.scanPosition, maxTasksPerTick)
		for t := range part {
			if t.state == Waiting {
				d.checkWaitingTask(t)
			}
		}
		d.scanPosition = next

		if next > 0 {
			return
		}
	}

	d.scanning = false
	for t, s := range d.watched {
		if s.watchdogRunID != d.runID {
			delete(d.watched, t)
		}
	}
}

// watchTask records that t has made no progress, and reports it once that has lasted for Config.Watchdog.
func (d *watchdog) watchTask(t *task, format string, a ...any) {
	s := d.getOrAddWatched(t, d.event.now)
	if s != nil && !s.reported && d.event.now.Sub(s.since) >= d.config.Watchdog {
		s.reported = d.addAlarm(t, true, s.since, fmt.Sprintf(format, a...))
	}
}

// getOrAddWatched returns the entry for t, creating it if necessary. It returns nil
// if there are too many already.
func (d *watchdog) getOrAddWatched(t *task, since clock.Time) *watchedTask {
	s := d.watched[t]
	if s == nil || s.taskRunID != t.runID {
		if s == nil && len(d.watched) >= maxWatchedTasks {
			return nil
		}
		s = &watchedTask{taskRunID: t.runID, since: since}
		d.watched[t] = s
	}

	s.watchdogRunID = d.runID
	return s
}

// addAlarm reports whether it added the alarm, which it does not if the output is full.
func (d *watchdog) addAlarm(t *task, stuck bool, since clock.Time, reason string) bool {
	if len(d.output.Alarms) >= maxAlarms {
		return false
	}

	info, _ := d.machine.Task(t.key)
	d.output.Alarms = append(d.output.Alarms, Alarm{
		Stuck:   stuck,
		Task:    info,
		Reason:  reason,
		Since:   d.clock.Wall(since),
		Explain: d.machine.Explain(t.key),
		Story:   d.machine.Story(t.key),
	})
	return true
}

// checkAssignedTasks checks the tasks that are assigned to workers.
func (d *watchdog) checkAssignedTasks() {
	for _, w := range d.workers.list {
		removedNone := w.tasksRemoved == w.tasksRemovedAtLastCheck
		w.tasksRemovedAtLastCheck = w.tasksRemoved

		for _, r := range w.executing {
			if t := d.tasks.Get(r.Key); t != nil && t.processingOn == w {
				d.checkExecutingTask(t, seconds(min(r.Seconds, maxSeconds)))
			}
		}

		if !removedNone || len(w.processing) == 0 {
			continue // the worker is making progress
		}

		executing := make(map[wire.Key]bool, len(w.executing))
		for _, r := range w.executing {
			executing[r.Key] = true
		}

		for _, t := range w.processing[:min(len(w.processing), maxTasksPerList+len(executing))] {
			if !executing[t.key] && !t.is(flagSeceded) {
				d.checkIdleTask(t, w, len(executing))
			}
		}
	}
}

// checkExecutingTask reports a run that is taking much longer than any previous run.
func (d *watchdog) checkExecutingTask(t *task, duration time.Duration) {
	longest := seconds(t.prefix.maxDuration)
	if longest <= 0 || duration < max(d.config.Watchdog, slowFactor*longest) || t.is(flagSeceded) {
		return
	}

	if s := d.getOrAddWatched(t, d.event.now.Add(-duration)); s != nil && !s.reported {
		s.reported = d.addAlarm(t, false, s.since, fmt.Sprintf("worker %s has been executing it for %v; the longest previous %q task took %v",
			t.processingOn.address, duration.Round(time.Millisecond), t.prefix.name, longest.Round(time.Millisecond)))
	}
}

// checkIdleTask checks an assigned task that is not executing, on a worker that has
// finished nothing since the last check.
func (d *watchdog) checkIdleTask(t *task, w *worker, executing int) {
	switch {
	case !w.acceptsTasks():
		d.watchTask(t, "worker %s is %s and has not started it", w.address, w.describeLifecycle())
	case d.event.wall.Sub(w.lastHeartbeat) > d.config.Watchdog/checksPerTimeout:
		d.watchTask(t, "worker %s has sent no heartbeat since %s", w.address, w.lastHeartbeat.UTC().Format(time.RFC3339))
	case executing > 0 && executing+w.extraSlots >= w.nthreads:
		// All threads are busy with long tasks.
	case t.restrictions != nil && len(t.restrictions.resources) > 0 && executing > 0:
		// The executing tasks may be holding the resources that this task needs.
	case d.distributions.waitsForGrant(w, t):
		// A wait for a fetch grant ends by itself, since grants expire.
	default:
		d.watchTask(t, "worker %s has not started it, although only %d of its %d threads are busy%s",
			w.address, executing, w.nthreads, fetchingText(t))
	}
}

func fetchingText(t *task) string {
	if len(t.dependencies) == 0 {
		return ""
	}
	return fmt.Sprintf("; it may still be fetching some of the %d dependencies", len(t.dependencies))
}

// checkUnassignedTasks checks ready tasks that have no worker.
func (d *watchdog) checkUnassignedTasks() {
	for _, rs := range d.placement.queues {
		if t := rs.queue.peek(); t != nil {
			if w := d.placement.withRoomFor(t); w != nil {
				d.watchTask(t, "it is still queued, although worker %s has a free slot", w.address)
			}
		}
	}

	looked := 0
	d.placement.unrunnable.eachWhile(func(t *task) bool {
		if w := d.placement.withRoomFor(t); w != nil {
			d.watchTask(t, "it is still in the no-worker state, although worker %s can run it", w.address)
		}
		looked++
		return looked < maxTasksPerList
	})
}

// checkWaitingTask checks that the dependencies of a waiting task are being computed.
func (d *watchdog) checkWaitingTask(t *task) {
	missing := 0
	for i := range t.dependencies {
		switch input := t.dependencies[i].task; {
		case input.state == Memory:
		case input.state.active(), input.is(flagRecovering):
			missing++
		default:
			d.watchTask(t, "it is waiting for %v, which is %v and will not be computed", input.key, input.state)
			return
		}
	}

	if missing == 0 && !d.machine.isDelayed(t) {
		d.watchTask(t, "it is still waiting, although all of its dependencies are in memory")
	}
}

// check verifies that the number of suspects is within its limit.
func (d *watchdog) check(_ *Machine, report reportFunc) {
	if len(d.watched) > maxWatchedTasks {
		report("too many suspects", "")
	}
}
