// Package adaptive implements adaptive scaling: it decides how many workers a pool needs
// for its load. It does not read the clock, perform I/O or start goroutines.
package adaptive

import (
	"math"
	"slices"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/scaling"
)

// fullMemory is the fraction of worker memory that results may occupy before the worker
// count is doubled.
const fullMemory = 0.6

// Controller scales one pool. It is not safe for concurrent use.
type Controller struct {
	worker           Worker
	options          *scaling.Adaptive // nil while the pool is scaled manually
	minimum, maximum int
	unneeded         map[string]int // consecutive decisions that found a worker unneeded, by name
	waitCount        waitCount
	latest           cause // cause of the latest decision
}

// Observation is the input to a decision. Its lists exclude retiring and closing workers.
type Observation struct {
	Load state.PoolLoad

	// Target is the worker count set by the previous decision.
	Target int

	// Queued, Starting and Running list the names of the pool's workers in each state,
	// oldest first.
	Queued, Starting, Running []string
}

// Step is the outcome of a decision.
type Step struct {
	// Target is the new worker count, excluding the workers in Close.
	Target int

	// Close lists the workers to stop. Running workers are retired first.
	Close []string

	// Reason is a human-readable explanation. It is "" if neither the worker count nor
	// the cause has changed.
	Reason string
}

// New returns a controller that is inactive until Start is called.
func New(w Worker) *Controller {
	return &Controller{worker: w}
}

// Start enables adaptive scaling or replaces its options. On error, the controller is unchanged.
func (c *Controller) Start(o scaling.Adaptive) error {
	minimum, maximum, err := Limits(o, c.worker)
	if err != nil {
		return err
	}

	o = withDefaults(o)
	c.options = &o
	c.minimum = minimum
	c.maximum = maximum
	c.unneeded = map[string]int{}
	c.latest = ""
	c.waitCount = waitCount{minimum: o.WaitCount, current: o.WaitCount}
	return nil
}

// Stop disables adaptive scaling.
func (c *Controller) Stop() { c.options = nil }

// Options returns the options with defaults applied, or nil if the pool is scaled manually.
func (c *Controller) Options() *scaling.Adaptive { return c.options }

// Maximum returns the maximum number of workers under adaptive scaling.
func (c *Controller) Maximum() int { return c.maximum }

// Decide compares the workers with the load. It scales up immediately, but removes a
// worker only after several consecutive decisions have found it unneeded. Workers that
// have not started are removed first, then idle ones. Busy workers are removed only if
// the maximum is lowered.
func (c *Controller) Decide(o Observation) Step {
	if c.options == nil {
		return Step{Target: o.Target}
	}

	want := c.want(&o.Load)
	c.waitCount.countDecision()
	have := len(o.Queued) + len(o.Starting) + len(o.Running)

	expiring := slices.DeleteFunc(slices.Clone(o.Load.Expiring), func(name string) bool {
		return !slices.Contains(o.Running, name)
	})
	if len(expiring) > 0 && have <= o.Target { // the next decision starts their replacements
		text := "replacing " + units.Count(len(expiring), "idle worker") +
			" with too little time left or too few resources for the waiting tasks"
		return c.step(o.Target, o.Target-len(expiring), expiring, reason{cause: causeTimeLimit, text: text})
	}

	if want >= o.Target {
		clear(c.unneeded)
		if want > o.Target {
			c.waitCount.recordDemand()
		}
		return c.step(o.Target, want, nil, c.explainTarget(&o.Load, o.Target, want))
	}

	surplus := o.Target - want
	missing := min(surplus, max(o.Target-have, 0)) // workers that have not been started yet
	candidates := surplusWorkers(&o, surplus-missing)
	closing := c.removableWorkers(candidates)

	// Workers above the maximum are removed immediately, even busy ones.
	if excess := o.Target - missing - c.maximum; len(closing) < excess {
		closing = slices.Concat(candidates, o.Load.Others)
		closing = closing[:min(excess, len(closing))]
	}
	if have > o.Target {
		closing = nil // workers from an earlier decision are not closing yet and would be counted twice
	}
	if len(closing) > 0 {
		c.waitCount.recordScaleDown()
	}

	target := o.Target - missing - len(closing)
	explanation := c.explainSurplus(&o, missing, len(candidates), closing)
	return c.step(o.Target, target, closing, explanation)
}

// removableWorkers updates the count of consecutive decisions in which each worker was unneeded,
// and returns the workers that reached the wait count.
func (c *Controller) removableWorkers(unnecessary []string) (workers []string) {
	counts := make(map[string]int, len(unnecessary))
	for _, name := range unnecessary {
		counts[name] = c.unneeded[name] + 1
		if counts[name] >= c.waitCount.current {
			workers = append(workers, name)
		}
	}

	c.unneeded = counts
	return workers
}

// step builds a Step, including the reason only if something changed.
func (c *Controller) step(from, to int, closing []string, r reason) Step {
	s := Step{Target: to, Close: closing}
	if from != to || r.cause != c.latest {
		s.Reason = r.text
	}
	c.latest = r.cause
	return s
}

// want returns the desired number of workers.
func (c *Controller) want(l *state.PoolLoad) int {
	return min(max(workersFor(l), c.minimum), c.maximum)
}

// workersFor returns the number of workers that the load requires, ignoring limits.
func workersFor(l *state.PoolLoad) int {
	n := int(min(math.Ceil(l.Workers-1e-6), noMaximum))
	if isMemoryFull(l) {
		n = max(n, 2*l.Joined)
	}
	return n
}

func isMemoryFull(l *state.PoolLoad) bool {
	return l.MemoryLimit > 0 && float64(l.Nbytes) > fullMemory*float64(l.MemoryLimit)
}

// surplusWorkers returns up to n workers that could be removed.
func surplusWorkers(o *Observation, n int) (workers []string) {
	for _, pending := range [][]string{o.Queued, o.Starting} {
		for _, name := range slices.Backward(pending) {
			workers = append(workers, name)
		}
	}

	for _, name := range o.Load.Closable {
		if slices.Contains(o.Running, name) {
			workers = append(workers, name)
		}
	}
	return workers[:min(n, len(workers))]
}
