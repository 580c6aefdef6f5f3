package client

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/gdask/gdask/sdk/security/schedulerfile"
)

// WriteSchedulerFile writes the scheduler's identity as JSON, so that clients and workers
// can read its address. A client can have only one scheduler file.
func (c *Client) WriteSchedulerFile(ctx context.Context, path string) error {
	c.mu.Lock()
	existing := c.cluster.file
	c.mu.Unlock()

	if existing != "" {
		return fmt.Errorf("client: already using scheduler file %s; cannot also write %s", existing, path)
	}

	identity, err := c.SchedulerInfo(ctx)
	if err != nil {
		return err
	}

	b, err := json.Marshal(identity)
	if err == nil {
		err = schedulerfile.Write(path, b, c.settings.Transports.Access().Options())
	}
	if err != nil {
		return fmt.Errorf("client: %w", err)
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.cluster.file = path
	return nil
}
