// Package keytable implements a hash table from task keys to values stored inline. It
// replaces a map where there may be millions of keys: the index contains no pointers, so
// the garbage collector does not scan it, and values are laid out contiguously in
// insertion order.
package keytable

import (
	"bytes"
	"hash/maphash"
	"iter"

	"github.com/gdask/gdask/sdk/wire"
)

// slabSize is the number of values allocated at a time. A slab is freed once all of its
// values have been removed and are no longer referenced.
const slabSize = 32

// minEntries is the minimum index size. It must be a power of two.
const minEntries = 16

// Table maps keys to values. It is not safe for concurrent use, even by readers. A pointer to a value
// remains valid after the value is removed, because its memory is never reused.
type Table[V any] struct {
	key     func(*V) wire.Key
	seed    maphash.Seed
	entries []entry // linear probing; length is a power of two
	shift   uint    // right shift that maps a hash to its first probe position
	n       int
	slabs   []*slab[V] // nil for freed slabs
	free    []uint32   // slab numbers available for reuse
	current uint32     // slab that new values are allocated from
	used    uint32     // slots used in the current slab
	recent  *slab[V]   // slab in which Get last found a value; nil if it has been freed
}

// entry records the location of a value. It is empty if at is 0.
type entry struct{ hash, at uint32 }

type slab[V any] struct {
	values [slabSize]V
	tags   [slabSize]byte // tagOf each value's hash, or 0 if the slot is unused or its value was removed
	live   int
}

// tagOf returns a part of a hash that is never 0.
func tagOf(hash uint32) byte { return max(byte(hash), 1) }

// New returns an empty table. The key function extracts the key from a value.
func New[V any](key func(*V) wire.Key) *Table[V] {
	t := &Table[V]{key: key, seed: maphash.MakeSeed(), used: slabSize}
	t.resize(minEntries)
	return t
}

// Len returns the number of keys.
func (t *Table[V]) Len() int { return t.n }

// Get returns the value for k, or nil if there is none.
func (t *Table[V]) Get(k wire.Key) *V {
	h := t.hash(k)

	// In a large table, each probe of the index is a cache miss. Tasks mostly run and finish in the order in which
	// they were added, so the next key is usually in the same slab as the last.
	if s := t.recent; s != nil {
		if i := bytes.IndexByte(s.tags[:], tagOf(h)); i >= 0 && t.key(&s.values[i]) == k {
			return &s.values[i]
		}
	}

	if at := t.entries[t.find(h, k)].at; at != 0 {
		t.recent = t.slabs[at/slabSize]
		return t.value(at)
	}
	return nil
}

// Add allocates a new value for k, replacing any existing one. The caller must store the
// key in the value before using the table again.
func (t *Table[V]) Add(k wire.Key) *V {
	if 4*(t.n+1) > 3*len(t.entries) {
		t.resize(2 * len(t.entries))
	}

	h := t.hash(k)
	e := &t.entries[t.find(h, k)]
	if e.at == 0 {
		t.n++
	} else {
		t.freeValue(e.at)
	}

	*e = entry{hash: h, at: t.allocate(h)}
	return t.value(e.at)
}

// Remove removes v. It returns false if the key of v is absent or maps to a different value.
func (t *Table[V]) Remove(v *V) bool {
	k := t.key(v)
	i := t.find(t.hash(k), k)
	at := t.entries[i].at
	if at == 0 || t.value(at) != v {
		return false
	}

	t.freeValue(at)
	t.removeEntry(i)

	t.n--
	if len(t.entries) > minEntries && 8*t.n < len(t.entries) {
		t.resize(len(t.entries) / 2)
	}
	return true
}

// All returns an iterator over the values in unspecified order. The table must not be
// modified during iteration.
func (t *Table[V]) All() iter.Seq[*V] {
	return func(yield func(*V) bool) {
		for _, e := range t.entries {
			if e.at != 0 && !yield(t.value(e.at)) {
				return
			}
		}
	}
}

// Part returns an iterator over about n values starting at the cursor from, and the
// cursor of the next part. Iteration starts at 0 and is complete when next is 0. If the
// table is modified between calls, values may be skipped or repeated.
func (t *Table[V]) Part(from, n int) (part iter.Seq[*V], next int) {
	from = min(max(from, 0), len(t.entries))
	end := min(from+max(n, 1), len(t.entries))
	if end < len(t.entries) {
		next = end
	}

	entries := t.entries[from:end]
	return func(yield func(*V) bool) {
		for _, e := range entries {
			if e.at != 0 && !yield(t.value(e.at)) {
				return
			}
		}
	}, next
}

func (t *Table[V]) hash(k wire.Key) uint32 { return uint32(maphash.String(t.seed, string(k)) >> 32) }

func (t *Table[V]) value(at uint32) *V { return &t.slabs[at/slabSize].values[at%slabSize] }

// find returns the index of the entry for k, or of the empty entry where k would be inserted.
func (t *Table[V]) find(h uint32, k wire.Key) int {
	mask := len(t.entries) - 1
	for i := int(h >> t.shift); ; i = (i + 1) & mask {
		e := t.entries[i]
		if e.at == 0 || (e.hash == h && t.key(t.value(e.at)) == k) {
			return i
		}
	}
}

// removeEntry clears entry i and shifts back any later entries that probing could no
// longer reach.
func (t *Table[V]) removeEntry(i int) {
	mask := len(t.entries) - 1
	for j := (i + 1) & mask; t.entries[j].at != 0; j = (j + 1) & mask {
		first := int(t.entries[j].hash >> t.shift)
		if (j-first)&mask >= (j-i)&mask {
			t.entries[i] = t.entries[j]
			i = j
		}
	}
	t.entries[i] = entry{}
}

// resize rebuilds the index with size entries.
func (t *Table[V]) resize(size int) {
	old := t.entries
	t.entries = make([]entry, size)
	clear(t.entries) // a new page that is read before it is written faults twice

	t.shift = 32
	for n := size; n > 1; n /= 2 {
		t.shift--
	}

	for _, e := range old {
		if e.at == 0 {
			continue
		}

		i := int(e.hash >> t.shift)
		for t.entries[i].at != 0 {
			i = (i + 1) & (size - 1)
		}
		t.entries[i] = e
	}
}

// allocate returns the location for a new value. Location 0 is reserved to mark empty entries.
func (t *Table[V]) allocate(hash uint32) uint32 {
	if t.used == slabSize {
		t.nextSlab()
	}
	t.slabs[t.current].live++
	t.slabs[t.current].tags[t.used] = tagOf(hash)
	t.used++
	return t.current*slabSize + t.used - 1
}

func (t *Table[V]) nextSlab() {
	t.release(t.current)

	if end := len(t.free) - 1; end >= 0 {
		t.current = t.free[end]
		t.free = t.free[:end]
	} else {
		t.current = uint32(len(t.slabs))
		t.slabs = append(t.slabs, nil)
	}

	t.slabs[t.current] = new(slab[V])
	t.used = 0
	if t.current == 0 {
		t.used = 1
	}
}

func (t *Table[V]) freeValue(at uint32) {
	n := at / slabSize
	t.slabs[n].live--
	t.slabs[n].tags[at%slabSize] = 0
	if n != t.current {
		t.release(n)
	}
}

// release frees slab n if it holds no live values.
func (t *Table[V]) release(n uint32) {
	if int(n) < len(t.slabs) && t.slabs[n] != nil && t.slabs[n].live == 0 {
		if t.recent == t.slabs[n] {
			t.recent = nil
		}
		t.slabs[n] = nil
		t.free = append(t.free, n)
	}
}
