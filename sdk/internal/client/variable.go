package client

import (
	"context"
	"fmt"
)

// A Variable is a value shared by all clients that use the same name. It persists until
// deleted, even after all clients have closed.
type Variable struct {
	c    *Client
	name string
}

// Variable returns the variable with the given name, or with a random name if it is empty.
func (c *Client) Variable(name string) *Variable {
	return &Variable{c: c, name: nameOrRandom("variable", name)}
}

// Name returns the variable's name.
func (v *Variable) Name() string { return v.name }

// Set stores e in the variable.
func (v *Variable) Set(ctx context.Context, e Entry) error {
	return v.c.store(ctx, "variable_set", v.name, e)
}

// Get returns the variable's value, blocking until it is set.
func (v *Variable) Get(ctx context.Context) (Entry, error) {
	o, err := v.c.callAndWait(ctx, "variable_get", "name", v.name)
	if err != nil {
		return Entry{}, err
	}

	e, token, err := v.c.decodeEntry(o)
	if err != nil {
		return e, fmt.Errorf("client: value of variable %s: %w", v.name, err)
	}
	if e.Future != nil {
		err = v.c.sendOp("variable-future-received-confirm", "name", v.name, "key", e.Future.Key(), "token", token)
	}
	return e, err
}

// Delete deletes the variable for all clients.
func (v *Variable) Delete() error { return v.c.sendDeletion("variable_delete", v.name) }
