package calls

import (
	"context"
	"fmt"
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

	s := c.sender

	s.mu.Lock()
	s.seceded[c.id] = c
	s.mu.Unlock()

	c.run.Secede()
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
	s.mu.Lock()
	c := s.seceded[id]
	s.mu.Unlock()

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
