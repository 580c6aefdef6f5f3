package status

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/scaling"
)

// Pool is the state of a group of identical workers that are scaled together.
type Pool struct {
	Name        string     `json:"name"` // empty for a cluster's only pool
	Manager     string     `json:"manager"`
	WorkerClass string     `json:"worker_class"`
	Threads     int        `json:"threads"`            // per worker
	MemoryLimit int64      `json:"memory_limit_bytes"` // per worker; 0 means no limit
	Desired     int        `json:"desired"`            // target number of workers
	Running     int        `json:"running"`
	Reason      string     `json:"reason"`    // why Running differs from Desired
	Adaptive    *Adaptive  `json:"adaptive"`  // null if the pool is scaled manually
	Decisions   []Decision `json:"decisions"` // recent scaling decisions, oldest first
}

// Adaptive holds the adaptive scaling options. See scaling.Adaptive.
type Adaptive struct {
	Minimum        int     `json:"minimum"`
	Maximum        int     `json:"maximum"` // 0 means no limit
	MinimumCores   int     `json:"minimum_cores"`
	MaximumCores   int     `json:"maximum_cores"`
	MinimumMemory  int64   `json:"minimum_memory_bytes"`
	MaximumMemory  int64   `json:"maximum_memory_bytes"`
	Interval       float64 `json:"interval_seconds"`
	TargetDuration float64 `json:"target_duration_seconds"`
	WaitCount      int     `json:"wait_count"`
}

// Decision records a change in the number of workers, or the reason for not making one.
type Decision struct {
	Time   time.Time `json:"time"`
	From   int       `json:"from"`
	To     int       `json:"to"`
	Reason string    `json:"reason"`
}

// NewPools converts pools to their status representation.
func NewPools(pools []scaling.Pool) []Pool {
	all := make([]Pool, len(pools))
	for i := range pools {
		all[i] = NewPool(pools[i])
	}
	return all
}

// NewPool converts a pool to its status representation.
func NewPool(p scaling.Pool) Pool {
	pool := Pool{
		Name:        p.Name,
		Manager:     p.Manager,
		WorkerClass: p.WorkerClass,
		Threads:     p.Threads,
		MemoryLimit: p.MemoryLimit,
		Desired:     p.Target,
		Decisions:   []Decision{},
	}

	for _, w := range p.Workers {
		if w.State == scaling.Running {
			pool.Running++
		}
	}

	if pool.Running != pool.Desired {
		pool.Reason = cmp.Or(p.Problem, gap(p.Workers))
	}

	if a := p.Adaptive; a != nil {
		pool.Adaptive = &Adaptive{
			Minimum:        a.Minimum,
			Maximum:        a.Maximum,
			MinimumCores:   a.MinimumCores,
			MaximumCores:   a.MaximumCores,
			MinimumMemory:  a.MinimumMemory,
			MaximumMemory:  a.MaximumMemory,
			Interval:       a.Interval.Seconds(),
			TargetDuration: a.TargetDuration.Seconds(),
			WaitCount:      a.WaitCount,
		}
	}

	for _, d := range p.Decisions {
		pool.Decisions = append(pool.Decisions, Decision(d))
	}

	return pool
}

// gap summarizes the workers that are not running, such as "2 queued (the partition is
// full), 1 starting".
func gap(workers []scaling.Worker) string {
	var parts []string
	for _, state := range []scaling.State{scaling.Queued, scaling.Starting, scaling.Retiring, scaling.Closing} {
		n := 0
		reason := ""
		for _, w := range workers {
			if w.State == state {
				n++
				reason = cmp.Or(reason, w.Reason)
			}
		}

		if n == 0 {
			continue
		}

		part := fmt.Sprint(n, " ", state)
		if reason != "" {
			part += " (" + reason + ")"
		}
		parts = append(parts, part)
	}

	return strings.Join(parts, ", ")
}

// Scaling describes how the pool is scaled.
func (p *Pool) Scaling() string {
	switch {
	case p.Adaptive == nil:
		return "manual"
	case p.Adaptive.Maximum == 0:
		return fmt.Sprintf("adaptive, at least %d", p.Adaptive.Minimum)
	}
	return fmt.Sprintf("adaptive, %d to %d", p.Adaptive.Minimum, p.Adaptive.Maximum)
}
