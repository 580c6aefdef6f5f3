package client

import (
	"context"

	"github.com/gdask/gdask/sdk/wire"
)

// A barrier is a part of the stream that a request must not overtake, as it could on its own connection.
type barrier uint8

const (
	// withdrawals are cancellations and deletions, whose calls return as soon as their message is queued, and the
	// messages that were resent after a reconnect. A request that came first could refer to the earlier life of a key.
	withdrawals barrier = iota

	// wholeStream is all messages so far, including pending releases.
	wholeStream

	// firstResume is the resume-client that Dial queued. If a request overtook it and it were then lost with its
	// connection, the scheduler would report the client as unknown, and the client would give up a lock that it holds.
	firstResume

	// reportsSoFar is all that the scheduler has sent until now. After a request, it makes the futures reflect that.
	reportsSoFar

	noBarrier
)

// needsJournal reports whether the messages must also be saved. If they were only handled, a crash could lose them,
// the request could reach the next scheduler before the client has noticed, and they would be sent again after it.
func (b barrier) needsJournal() bool { return b == withdrawals || b == wholeStream }

// awaitStream waits until the stream has passed b and the submissions of the given futures, which must be c's.
// It sends nothing if that is already known.
func (c *Client) awaitStream(ctx context.Context, b barrier, submitted ...*Future) error {
	if b == noBarrier || c.latest() == nil { // a read-only client has no stream
		return nil
	}

	// Only the next session shows which messages have to be resent. A closed client may have passed b already.
	if _, err := c.awaitSession(ctx, 0); err != nil && c.Err() == nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if b == wholeStream {
		c.flushReleases()
	}
	if c.hasPassed(b, submitted) {
		return nil
	}

	var generation int64
	session := 0
	for c.err == nil {
		if session != c.link.sessions { // reports were lost with the connection, and have been requested again
			session = c.link.sessions
			generation = c.sendGeneration()
			if b.needsJournal() && c.link.savesGenerations && c.link.current != nil {
				c.link.current.sendCountRequest(&wire.ConfirmMessages{Urgent: true})
			}
		}
		if c.isSaved(generation) || (!b.needsJournal() && c.isAcknowledged(generation)) {
			return nil
		}

		acknowledged := c.link.confirmed.Next()
		c.mu.Unlock()
		select {
		case <-acknowledged:
		case <-ctx.Done():
		}
		c.mu.Lock()

		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return c.err
}

// hasPassed reports whether awaitStream can return without asking the scheduler. The caller must hold c.mu.
func (c *Client) hasPassed(b barrier, submitted []*Future) bool {
	for _, f := range submitted {
		if !c.isSaved(f.state.generation) {
			return false
		}
	}

	g := &c.generations
	switch b {
	case withdrawals:
		return c.isSaved(max(g.lastCancel, g.lastDeletion, g.lastResent))
	case wholeStream:
		return g.endsStream && c.isSaved(g.latest)
	case firstResume:
		return c.link.outbox.mode != undecided
	default:
		return false
	}
}
