package record

import (
	"hash/maphash"
	"math/bits"

	"github.com/gdask/gdask/sdk/wire"
)

var seed = maphash.MakeSeed()

// taskIndex finds tasks by key. Every task passes through it in a compaction, and with a
// map, that took several times as long: this table has no pointers to scan, and it grows
// without hashing keys again.
type taskIndex struct {
	order []*Task // in order of first definition
	slots []slot  // open addressing; the length is a power of two
	last  int     // position of the latest result
	spare []Task  // allocated together
}

type slot struct {
	hash     uint32
	position uint32 // in order, plus one; 0 if the slot is free
}

// find returns the task with key k. If there is none, it returns nil, or adds one if add is set.
func (x *taskIndex) find(k wire.Key, add bool) *Task {
	for i := x.last; i < min(x.last+2, len(x.order)); i++ { // records mostly name tasks in order
		if x.order[i].Key == k {
			x.last = i
			return x.order[i]
		}
	}

	if 2*len(x.order) >= len(x.slots) {
		x.rebuild(2 * len(x.order))
	}

	hash := uint32(maphash.String(seed, string(k)))
	mask := uint32(len(x.slots) - 1)
	i := hash & mask
	for ; x.slots[i].position != 0; i = (i + 1) & mask {
		if s := x.slots[i]; s.hash == hash && x.order[s.position-1].Key == k {
			x.last = int(s.position - 1)
			return x.order[x.last]
		}
	}

	if !add {
		return nil
	}

	if len(x.spare) == 0 {
		x.spare = make([]Task, 32)
	}

	t := &x.spare[0]
	x.spare = x.spare[1:]
	t.Key = k
	t.hash = hash

	x.last = len(x.order)
	x.order = append(x.order, t)
	x.slots[i] = slot{hash: hash, position: uint32(len(x.order))}
	return t
}

// rebuild fills a table of more than size slots from order.
func (x *taskIndex) rebuild(size int) {
	x.slots = make([]slot, 1<<bits.Len(uint(max(size, 8))))

	mask := uint32(len(x.slots) - 1)
	for position, t := range x.order {
		i := t.hash & mask
		for x.slots[i].position != 0 {
			i = (i + 1) & mask
		}
		x.slots[i] = slot{hash: t.hash, position: uint32(position + 1)}
	}
}
