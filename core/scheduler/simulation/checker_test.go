package simulation

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/gdask"
)

// A guarantee is the name of a row in guarantees.md.
type guarantee string

const (
	guaranteeResult        guarantee = "result"
	guaranteeCompletion    guarantee = "completion"
	guaranteeSingleRun     guarantee = "single-run"
	guaranteeNewLife       guarantee = "new-life"
	guaranteeCancel        guarantee = "cancel"
	guaranteeBusyThread    guarantee = "busy-thread"
	guaranteeOverlap       guarantee = "overlap"
	guaranteeRetry         guarantee = "retry"
	guaranteeFireAndForget guarantee = "fire-and-forget"
	guaranteeScatter       guarantee = "scatter"
	guaranteeDataset       guarantee = "dataset"
	guaranteeActor         guarantee = "actor"
	guaranteeQueue         guarantee = "queue"
	guaranteeLock          guarantee = "lock"
	guaranteeVariable      guarantee = "variable"
	guaranteeBatch         guarantee = "batch"
	guaranteeAdmission     guarantee = "admission"
	guaranteeCrash         guarantee = "crash"
	guaranteeCleanup       guarantee = "cleanup"
)

var guarantees = []guarantee{
	guaranteeResult, guaranteeCompletion, guaranteeSingleRun, guaranteeNewLife, guaranteeCancel, guaranteeBusyThread, guaranteeRetry,
	guaranteeFireAndForget, guaranteeScatter, guaranteeDataset, guaranteeActor, guaranteeQueue, guaranteeLock,
	guaranteeVariable, guaranteeBatch, guaranteeAdmission, guaranteeCrash, guaranteeCleanup, guaranteeOverlap,
}

// A cost is what a fault may take from a program. No fault allows a wrong value, or a call that hangs.
type cost string

const (
	lostValues      cost = "scattered values"
	lostActors      cost = "actors"
	lostLocks       cost = "locks" // whose holder is told first
	lostReports     cost = "the answer to a cancellation"
	repeatedRuns    cost = "single runs"
	unknownRuns     cost = "the wait for a cancelled run"        // whose worker has not returned to a new scheduler yet
	lostSubmissions cost = "the submissions of the last moments" // they are sent again, so their tasks start again
)

// lostClient is the cost of the clients on a host that the scheduler gives up on: their futures, and calls in progress.
func lostClient(host string) cost { return cost("the clients on " + host) }

// An allowance is a period in which a fault may have some costs.
type allowance struct {
	costs      []cost
	start, end time.Time
	used       *violation // an error that only this allowance excused
}

type violation struct {
	guarantee guarantee
	key       string // whose history explains it; may be empty
	at        time.Time
	text      string
}

func (v *violation) String() string { return fmt.Sprintf("this breaks %q: %s", v.guarantee, v.text) }

// checker holds what really happened in a run, and the first violation.
type checker struct {
	history *history

	mu         sync.Mutex // guards the fields below
	violation  *violation
	allowances []*allowance
	totals     totals
	model
}

// model is the truth that programs' observations are compared with. Tasks report to it directly.
type model struct {
	starts, finishes map[int]int  // runs of each task, by its ID
	versions         map[int]int  // what each flaky task returns; it fails while that is 0
	forbidden        map[int]bool // tasks that the admission plugin does not accept
	overruns         map[int]*overrun
	holders          map[*lockHolder]bool
	actors           map[*counter]bool    // those that have not been closed
	constructions    map[string]time.Time // of each actor, by key
	puts             map[int]bool         // whether the put of each item was acknowledged
	gets             map[int]int
	lastSet          int // value of the variable
	lastAcknowledged int
}

func newChecker() *checker {
	return &checker{history: &history{}, model: model{
		starts:        map[int]int{},
		finishes:      map[int]int{},
		versions:      map[int]int{},
		forbidden:     map[int]bool{},
		overruns:      map[int]*overrun{},
		holders:       map[*lockHolder]bool{},
		actors:        map[*counter]bool{},
		constructions: map[string]time.Time{},
		puts:          map[int]bool{},
		gets:          map[int]int{},
	}}
}

// withModel calls f with exclusive access to the model.
func withModel[T any](c *checker, f func(*model) T) T {
	c.mu.Lock()
	defer c.mu.Unlock()
	return f(&c.model)
}

func (c *checker) update(f func(*model)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(&c.model)
}

func (c *checker) count(f func(*totals)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(&c.totals)
}

func (c *checker) fail(g guarantee, key, format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.violation == nil {
		c.violation = &violation{guarantee: g, key: key, at: time.Now(), text: fmt.Sprintf(format, args...)}
	}
}

// allow records that a fault may have the costs during the next d.
func (c *checker) allow(d time.Duration, costs ...cost) *allowance {
	c.mu.Lock()
	defer c.mu.Unlock()

	a := &allowance{costs: costs, start: time.Now(), end: time.Now().Add(d)}
	c.allowances = append(c.allowances, a)
	return a
}

// withdraw takes back an allowance, and reports what it has excused.
func (c *checker) withdraw(a *allowance) {
	c.mu.Lock()
	defer c.mu.Unlock()

	a.costs = nil
	if c.violation == nil {
		c.violation = a.used
	}
}

// allowancesSince returns the allowances for any of the costs that were in effect at some time since start.
// The caller must hold c.mu.
func (c *checker) allowancesSince(start time.Time, costs []cost) (found []*allowance) {
	for _, a := range c.allowances {
		if !a.end.Before(start) && slices.ContainsFunc(costs, func(x cost) bool { return slices.Contains(a.costs, x) }) {
			found = append(found, a)
		}
	}
	return found
}

func (c *checker) mayHaveCost(start time.Time, costs ...cost) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.allowancesSince(start, costs)) > 0
}

// succeeded reports whether err is nil. Otherwise the guarantee is broken, unless a fault during the operation
// may have cost one of the given things, or the client itself.
func (u *user) succeeded(g guarantee, key string, err error, costs ...cost) bool {
	if err == nil {
		return true
	}

	text := fmt.Sprintf("%s, begun at %.6f: %v", u.name, u.start.Sub(u.history.start).Seconds(), err)
	if u.ctx.Err() != nil {
		u.fail(guaranteeCompletion, key, "%s", text)
		return false
	}

	c := u.checker
	c.mu.Lock()
	excuses := c.allowancesSince(u.start, append(costs, lostClient(u.client.process.host)))
	c.totals.excused++
	if len(excuses) == 1 {
		excuses[0].used = &violation{guarantee: g, key: key, at: time.Now(), text: text}
	}
	c.mu.Unlock()

	if len(excuses) == 0 {
		u.fail(g, key, "%s", text)
	}
	return false
}

// expect reports whether a future has a result, which must be want.
func (u *user) expect(g guarantee, f *gdask.Future[int], want int, costs ...cost) bool {
	got, err := f.Result(u.ctx)
	u.logf("gets %d, %v from %s", got, err, f.Key())
	if !u.succeeded(g, f.Key(), err, costs...) {
		return false
	}

	if got != want {
		u.fail(g, f.Key(), "%s got %d from %s, instead of %d", u.name, got, f.Key(), want)
	}
	return true
}

// checkRuns checks that a task has not started twice, unless a fault allows that.
func (u *user) checkRuns(g guarantee, key string, id int, costs ...cost) {
	starts := withModel(u.checker, func(m *model) int { return m.starts[id] })
	if starts > 1 && !u.mayHaveCost(u.start, append(costs, repeatedRuns)...) {
		u.fail(g, key, "task %d of %s started %d times", id, u.name, starts)
	}
}

// awaitCleanup waits until nothing is left of the programs, which have all closed.
func (w *world) awaitCleanup() {
	// The scheduler cannot tell a task's client that closed while disconnected from one that was paused with its worker.
	limit := patience / 2
	if w.hasPausedWorker {
		limit += options.DefaultOptions().State.WorkerTTL
	}

	var key, left string
	for delay := time.Second; delay < limit; delay *= 2 {
		sleep(delay)
		key, left = w.findLeftover()
		if left == "" {
			return
		}
	}
	w.fail(guaranteeCleanup, key, "%s", left)
}

// findLeftover describes something that should be gone, or returns empty strings.
func (w *world) findLeftover() (key, left string) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	_ = w.loop.Do(ctx, func() {
		for _, k := range w.loop.Machine().Keys() {
			current, _ := w.loop.Machine().State(k)
			key = k.String()
			left += fmt.Sprint("the scheduler has ", k, " in state ", current, "; ")
		}
	})
	if left != "" {
		return key, left
	}

	c, err := w.connect("inspector", "", nil)
	if err != nil {
		return "", err.Error()
	}
	defer c.Close()

	stored, err := gdask.Run(ctx, c.Client, storedKeys, gdask.RunOptions{})
	if err != nil || len(stored) != len(w.workers) {
		return "", fmt.Sprintf("%d of %d workers are in the cluster: %v", len(stored), len(w.workers), err)
	}
	for address, keys := range stored {
		if len(keys) > 0 {
			return keys[0], fmt.Sprint(address, " holds ", keys)
		}
	}

	return "", withModel(w.checker, func(m *model) string {
		for a := range m.actors {
			if !a.process.isDead.Load() {
				return fmt.Sprint("actor ", a.id, " was not closed")
			}
		}
		return ""
	})
}
