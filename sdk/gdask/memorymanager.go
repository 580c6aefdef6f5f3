package gdask

import (
	"context"

	"github.com/tinylib/msgp/msgp"
)

// MemoryManager controls the scheduler's active memory manager, which drops unneeded
// replicas. Replicas created by [Admin.Replicate] and [Scatter] are kept.
type MemoryManager struct{ c *Client }

// MemoryManager returns a handle for the scheduler's active memory manager. The manager
// runs every few seconds unless the scheduler option active-memory-manager.start is
// false.
func (a Admin) MemoryManager() MemoryManager { return MemoryManager(a) }

// Start starts running the memory manager every few seconds.
func (m MemoryManager) Start(ctx context.Context) error { return m.call(ctx, "start") }

// Stop stops the memory manager's periodic runs.
func (m MemoryManager) Stop(ctx context.Context) error { return m.call(ctx, "stop") }

// RunOnce runs the memory manager once, immediately.
func (m MemoryManager) RunOnce(ctx context.Context) error { return m.call(ctx, "run_once") }

// Running reports whether the memory manager is running periodically.
func (m MemoryManager) Running(ctx context.Context) (bool, error) {
	reply, err := m.c.client.Call(ctx, "amm_handler", "method", "running")
	if err != nil {
		return false, err
	}
	running, _, err := msgp.ReadBoolBytes(reply.Raw)
	return running, err
}

func (m MemoryManager) call(ctx context.Context, method string) error {
	_, err := m.c.client.Call(ctx, "amm_handler", "method", method)
	return err
}
