package gdask

import (
	"hash/fnv"

	"github.com/gdask/gdask/sdk/task"
)

// namesKeys reports whether the user has chosen the keys, which then do not tell calls apart.
func (o *Options) namesKeys() bool { return o.Key != "" || o.Keys != nil }

// callDigests returns the wire.TaskDef.CallDigests of a call. It has none if its arguments cannot be hashed, and is
// then never refused.
func (c *Client) callDigests(call *task.Call, program string) []int64 {
	hash, err := call.AppendHash(nil, program+c.setup)
	if err != nil {
		return nil
	}
	return digestsOf(hash)
}

func digestsOf(parts ...[]byte) []int64 {
	h := fnv.New64a()
	for _, part := range parts {
		h.Write(part)
	}
	return []int64{int64(h.Sum64())}
}
