package pool

import (
	"cmp"
	"time"
)

// briefQueueTime is how long a job may be queued before that is worth a message.
const briefQueueTime = 5 * time.Second

// waitReason implements [State.WaitReason].
func (p *Pool) waitReason() string {
	switch {
	case p.failure.paused:
		return cmp.Or(p.failure.summary, p.failure.text)
	case p.problems.list != "":
		return p.problems.list + "; retrying"
	}

	// Under a submit limit, the accepted jobs are the ones to wait for.
	for _, w := range p.workers {
		if w.stage == stageNeeded && w.isQueued() && p.now.Sub(w.acceptedAt) >= briefQueueTime {
			return "waiting in the queue: " + cmp.Or(w.job.Reason, w.job.ID)
		}
	}

	if p.rejection.text != "" {
		return p.rejection.text + "; trying again within a minute"
	}
	return cmp.Or(p.failure.summary, p.failure.startText)
}
