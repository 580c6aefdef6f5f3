package calls

import (
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
)

// causeInterrupt makes the Python process stop a function, which it lets finish for the other causes.
const causeInterrupt = "interrupt"

// Interrupt implements exec.Interrupter.
func (c *call) Interrupt() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.cancelled = causeInterrupt
	if c.connection != nil {
		c.connection.Cancel(c.id, causeInterrupt)
	}
}

// Stack implements exec.Interrupter.
func (c *call) Stack() exec.Stack {
	c.mu.Lock()
	connection, isSent := c.connection.(*parent.Connection)
	id := c.id
	c.mu.Unlock()

	if !isSent {
		return exec.Stack{}
	}
	found := connection.Stack(id)
	return exec.Stack{Text: found.Traceback, Pickled: found.PickledTraceback}
}
