package gdask

import (
	"context"

	"github.com/gdask/gdask/sdk/internal/client"
)

// An Event is a flag shared by all Go and Python clients and tasks that use the same
// name. Once set, it stays set until Clear is called, even after all clients have closed.
type Event struct{ e *client.Event }

// NewEvent returns the event with the given name. If name is empty, a unique name is generated.
func NewEvent(c *Client, name string) *Event { return &Event{c.client.Event(name)} }

// Name returns the name of the event.
func (e *Event) Name() string { return e.e.Name() }

// Set sets the event, unblocking all calls to Wait.
func (e *Event) Set(ctx context.Context) error { return e.e.Set(ctx) }

// Clear resets the event.
func (e *Event) Clear(ctx context.Context) error { return e.e.Clear(ctx) }

// IsSet reports whether the event is set.
func (e *Event) IsSet(ctx context.Context) (bool, error) { return e.e.IsSet(ctx) }

// Wait blocks until the event is set.
func (e *Event) Wait(ctx context.Context) error { return e.e.Wait(ctx) }
