package engine

import (
	"fmt"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// A host that loses power closes no connection, so its worker is still registered when the next one starts. The new worker
// keeps trying until the scheduler has found the holder of its name or address to be alive, or has removed it.

// holderWaitMargin is added to the scheduler's grace period. It covers a TCP timeout, or a large cluster's heartbeat.
const holderWaitMargin = 45 * time.Second

// takenError indicates that another worker, which may be dead, has this one's name or address.
type takenError struct{ reply *wire.RegisterWorkerReply }

func (e *takenError) Error() string { return e.reply.Message }

// holderWait records the first takenError of one join.
type holderWait struct {
	since    time.Time // zero before it
	lastSeen int64     // from its reply
}

// judge returns a refusedError if the wait is over, and otherwise an error that explains it.
func (h *holderWait) judge(reply *wire.RegisterWorkerReply) error {
	if h.since.IsZero() {
		h.since = time.Now()
		h.lastSeen = reply.HolderLastSeen
	}

	limit := time.Duration(reply.Grace*float64(time.Second)) + holderWaitMargin
	switch {
	case reply.HolderLastSeen != h.lastSeen:
		return &refusedError{reply.Message}
	case time.Since(h.since) > limit:
		return &refusedError{fmt.Sprintf("%s (that worker has been silent for %v, but may only be paused)", reply.Message, limit)}
	}
	return fmt.Errorf("another worker has this name or address; waiting up to %v to see whether it is alive", limit)
}
