package calls

import (
	"context"
	"errors"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// A HashingConnection is a [Connection] that can ask for the hash of a task's call.
type HashingConnection interface {
	HashCall(ctx context.Context, msg *wire.ComputeTask) (string, error)
}

var _ exec.CallHasher = (*call)(nil)

// HashCall implements exec.CallHasher.
func (c *call) HashCall(ctx context.Context) (string, error) {
	c.run.PauseTimeLimit() // the program may have to start
	connection, err := c.borrow(ctx)
	c.run.ResumeTimeLimit()
	if err != nil {
		return "", err
	}
	defer connection.Return()

	hashing, ok := connection.(HashingConnection)
	if !ok {
		return "", errors.ErrUnsupported
	}
	return hashing.HashCall(ctx, c.run.Message())
}
