package gdask

import (
	"context"
	"fmt"

	"github.com/gdask/gdask/sdk/task"
)

// SetMetadata stores value at path in the scheduler's metadata tree, which is shared by
// all clients. A map value becomes a subtree.
func (c *Client) SetMetadata(ctx context.Context, value any, path ...string) error {
	o, err := task.EncodeValue(value)
	if err == nil {
		err = c.client.SetMetadata(ctx, o.CloneFrames(), path...)
	}
	if err != nil {
		return fmt.Errorf("gdask: set metadata at %q: %w", path, err)
	}
	return nil
}

// Metadata returns the value at path in the scheduler's metadata tree. A subtree is
// returned as a map. If the path does not exist, Metadata returns [ErrNotFound].
func Metadata[T any](ctx context.Context, c *Client, path ...string) (T, error) {
	o, err := c.client.Metadata(ctx, path...)
	if err != nil {
		var zero T
		return zero, fmt.Errorf("gdask: %w", err)
	}
	return decodeAs[T](o.CloneFrames(), func() string { return fmt.Sprintf("metadata at %q", path) })
}
