package client

import (
	"iter"
	"math"

	"github.com/gdask/gdask/sdk/wire"
)

// The scheduler's reports name only a key. If the program releases or cancels a key and submits it again, those
// about its earlier life may still be on their way. So the client numbers its submissions, each state remembers
// the number that created it, and the scheduler repeats a number before anything that it reports afterwards.
// A report applies only to the states whose number has come back.

// unsubmitted is the generation of a state that the scheduler has not been told about yet.
const unsubmitted = math.MaxInt64

// generations holds those numbers. Its fields are guarded by Client.mu.
type generations struct {
	latest       int64 // given to the latest submission
	acknowledged int64 // repeated by the scheduler; it moves back when a connection is lost
	confirmed    int64 // the latest whose messages had all left the outbox at the last confirmation
	lastCancel   int64 // sent after the latest cancellation, and again if the answer was lost
	lastDeletion int64 // the first to follow the latest deletion of a variable or release of a queue
	lastResent   int64 // the latest at the time of the last reconnect; a crashed scheduler may have lost what it had acknowledged
	endsStream   bool  // no message has followed the one that sendGeneration sent last
}

func (g *generations) next() int64 {
	g.latest++
	return g.latest
}

// isAcknowledged reports whether the scheduler's next message follows the given generation. With a scheduler
// that repeats none, the client has to assume so. The caller must hold c.mu.
func (c *Client) isAcknowledged(generation int64) bool {
	if !c.link.repeatsGenerations {
		return generation != unsubmitted
	}
	return generation <= c.generations.acknowledged
}

// isSaved is like isAcknowledged, but also holds for the scheduler's successors. The caller must hold c.mu.
func (c *Client) isSaved(generation int64) bool {
	return c.isAcknowledged(generation) && (!c.link.savesGenerations || generation <= c.generations.confirmed)
}

// reportedStates iterates over the states to which a report about k applies. The caller must hold c.mu.
func (c *Client) reportedStates(k wire.Key) iter.Seq[*keyState] {
	return func(yield func(*keyState) bool) {
		for s := c.keys.table.Get(k); s != nil; s = s.earlier {
			if s.isWanted() && c.isAcknowledged(s.generation) && !yield(s) {
				return
			}
		}
	}
}

// reusableState returns the state that a new future for k can share, or nil. A cancellation also reaches
// dependents, and until it is acknowledged the client does not know which. The caller must hold c.mu.
func (c *Client) reusableState(k wire.Key) *keyState {
	s := c.keys.table.Get(k)
	if s == nil || !s.isWanted() || s.generation == unsubmitted {
		return nil
	}
	if cancel := c.generations.lastCancel; s.generation < cancel && !c.isAcknowledged(cancel) {
		return nil
	}
	return s
}

// sendGeneration starts a new generation, and has the scheduler repeat it. The caller must hold c.mu.
func (c *Client) sendGeneration() int64 {
	c.flushReleases()

	generation := c.generations.next()
	if c.link.repeatsGenerations {
		c.send(&wire.ClientGeneration{Generation: generation})
		c.generations.endsStream = true
	}
	return generation
}

// sendDeletion sends a message that removes shared state, which later requests must not overtake.
func (c *Client) sendDeletion(op, name string) error {
	if err := c.sendOp(op, "name", name); err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.generations.lastDeletion = c.generations.latest + 1
	return nil
}

// generationBefore returns the latest generation that precedes all the given messages.
func (c *Client) generationBefore(messages []wire.Msg) int64 {
	for _, m := range messages {
		switch m := m.(type) {
		case *wire.UpdateGraph:
			return m.Generation - 1
		case *wire.ClientGeneration:
			return m.Generation - 1
		}
	}
	return c.generations.latest
}
