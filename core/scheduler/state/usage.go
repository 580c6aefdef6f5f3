package state

import (
	"math"
	"time"
)

// Usage measures how much of a cluster's threads a group of tasks is using.
//
// Counting assigned tasks is not enough: a short task spends most of its time in transit
// or waiting on its worker, and four threads cannot be divided seven to one. Adding up run
// times is not enough either, since a long task would count only once it has finished. An
// account therefore adds the two. A task claims its expected duration while it is
// assigned, and is charged when it finishes, with a charge that fades. The amounts are
// chosen so that a busy thread weighs the same whatever the duration of its tasks.

const (
	// usageWindow is the time in seconds over which a charge fades by a factor of e. Longer
	// tasks count only while they are assigned.
	usageWindow = 5.0

	// minUsageSeconds is the least that a task counts for. It stands for the overhead that
	// measured durations leave out.
	minUsageSeconds = 100e-6
)

// A usageClaim is what an assigned task counts for. It is an integer so that sums are exact.
type usageClaim uint16

// claimFor returns the claim of a task that is expected to take the given number of seconds.
func claimFor(seconds float64) usageClaim {
	return usageClaim(max(min(seconds, usageWindow)/minUsageSeconds, 1))
}

// Seconds returns the claim in thread-seconds.
func (c usageClaim) Seconds() float64 { return float64(c) * minUsageSeconds }

// usageAccount is the usage of a group of tasks. The zero value is an unused account.
type usageAccount struct {
	Recent     float64 // charges for finished tasks, in thread-seconds
	Assigned   int     // number of tasks that are running or waiting on a worker
	Overtaking int     // number of those that their workers start before all others
	Claimed    int64   // sum of their claims
}

// Add adds n assigned tasks with claim c. A negative n removes them.
func (a *usageAccount) Add(n int, c usageClaim, overtaking bool) {
	a.Assigned += n
	a.Claimed += int64(n) * int64(c)
	if overtaking {
		a.Overtaking += n
	}
}

// MeanClaim returns the mean claim of the assigned tasks, or 0 if there are none.
func (a *usageAccount) MeanClaim() usageClaim {
	return usageClaim(a.Claimed / int64(max(a.Assigned, 1)))
}

// chargeFor returns the amount by which a run of the given duration increases Recent. The
// longer a task ran, the more of it was already counted by its claim. The charge never
// reaches zero, so that groups of long tasks take turns on a single thread.
func chargeFor(seconds float64) float64 {
	return max(seconds*(1-seconds/usageWindow), min(seconds, usageWindow/5), minUsageSeconds)
}

// Load returns the usage in thread-seconds. all is the account of every task in a cluster
// with the given number of threads. Assigned tasks count only as far as there are threads
// that other accounts' overtaking tasks leave to them, because the rest are not running.
func (a *usageAccount) Load(all *usageAccount, threads int) float64 {
	claimed := float64(a.Claimed) * minUsageSeconds
	if left := max(threads-(all.Overtaking-a.Overtaking), 0); a.Assigned > left {
		claimed *= float64(left) / float64(a.Assigned)
	}
	return a.Recent + claimed
}

// usageDecay returns the factor by which Recent shrinks in the given time.
func usageDecay(elapsed time.Duration) float64 {
	return math.Exp(-max(elapsed.Seconds(), 0) / usageWindow)
}

// Unused reports whether no task is assigned and all charges have faded.
func (a *usageAccount) Unused() bool { return a.Assigned == 0 && a.Recent < minUsageSeconds }
