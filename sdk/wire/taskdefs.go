package wire

import (
	"fmt"

	"github.com/tinylib/msgp/msgp"
)

// TaskDefs holds the tasks of a graph.
type TaskDefs []TaskDef

// minTaskBytes is the approximate encoded size of the smallest useful task.
const minTaskBytes = 32

// MarshalMsg implements msgp.Marshaler.
func (z TaskDefs) MarshalMsg(b []byte) ([]byte, error) {
	b = msgp.AppendArrayHeader(b, uint32(len(z)))
	for i := range z {
		var err error
		if b, err = z[i].MarshalMsg(b); err != nil {
			return b, msgp.WrapError(err, i)
		}
	}
	return b, nil
}

// UnmarshalMsg implements msgp.Unmarshaler. It allocates incrementally and rejects tasks
// without a key, so that a small message cannot force gigabytes of allocation.
func (z *TaskDefs) UnmarshalMsg(b []byte) ([]byte, error) {
	n, rest, err := readListHeader(b)
	if err != nil {
		return b, err
	}

	*z = make(TaskDefs, 0, min(int(n), len(rest)/minTaskBytes+1))
	for i := range int(n) {
		*z = append(*z, TaskDef{})
		t := &(*z)[i]
		if rest, err = t.UnmarshalMsg(rest); err != nil {
			return b, msgp.WrapError(err, i)
		}
		if t.Key == "" {
			return b, fmt.Errorf("wire: task %d of %d in the graph has no key", i, n)
		}
	}

	return rest, nil
}

// Msgsize implements msgp.Sizer.
func (z TaskDefs) Msgsize() int {
	n := msgp.ArrayHeaderSize
	for i := range z {
		n += z[i].Msgsize()
	}
	return n
}

// KeyOfOtherCall returns the message with which clients and the scheduler refuse a call whose CallDigests differ from
// the ones that its key already has.
func KeyOfOtherCall(k Key) string {
	return fmt.Sprintf("key %s already belongs to a different call; use another key, or first release the futures and "+
		"datasets that have this key or depend on it", k)
}
