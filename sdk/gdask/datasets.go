package gdask

import (
	"context"
	"fmt"
	"runtime"
	"slices"

	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// A PublishOption modifies the behavior of [Publish].
type PublishOption int

// Override replaces any existing dataset with the same name.
const Override PublishOption = 1

// Publish stores the results of fs in the cluster as a named dataset, which any client
// can retrieve with [Dataset]. The dataset persists until [Client.Unpublish] is called,
// even after this client closes. If the name is already in use, Publish returns
// [ErrExists] unless [Override] is given.
func Publish[F AnyFuture](ctx context.Context, c *Client, name string, fs []F, options ...PublishOption) error {
	defer runtime.KeepAlive(fs)

	dataset := client.Dataset{Keys: make([]wire.Key, len(fs))}
	keyStrings := make([]string, len(fs))
	for i, f := range fs {
		if err := f.untyped().SubmitError(); err != nil {
			return err
		}
		dataset.Keys[i] = f.TaskKey()
		keyStrings[i] = f.Key()
	}

	// Python clients read the keys as strings.
	data, err := task.EncodeValue(keyStrings)
	if err != nil {
		return err
	}
	dataset.Data = data

	if err := c.client.Publish(ctx, name, dataset, slices.Contains(options, Override)); err != nil {
		return fmt.Errorf("gdask: publish %s: %w", name, err)
	}
	return nil
}

// Unpublish removes the named dataset. It does nothing if the dataset does not exist.
func (c *Client) Unpublish(ctx context.Context, name string) error {
	return c.client.Unpublish(ctx, name)
}

// Datasets returns the sorted names of all published datasets.
func (c *Client) Datasets(ctx context.Context) ([]string, error) { return c.client.Datasets(ctx) }

// Dataset returns the futures of a dataset published by a Go or Python client. It returns
// [ErrNotFound] if the dataset does not exist.
func Dataset[T any](ctx context.Context, c *Client, name string) ([]*Future[T], error) {
	d, err := c.client.Dataset(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("gdask: %w", err)
	}
	return newFutures[T](c, c.client.FuturesOf(d.Keys)), nil
}
