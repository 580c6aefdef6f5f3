package calls

import (
	"context"
	"fmt"
	"time"
)

// secedeState holds the state of a function that has seceded. It is guarded by call.mu.
type secedeState struct {
	stopRejoin context.CancelFunc // nil unless the function is waiting for a slot
	abandoned  bool               // the function stopped waiting
}

// secede handles a function releasing its slot or abandoning its wait for one.
func (c *call) secede() {
	c.mu.Lock()
	if c.secedeState == nil {
		c.secedeState = &secedeState{}
	}

	stop := c.secedeState.stopRejoin
	c.secedeState.abandoned = stop != nil
	c.mu.Unlock()

	if stop != nil {
		stop()
		return
	}

	// The group must be first in line for the slot that replaces this one.
	if x := c.execution; x != nil && x.group != nil {
		x.group.splitUp()
	}
	c.run.Secede()

	s := c.sender
	s.mu.Lock()
	s.seceded[c.id] = c
	s.mu.Unlock()

	s.secessions.Notify()
}

// secedeTimeout is how long a request to rejoin waits for the report that the run has seceded.
const secedeTimeout = 10 * time.Second

// awaitSeceded returns the seceded call with the given run ID, or nil. A request to rejoin
// can overtake the report, because it uses another connection.
func (s *Sender) awaitSeceded(ctx context.Context, id uint64) *call {
	ctx, cancel := context.WithTimeout(ctx, secedeTimeout)
	defer cancel()

	for {
		next := s.secessions.Next()

		s.mu.Lock()
		c := s.seceded[id]
		s.mu.Unlock()

		if c != nil {
			return c
		}

		select {
		case <-next:
		case <-ctx.Done():
			return nil
		}
	}
}

// forgetSeceded removes a finished call from the seceded set.
func (c *call) forgetSeceded() {
	if c.secedeState == nil {
		return
	}

	c.sender.mu.Lock()
	defer c.sender.mu.Unlock()
	delete(c.sender.seceded, c.id)
}

// Rejoin waits for a slot on behalf of the seceded function with the given program host
// run ID. See [exec.Run.Rejoin].
func (s *Sender) Rejoin(ctx context.Context, id uint64) error {
	c := s.awaitSeceded(ctx, id)
	if c == nil {
		return fmt.Errorf("worker: run %d cannot rejoin: it has not seceded or has already finished", id)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	c.mu.Lock()
	secession := c.secedeState
	if secession.stopRejoin != nil {
		c.mu.Unlock()
		return fmt.Errorf("worker: task %s is already waiting for a slot", c.run.Key())
	}

	secession.stopRejoin = cancel
	secession.abandoned = false
	c.mu.Unlock()

	err := c.run.Rejoin(ctx)

	c.mu.Lock()
	secession.stopRejoin = nil
	abandoned := secession.abandoned
	c.mu.Unlock()

	if abandoned && err == nil { // the slot was granted too late
		c.run.Secede()
	}

	return err
}
