package client

import (
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// All futures for a key share one state, so the scheduler cannot refuse a call without failing the client's earlier
// futures for its key. The client therefore refuses those calls itself.

// namedCalls holds the wire.TaskDef.CallDigests of one submission, by key.
type namedCalls struct{ digests map[wire.Key][]int64 }

// callCheck compares a graph's calls with the ones submitted earlier.
type callCheck struct {
	calls        *namedCalls // nil if the user has named no key of the graph
	dependencies map[wire.Key][]wire.Key
	found        map[comparedKey]wire.Key // results of otherCall
}

type comparedKey struct {
	key     wire.Key
	earlier *namedCalls
}

func newCallCheck(defs []wire.TaskDef) (check callCheck) {
	for i := range defs {
		if d := &defs[i]; len(d.CallDigests) > 0 {
			if check.calls == nil {
				check.calls = &namedCalls{digests: map[wire.Key][]int64{}}
			}
			check.calls.digests[d.Key] = d.CallDigests
		}
	}
	if check.calls == nil {
		return check
	}

	check.found = map[comparedKey]wire.Key{}
	check.dependencies = map[wire.Key][]wire.Key{}
	for i := range defs {
		if d := &defs[i]; len(d.Dependencies) > 0 {
			check.dependencies[d.Key] = d.Dependencies
		}
	}
	return check
}

// otherCall returns k, or a key that it depends on, if that is a different call than in the earlier submission.
// Otherwise it returns "".
func (c *callCheck) otherCall(k wire.Key, earlier *namedCalls) wire.Key {
	if c.calls == nil || earlier == nil {
		return ""
	}
	if before, now := earlier.digests[k], c.calls.digests[k]; before != nil && now != nil && !slices.Equal(before, now) {
		return k
	}

	compared := comparedKey{k, earlier}
	if other, ok := c.found[compared]; ok {
		return other
	}

	c.found[compared] = ""
	for _, d := range c.dependencies[k] {
		if other := c.otherCall(d, earlier); other != "" {
			c.found[compared] = other
			return other
		}
	}
	return ""
}
