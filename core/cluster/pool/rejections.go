package pool

import (
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/helper/retry"
)

// submitBackoff is the delay before submitting rejected jobs again.
var submitBackoff = retry.Policy{Initial: repeatDelay, Max: time.Minute}

// rejections tracks consecutive failed submissions. They never pause the pool, because they use no
// compute time, and an outage or a submit limit passes without the user's help.
type rejections struct {
	count int
	text  string // the same for every repetition of an error, so that clients print it once
}

func (p *Pool) countRejection(err error) {
	text := fmt.Sprintf("cluster manager failed to submit jobs: %v", err)
	if text != p.rejection.text {
		p.log(Warn, "%s", text)
	}

	// The delay grows only after maxFailures, which a starting cluster waits for before it gives up.
	p.rejection = rejections{count: p.rejection.count + 1, text: text}
	p.submit.next = p.now.Add(submitBackoff.Delay(p.rejection.count + 1 - maxFailures))
}

// clearRejections ends the backoff once no job is left to submit.
func (p *Pool) clearRejections() {
	if !slices.ContainsFunc(p.workers, func(w *worker) bool { return !w.submitted && w.stage == stageNeeded }) {
		p.rejection = rejections{}
		p.submit.next = time.Time{}
	}
}

// submitSoon shortens the backoff after an event that may have removed its cause.
func (p *Pool) submitSoon() {
	if soon := p.now.Add(repeatDelay); p.submit.next.After(soon) {
		p.submit.next = soon
	}
}
