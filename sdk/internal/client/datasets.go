package client

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// A Dataset is a set of results published under a name. The scheduler keeps the results
// of Keys alive. Data is for Python clients, which need more than the keys to rebuild a
// collection.
type Dataset struct {
	Keys []wire.Key
	Data wire.Opaque
}

// callWithMarker is like Call, for a request that the scheduler delays until a marker with the same ID has arrived on
// the stream. The ID identifies a repeated request, and the marker orders it on a scheduler that repeats no generations.
// With others, Call waits for the marker first, since the scheduler's own wait would not outlast a pause.
func (c *Client) callWithMarker(ctx context.Context, op string, fields ...any) error {
	uid := randomName("flush")
	m, err := wire.NewRequest("publish_flush_batched_send", "uid", uid)
	if err != nil {
		return err
	}
	if err := c.Err(); err != nil {
		return err
	}

	c.mu.Lock()
	c.link.markers[uid] = m
	c.send(m)
	c.mu.Unlock()

	_, err = c.Call(ctx, op, append(fields, "client", c.id, "uid", uid)...)

	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.link.markers, uid)
	return err
}

// Publish stores a dataset on the scheduler until Unpublish is called, even after this
// client closes. If the name is in use, Publish replaces the dataset if override is set
// and returns [ErrExists] otherwise.
func (c *Client) Publish(ctx context.Context, name string, d Dataset, override bool) error {
	err := c.callWithMarker(ctx, "publish_put", "name", name, "keys", d.Keys, "data", d.Data, "override", override)
	err = withKnownError(err)
	if errors.Is(err, ErrNotFound) {
		// Like Dask, the scheduler reports a name that is in use as a KeyError.
		return fmt.Errorf("client: dataset %s: %w; override it or unpublish it first", name, ErrExists)
	}
	return err
}

// Unpublish removes a dataset.
func (c *Client) Unpublish(ctx context.Context, name string) error {
	return c.callWithMarker(ctx, "publish_delete", "name", name)
}

// Datasets returns the sorted names of all datasets.
func (c *Client) Datasets(ctx context.Context) ([]string, error) {
	o, err := c.Call(ctx, "publish_list")
	if err != nil {
		return nil, err
	}

	parts, err := listElements(o)
	names := make([]string, len(parts))
	for i, p := range parts {
		names[i] = wire.Key(p.Raw).String()
	}
	return names, err
}

// Dataset returns the named dataset, or [ErrNotFound].
func (c *Client) Dataset(ctx context.Context, name string) (Dataset, error) {
	o, err := c.Call(ctx, "publish_get", "name", name)
	if err != nil {
		return Dataset{}, err
	}
	if o.IsNil() {
		return Dataset{}, fmt.Errorf("client: dataset %s: %w", name, ErrNotFound)
	}

	keys, _ := o.Field("keys")
	data, _ := o.Field("data")
	parts, err := listElements(keys)
	d := Dataset{Data: data, Keys: make([]wire.Key, len(parts))}
	for i := range parts {
		if d.Keys[i], _, err = wire.ParseKey(parts[i].Raw); err != nil {
			break
		}
	}
	return d, err
}

// SetMetadata stores value at path in the scheduler's metadata tree.
func (c *Client) SetMetadata(ctx context.Context, value wire.Opaque, path ...string) error {
	_, err := c.Call(ctx, "set_metadata", "keys", path, "value", value)
	return withKnownError(err)
}

// Metadata returns the value at path, or [ErrNotFound]. A subtree is returned as a map.
func (c *Client) Metadata(ctx context.Context, path ...string) (wire.Opaque, error) {
	o, err := c.Call(ctx, "get_metadata", "keys", path)
	err = withKnownError(err)
	if errors.Is(err, ErrNotFound) {
		return o, fmt.Errorf("client: metadata at %s: %w", strings.Join(path, "/"), err)
	}
	return o, err
}
