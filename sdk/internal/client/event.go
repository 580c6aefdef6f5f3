package client

import "context"

// An Event is a flag shared by all clients that use the same name.
type Event struct {
	c    *Client
	name string
}

// Event returns the event with the given name, or with a random name if it is empty.
func (c *Client) Event(name string) *Event { return &Event{c: c, name: nameOrRandom("event", name)} }

// Name returns the event's name.
func (e *Event) Name() string { return e.name }

// Set sets the event, unblocking all calls to Wait.
func (e *Event) Set(ctx context.Context) error {
	_, err := e.c.callNow(ctx, "event_set", "name", e.name)
	return err
}

// Clear resets the event.
func (e *Event) Clear(ctx context.Context) error {
	_, err := e.c.callNow(ctx, "event_clear", "name", e.name)
	return err
}

// IsSet reports whether the event is set.
func (e *Event) IsSet(ctx context.Context) (bool, error) {
	return readBool(e.c.callNow(ctx, "event_is_set", "name", e.name))
}

// Wait blocks until the event is set. It fails if ctx is done or the scheduler is lost.
func (e *Event) Wait(ctx context.Context) error {
	ok, err := readBool(e.c.callAndWait(ctx, "event_wait", "name", e.name))
	if err == nil && !ok {
		err = timeoutError(ctx, "event "+e.name+" was not set")
	}
	return err
}
