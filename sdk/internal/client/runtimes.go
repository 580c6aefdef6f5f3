package client

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/internal/runtimespec"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	runtimesTimeout = 10 * time.Second // for the scheduler to list its runtimes

	// A client asks again for a schema that it lacks after runtimesInterval, or after
	// runtimesBackoff if the request failed.
	runtimesInterval = 2 * time.Second
	runtimesBackoff  = time.Minute
)

// runtimeTable is the scheduler's list of runtimes. It is immutable.
type runtimeTable struct {
	schemas  map[string]runtimespec.Schema // nil for a runtime without a schema
	complete bool                          // no other runtime is expected
	expires  time.Time
}

// RuntimeChecker returns a function that checks specs for the named runtime, for use by one
// goroutine. It uses the cached list of runtimes, but refreshes it once before it rejects a
// spec. If the scheduler cannot provide a schema, only the worker checks the spec.
func (c *Client) RuntimeChecker(name string) func(*runtimespec.Spec) error {
	var fresh *runtimeTable
	return func(spec *runtimespec.Spec) error {
		if fresh != nil {
			return fresh.check(name, spec)
		}

		cached := c.runtimes.Load()
		usable := cached != nil && (cached.schemas[name] != nil || time.Now().Before(cached.expires))
		if usable && cached.check(name, spec) == nil {
			return nil
		}

		fresh = c.fetchRuntimes()
		c.runtimes.Store(fresh)
		return fresh.check(name, spec)
	}
}

func (c *Client) fetchRuntimes() *runtimeTable {
	ctx, cancel := context.WithTimeout(c.ctx, runtimesTimeout)
	defer cancel()

	table := &runtimeTable{schemas: map[string]runtimespec.Schema{}}
	reply, err := c.Call(ctx, "runtimes")
	if err == nil {
		list, _ := reply.Field("runtimes")
		err = list.Each(func(name string, entry wire.Opaque) {
			text, _ := entry.Field("schema")
			var schema runtimespec.Schema
			_ = json.Unmarshal([]byte(text.Text()), &schema) // stays nil if there is none
			table.schemas[name] = schema
		})
	}

	if err != nil { // Dask's scheduler lacks the request
		return &runtimeTable{expires: time.Now().Add(runtimesBackoff)}
	}

	complete, _ := reply.Field("complete")
	table.complete, _, _ = msgp.ReadBoolBytes(complete.Raw)
	table.expires = time.Now().Add(runtimesInterval)
	return table
}

func (t *runtimeTable) check(name string, spec *runtimespec.Spec) error {
	if schema, listed := t.schemas[name]; listed || !t.complete {
		return spec.Check(schema)
	}

	names := slices.Sorted(maps.Keys(t.schemas))
	hint := textutil.DidYouMean(name, names)
	if hint == "" {
		hint = "; start workers of a class that defines it"
	}
	return fmt.Errorf("the cluster has no such runtime, only %s%s", strings.Join(names, ", "), hint)
}
