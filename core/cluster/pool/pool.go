// Package pool decides when to start and stop a pool's workers. It reconciles the target
// size with the cluster manager's jobs and the workers connected to the scheduler.
//
// A pool is a pure state machine: it takes timestamped events and returns actions, such
// as calls to the manager.
//
// Package cluster drives it. start.go picks the pool's manager and initial size, scale.go
// and adapt.go change the size, and workerpool.go carries out the actions. The
// scheduler's reports of workers joining and leaving come back as events, until the pool
// matches its target. A failed [List] changes nothing, so a job whose state is unknown is
// never started twice. After a restart, [Restore] continues with the jobs in the journal.
// [Reload] replaces the workers whose configuration is outdated.
package pool

import (
	"errors"
	"fmt"
	"time"

	"github.com/gdask/gdask/core/internal/trial"
	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/scaling"
)

const (
	// maxFailures is the number of consecutive worker failures after which the pool pauses or reports that it backs off.
	maxFailures = 3

	// initialDelay is the delay before replacing a worker that never joined. It doubles
	// with each failure.
	initialDelay = time.Second

	// stableTime is how long a worker must run for its exit to be considered unrelated to
	// earlier failures.
	stableTime = time.Minute

	// repeatDelay is the delay before retrying a failed call.
	repeatDelay = 5 * time.Second

	// retireDelay is the delay before retrying a failed retirement.
	retireDelay = 30 * time.Second

	// retireTimeout is how long workers have to transfer their results and finish their tasks.
	retireTimeout = time.Minute

	// stopGracePeriod is how long a worker has to exit before its manager kills it.
	stopGracePeriod = 30 * time.Second

	// hungGracePeriod replaces it for a hung canary, whose tasks can run again only once it is gone.
	hungGracePeriod = 5 * time.Second

	// removalTimeout is how long to wait for the scheduler to notice that a worker is gone.
	// The worker's name is not reused until then.
	removalTimeout = 5 * time.Second

	// maxDecisions is the number of scaling decisions kept.
	maxDecisions = 100
)

// Settings configures a pool.
type Settings struct {
	// Name is the pool's name, or "" for a cluster's only pool.
	Name string

	// Threads and Memory (in bytes) are the size of each worker, used to convert targets
	// to worker counts.
	Threads int
	Memory  int64

	// TimeLimit is how long a job may run. If it is zero, only the deadline reported by
	// the manager applies.
	TimeLimit time.Duration

	// JoinTimeout is how long a job may run without being connected to the scheduler
	// before it is replaced. Zero leaves this to the manager.
	JoinTimeout time.Duration

	// JoinAdvice is added to the reason for replacing a job whose worker never joined.
	JoinAdvice string

	// Supervised means that a job is reported as running only once its worker has joined
	// and can be stopped and restarted. This is true of the local manager.
	Supervised bool

	// ListInterval is how often the manager's jobs are polled. If it is zero, they are
	// listed only after a [JobsChanged] event.
	ListInterval time.Duration

	// Maximum is the number of workers that fit in this machine's memory, or 0 for remote
	// workers.
	Maximum int
}

// MaxWorkers is the maximum size of any pool, local or remote.
const MaxWorkers = 10_000

// Workers converts a target to a worker count. It returns an error if the count exceeds
// the pool's maximum.
func (s Settings) Workers(t scaling.Target) (int, error) {
	if t.Workers < 0 || t.Cores < 0 || t.Memory < 0 {
		return 0, fmt.Errorf("cannot scale to %d workers, %d cores and %s of memory: values must not be negative",
			t.Workers, t.Cores, units.FormatBytes(t.Memory))
	}

	n := int64(t.Workers)
	if t.Cores > 0 {
		n = max(n, ceilDiv(int64(t.Cores), int64(max(s.Threads, 1))))
	}

	if t.Memory > 0 {
		if s.Memory <= 0 {
			return 0, errors.New("cannot scale by memory because the workers have no memory limit; " +
				"set a limit, or scale by workers or cores")
		}
		n = max(n, ceilDiv(t.Memory, s.Memory))
	}

	if s.Maximum > 0 && n > int64(s.Maximum) {
		return 0, fmt.Errorf("cannot scale to %d workers: this machine has enough memory for at most %d", n, s.Maximum)
	}
	if n > MaxWorkers {
		return 0, fmt.Errorf("cannot scale to %d workers: a pool can have at most %d", n, MaxWorkers)
	}
	return int(n), nil
}

// ceilDiv returns a/b, rounded up. a must not be 0.
func ceilDiv(a, b int64) int64 { return (a-1)/b + 1 }

// Pool is the state machine for one pool.
type Pool struct {
	settings Settings
	now      time.Time
	wake     time.Time   // time of the next Tick; zero if none is needed
	clock    clock.Clock // stops while the process is suspended
	actions  []Action

	target      int
	dropResults bool              // stop workers without transferring their results
	removeFirst []string          // names of workers to remove first
	workers     []*worker         // ordered by number
	connected   map[string]Member // all of the scheduler's workers, by name
	preparing   map[string]bool   // workers still setting up plugins, by name
	decisions   []scaling.Decision
	closing     bool
	grace       time.Duration

	latest      map[string]string // latest job ID for every worker name ever used
	jobs        int               // number of jobs created so far
	attempt     int               // number of Submit calls that had new jobs
	submit      call
	submitting  []clustermanager.Job // jobs in the in-flight Submit
	list        call
	cancel      call
	choose      call
	retire      call
	interrupted bool // the in-flight Retire was interrupted
	readLog     call
	observe     call
	cancelling  []string // job IDs in the in-flight Cancel
	unknownJobs []string // listed jobs that belong to no worker

	unlisted      bool     // the pool was restored, and the manager has not listed its jobs since
	reservedNames []string // see Restore
	awaiting      bool     // see State.Recovering

	rollout rollout       // the latest one; set by Reload
	trial   trial.Members // what the scheduler was last told

	warnedTimeLimit bool // the short time limit warning was logged

	hasRun           bool // a worker has joined, in this process or an earlier one
	failure          failures
	badHosts         map[string]string // why the latest worker failed to start, for the hosts on which none has joined since
	rejection        rejections
	revivals         int
	scaleDownProblem string // why scale-down is blocked; "" if it is not
	problems         struct{ list, cancel string }
	managerReached   bool // at least one call to the manager succeeded
}

// call tracks one type of action. At most one action of each type is in flight.
type call struct {
	busy   bool
	wanted bool      // needed as soon as possible
	next   time.Time // earliest time for the next call
}

// ready reports whether the call can be made now. If it is too early, ready schedules a wakeup.
func (c *call) ready(p *Pool) bool { return !c.busy && p.isDue(c.next) }

// finish records the result of the call.
func (c *call) finish(p *Pool, err error) {
	c.busy = false
	c.next = time.Time{}
	if err != nil {
		c.next = p.now.Add(repeatDelay)
	}
}

// New returns an empty pool.
func New(s Settings) *Pool {
	return &Pool{settings: s, grace: stopGracePeriod, latest: map[string]string{}}
}

// maxTickDelay is how late a Tick can be before the process is assumed to have been suspended.
const maxTickDelay = 5 * time.Second

// Apply processes an event and returns the actions to perform.
func (p *Pool) Apply(now time.Time, e Event) []Action {
	if !p.wake.IsZero() && now.Sub(p.wake) > maxTickDelay {
		p.clock.Skip(now)
	} else {
		p.clock.Advance(now)
	}

	p.now = now
	p.wake = time.Time{}
	p.actions = nil

	e.apply(p)
	p.awaiting = p.awaitsWorkers()

	p.pruneExited()
	p.replaceUnconnected()
	if p.rollout.isActive() && !p.closing && !p.awaiting {
		p.advanceRollout()
	}
	p.replaceMissing()
	p.stopSurplus()
	p.retireBeforeDeadlines()
	p.updateTrial()
	p.submitJobs()
	p.cancelJobs()
	p.listJobs()
	p.clearFailure()
	p.clearRejections()
	return p.actions
}

// Wake returns the time at which the next [Tick] is due, or the zero time if none is needed.
func (p *Pool) Wake() time.Time { return p.wake }

// isDue reports whether t has been reached. If not, it schedules a wakeup for t.
func (p *Pool) isDue(t time.Time) bool {
	if !t.After(p.now) {
		return true
	}
	if p.wake.IsZero() || t.Before(p.wake) {
		p.wake = t
	}
	return false
}

// hasWaited reports whether a worker has had the given time to connect. No worker can connect
// during a suspension, so that does not count.
func (p *Pool) hasWaited(since time.Time, timeout time.Duration) bool {
	return p.isDue(p.now.Add(timeout - p.clock.Since(since)))
}

func (p *Pool) do(a Action) { p.actions = append(p.actions, a) }

func (p *Pool) log(l Level, format string, args ...any) {
	p.do(Log{Level: l, Message: fmt.Sprintf(format, args...)})
}

func (Tick) apply(*Pool) {}

func (e Scale) apply(p *Pool) {
	n, err := p.settings.Workers(e.Target)
	if err != nil || p.closing {
		return // the caller already checked both
	}

	if !e.Automatic {
		p.failure = failures{}
		p.rejection = rejections{}
		p.submitSoon()
		p.scaleDownProblem = ""
		p.retire.next = time.Time{}
	}

	p.dropResults = e.DropResults
	p.removeFirst = e.RemoveFirst

	for _, w := range p.workers {
		if w.byStopAll && w.stage == stageStopping && w.cancelled.IsZero() && !e.DropResults {
			// The cancellation has not been sent yet.
			w.stage = stageNeeded
			w.reason = ""
			w.byStopAll = false
		}
	}

	if n == p.target && e.Automatic && e.Reason != "" {
		p.recordDecision(n, e.Reason) // also record why the target did not change
	}
	p.setTarget(n, e.Reason)
}

func (p *Pool) setTarget(n int, reason string) {
	if n != p.target {
		p.recordDecision(n, reason)
	}
	p.target = n
}

func (p *Pool) recordDecision(n int, reason string) {
	p.decisions = append(p.decisions, scaling.Decision{Time: p.now, From: p.target, To: n, Reason: reason})
	p.decisions = p.decisions[max(0, len(p.decisions)-maxDecisions):]
}

func (e Close) apply(p *Pool) {
	p.closing = true
	p.dropResults = true
	p.grace = e.Grace
	p.setTarget(0, "cluster is closing")
}
