package state

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
)

// A review reconsiders all waiting tasks after the workers have changed. Its cost does not depend
// on how many did, so a large cluster handles the changes of a whole tick in one review.

const (
	// maxWorkersReviewedAtOnce is the cluster size above which reviews wait for the next tick.
	maxWorkersReviewedAtOnce = 100

	// reviewInterval is the time between the reviews of such a cluster while its workers do not change.
	reviewInterval = 2 * time.Second
)

// reviewSchedule records the reviews that have happened and that are due.
type reviewSchedule struct {
	count uint64
	last  clock.Time
	due   bool
}

func (ix *workerIndex) defersReviews() bool { return len(ix.list) > maxWorkersReviewedAtOnce }

// workersChanged reevaluates the tasks that no worker could run. It must be called
// whenever the set of runnable tasks may have changed.
func (p *placement) workersChanged() {
	p.workers.version++
	standbyChanged := p.updateStandby()

	if standbyChanged || !p.workers.defersReviews() {
		p.review()
	} else {
		p.reviews.due = true
	}
}

// reviewIfDue is called on every tick, since lost workers may no longer be expected to reconnect.
func (p *placement) reviewIfDue() {
	anyWaiting := p.unrunnable.length > 0 || len(p.queues) > 0
	recent := p.workers.defersReviews() && p.event.now.Sub(p.reviews.last) < reviewInterval
	if p.reviews.due || (anyWaiting && !recent) {
		p.workers.version++
		p.updateStandby()
		p.review()
	}
}

func (p *placement) review() {
	p.reviews = reviewSchedule{count: p.reviews.count + 1, last: p.event.now}

	if p.workers.standby.active {
		for _, l := range p.restrictions {
			l.needsDedicated = p.workers.needsDedicated(l)
		}
	}

	if len(p.platforms) > 0 || p.hasRetries || len(p.workers.failing) > 0 {
		for _, l := range p.restrictions {
			p.updateFallbacks(l)
		}
	}

	p.wakeAllQueues()
	p.reviewReservations()
	p.retryUnrunnable()
	p.checkQueuesWithoutWorker()
}

// awaitsReview reports whether a task may be waiting only because a review has been deferred.
func (p *placement) awaitsReview() bool { return p.reviews.due || p.environments.changed }
