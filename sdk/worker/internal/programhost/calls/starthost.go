package calls

import (
	"context"

	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

var _ exec.HostStarter = (*call)(nil)

// StartHost implements exec.HostStarter.
func (c *call) StartHost(ctx context.Context) {
	// A group follows calls that have just finished, and its members must not open a connection each.
	if c.execution.group != nil {
		return
	}

	// Starting a client's program runs its code, which Execute may exist to prevent.
	mayStart := c.sender.settings.StartsFirst && !c.run.HasInnerExecute()
	if !mayStart && c.run.Message().Runtime != exec.RuntimePython {
		return
	}

	c.run.PauseTimeLimit()
	defer c.run.ResumeTimeLimit()

	connection, err := c.borrow(ctx)
	if err == nil {
		connection.Return()
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.startErr = err
}

// borrow returns a connection to a host of the task's program. The first call after a failed
// StartHost returns that error, so that the task does not wait for the same failure twice.
func (c *call) borrow(ctx context.Context) (Connection, error) {
	c.mu.Lock()
	err := c.startErr
	c.startErr = nil
	c.mu.Unlock()

	if err != nil {
		return nil, err
	}
	return c.sender.settings.Borrow(ctx, c.run.Message().Program, c.nearest())
}
