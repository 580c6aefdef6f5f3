package sharedspec

import (
	"bytes"
	"hash/maphash"
	"slices"
	"strings"
	"unsafe"
	"weak"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/specparts"
)

const (
	minInterned = 4 << 10 // bytes
	maxFrames   = 4096    // that an Interner remembers
	maxHeads    = 8

	// minMargin is the number of bytes at each end of a head that are left to the task, for its key and
	// small arguments. If they are not enough, larger margins are tried.
	minMargin  = 256
	anchorSize = 32

	barrierPrefix = "shuffle-barrier-" // the scheduler reads the run specs of these tasks
)

// An Interner makes equal bytes of separately encoded run specs the same memory. It compares
// frames as a whole. It also finds a common middle in heads, which hold the values that are not in separate
// frames: the msgpack value of a Go call, or the header frame with a Python task's pickle.
//
// It keeps nothing alive, and is not safe for concurrent use. The zero value is ready to use.
type Interner struct {
	frames map[uint64]weakBytes // by sample
	heads  []head               // most recently used first
}

type head struct {
	weakBytes
	isPart bool // it is the common middle of earlier heads, rather than a whole one
}

// Intern replaces the run specs of n tasks with equivalent ones that share memory with earlier tasks.
// A run spec whose head was split becomes a reference to a [specparts.Spec]. task may return nil.
func (in *Interner) Intern(n int, task func(i int) *wire.TaskDef) {
	var interned map[Memory][]byte // saves comparing a linked part for each of its tasks
	for i := range n {
		t := task(i)
		if t == nil || t.RunSpec.Nbytes() < minInterned || strings.Contains(string(t.Key), barrierPrefix) {
			continue
		}
		if interned == nil {
			interned = map[Memory][]byte{}
		}

		in.internFrames(&t.RunSpec, interned)
		if Is(t.RunSpec) {
			continue
		}

		whole := specparts.Of(t.RunSpec)
		if split := in.splitHead(whole); len(split) > len(whole) {
			t.RunSpec = wire.Opaque{Ref: split}
		}
	}
}

func (in *Interner) internFrames(spec *wire.Opaque, interned map[Memory][]byte) {
	for i, frame := range spec.Frames {
		if i == 0 || len(frame) < minInterned {
			continue
		}

		same, ok := interned[MemoryOf(frame)]
		if !ok {
			key := sample(frame)
			same = in.frames[key].bytes()
			if !bytes.Equal(same, frame) {
				same = frame
				in.remember(key, makeWeak(frame))
			}
			interned[MemoryOf(frame)] = same
		}
		spec.Frames[i] = same
	}
}

// Borrow returns the pieces of a run spec whose frames are a caller's memory, which may change
// between tasks. A frame below limit bytes that recurs is replaced with a shared copy.
func (in *Interner) Borrow(spec wire.Opaque, limit int) specparts.Spec {
	s := specparts.Of(spec)
	for i := 2; i < len(s); i++ { // skips the head
		frame := s[i].Data
		if len(frame) < minInterned || len(frame) >= limit {
			continue
		}

		key := sample(frame)
		known, recurs := in.frames[key]
		if !recurs {
			in.remember(key, weakBytes{})
			continue
		}

		same := known.bytes()
		if !bytes.Equal(same, frame) {
			same = bytes.Clone(frame)
			in.remember(key, makeWeak(same))
		}
		s[i] = specparts.Piece{Data: same, Shared: true}
	}

	return in.splitHead(s)
}

func (in *Interner) remember(key uint64, frame weakBytes) {
	if in.frames == nil || len(in.frames) >= maxFrames {
		in.frames = map[uint64]weakBytes{}
	}
	in.frames[key] = frame
}

// splitHead cuts a large head into three pieces if it shares its middle with a recent one.
func (in *Interner) splitHead(s specparts.Spec) specparts.Spec {
	at := 0
	if len(s) > 1 && len(s[0].Data) < minInterned {
		at = 1
	}

	data := s[at].Data
	if len(data) < minInterned {
		return s
	}

	for i, earlier := range in.heads {
		part, offset := earlier.commonPart(data)
		if part == nil {
			continue
		}

		in.heads = slices.Insert(slices.Delete(in.heads, i, i+1), 0, head{makeWeak(part), true})
		return slices.Concat(s[:at], specparts.Spec{
			{Data: bytes.Clone(data[:offset])}, // copies, so that the rest of data is freed
			{Data: part, Continues: true, Shared: true},
			{Data: bytes.Clone(data[offset+len(part):]), Continues: true},
		}, s[at+1:])
	}

	in.heads = slices.Insert(in.heads[:min(len(in.heads), maxHeads-1)], 0, head{weakBytes: makeWeak(data)})
	return s
}

// commonPart returns a middle of h that occurs in data, and its offset there. It returns nil if there is none.
func (h head) commonPart(data []byte) (part []byte, offset int) {
	earlier := h.bytes()
	if h.isPart && earlier != nil && len(earlier) >= len(data)/4 {
		offset = find(data, earlier, minMargin)
		if offset >= 0 {
			return earlier, offset
		}
	}

	for margin := minMargin; margin <= len(earlier)/4; margin *= 4 {
		part = earlier[margin : len(earlier)-margin]
		if len(part) < len(data)/4 {
			break
		}

		offset = find(data, part, margin)
		if offset >= 0 {
			return part, offset
		}
	}
	return nil, 0
}

// find returns an offset of part in data, or -1. It tries only a few likely offsets, since it must be cheap for
// unrelated data. margin is the number of bytes that probably surround part on each side.
func find(data, part []byte, margin int) int {
	last := len(data) - len(part)
	if last < 0 {
		return -1
	}

	const maxSearched = 64 << 10
	anchored := bytes.Index(data[:min(last, maxSearched)+anchorSize], part[:anchorSize])

	for _, offset := range [...]int{margin, last - margin, anchored, last / 2} {
		if offset >= 0 && offset <= last && bytes.HasPrefix(data[offset:], part) {
			return offset
		}
	}
	return -1
}

// Memory identifies the memory of a slice that is not empty, and keeps it alive.
type Memory struct {
	start *byte
	Size  int
}

// MemoryOf returns the identity of data.
func MemoryOf(data []byte) Memory { return Memory{start: &data[0], Size: len(data)} }

// Sightings remembers recent pieces without keeping them alive. It may forget any of them.
type Sightings [4096]uint64

// Add reports whether it has seen this memory with this content before.
func (s *Sightings) Add(data []byte) bool {
	mark := sample(data) ^ maphash.Comparable(seed, &data[0])
	slot := &s[mark%uint64(len(s))]

	seen := *slot == mark
	*slot = mark
	return seen
}

var seed = maphash.MakeSeed()

// sample hashes the length and a few evenly spaced windows of data, which has at least [specparts.MinSize] bytes.
func sample(data []byte) uint64 {
	const windows = 16

	var picked [windows * anchorSize]byte
	step := (len(data) - anchorSize) / (windows - 1)
	for i := range windows {
		copy(picked[i*anchorSize:][:anchorSize], data[i*step:])
	}
	return maphash.Bytes(seed, picked[:]) + uint64(len(data))
}

// weakBytes is a slice that does not keep its memory alive.
type weakBytes struct {
	start weak.Pointer[byte]
	size  int
}

func makeWeak(data []byte) weakBytes { return weakBytes{start: weak.Make(&data[0]), size: len(data)} }

// bytes returns nil if the memory was freed.
func (w weakBytes) bytes() []byte {
	start := w.start.Value()
	if start == nil {
		return nil
	}
	return unsafe.Slice(start, w.size)
}
