package loop

import (
	"math"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/sharedspec"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/specparts"
)

const (
	// A worker is given no more parts to keep once it has this many bytes, or this share of its memory limit.
	maxKeptBytes    = 256 << 20
	keptMemoryShare = 1.0 / 8

	// maxBorrowedBytes limits the arguments of an in-process client that the loop compares for each task.
	maxBorrowedBytes = 64 << 20

	// A part is dropped once this many checks in a row have found that its latest task has finished.
	// The delay bridges the gaps in a loop that waits for each result.
	maxIdleChecks     = 3
	partCheckInterval = time.Second
)

// sharedParts is what the loop knows about the parts that run specs share; see package specparts.
type sharedParts struct {
	sightings sharedspec.Sightings
	borrowed  sharedspec.Interner // for the calls of in-process clients
	kept      map[*workerConn]*keptParts
	checked   time.Time
	last      int64 // the latest part's number
}

// keptParts lists the parts that one worker keeps.
type keptParts struct {
	parts map[sharedspec.Memory]*keptPart
	bytes int
}

type keptPart struct {
	number     int64
	latestTask wire.Key
	idleChecks int
}

// mayShare reports whether a task is large enough to have a piece that is worth keeping.
func mayShare(ct *wire.ComputeTask) bool {
	_, inPieces := ct.RunSpec.Ref.(specparts.Spec)
	return inPieces || ct.RunSpec.Nbytes() >= specparts.MinSize ||
		(ct.Item != nil && len(ct.Item.Environment) >= specparts.MinSize)
}

// shareParts replaces the shared pieces of a task with references to the parts that the worker keeps.
// borrowed says that the frames are the memory of an in-process client.
func (k *workerConn) shareParts(ct *wire.ComputeTask, borrowed bool) {
	if k.byRef { // the worker reads the scheduler's own memory, which any task may share
		pieces := slices.Clone(sharedspec.Pieces(ct.RunSpec))
		for i := range pieces {
			pieces[i].Shared = true
		}
		ct.RunSpec = wire.Opaque{Ref: pieces}
		return
	}

	// Mapping a frame costs nothing, whereas a kept one must be copied for each Go function, which could modify it.
	limit := math.MaxInt
	if k.sharesMemory && ct.Runtime != "" {
		limit = wire.MinShared
	}

	shared := &k.l.sharedParts
	var pieces specparts.Spec
	if borrowed {
		pieces = shared.borrowed.Borrow(ct.RunSpec, min(limit, maxBorrowedBytes))
	} else {
		pieces = sharedspec.Pieces(ct.RunSpec)
	}

	if ct.Item != nil {
		pieces = append(pieces, specparts.Piece{Data: ct.Item.Environment})
		ct.Item.Environment = nil
	}

	ct.RunSpec = specparts.Pack(pieces, func(p specparts.Piece) int64 {
		mayRecur := !borrowed && len(p.Data) < limit
		if len(p.Data) < specparts.MinSize || (!p.Shared && !mayRecur) {
			return 0
		}
		return k.keep(p, ct.Key)
	})
}

// keep returns the number under which the worker keeps a piece, and sends the piece if it is new. It returns 0 if
// the piece is not known to be shared, or if the worker has no room for it.
func (k *workerConn) keep(p specparts.Piece, task wire.Key) int64 {
	shared := &k.l.sharedParts
	memory := sharedspec.MemoryOf(p.Data)

	kept := shared.kept[k]
	if kept == nil || kept.parts[memory] == nil {
		isShared := p.Shared || shared.sightings.Add(p.Data)
		if !isShared || (kept != nil && kept.bytes >= k.roomForParts()) {
			return 0
		}

		if kept == nil {
			kept = shared.add(k)
		}
		shared.last++
		kept.parts[memory] = &keptPart{number: shared.last}
		kept.bytes += memory.Size
		k.queue(specparts.KeepMessage(shared.last, p.Data))
	}

	part := kept.parts[memory]
	part.latestTask = task
	part.idleChecks = 0
	return part.number
}

func (s *sharedParts) add(k *workerConn) *keptParts {
	if s.kept == nil {
		s.kept = map[*workerConn]*keptParts{}
	}

	s.kept[k] = &keptParts{parts: map[sharedspec.Memory]*keptPart{}}
	return s.kept[k]
}

func (k *workerConn) roomForParts() int {
	limit := float64(k.worker.Registration.MemoryLimit)
	if limit <= 0 {
		return maxKeptBytes
	}
	return int(min(limit*keptMemoryShare, maxKeptBytes))
}

// dropIdleParts frees the parts that no task has needed for a while, on the workers and here.
func (l *Loop) dropIdleParts(now time.Time) {
	shared := &l.sharedParts
	if now.Sub(shared.checked) < partCheckInterval {
		return
	}
	shared.checked = now

	for k, kept := range shared.kept {
		for memory, part := range kept.parts {
			part.idleChecks++
			if s, known := l.Machine().State(part.latestTask); known && s == state.Processing {
				part.idleChecks = 0
			}

			isOversized := memory.Size > k.roomForParts() // it cannot be spilled
			if part.idleChecks >= maxIdleChecks || (isOversized && part.idleChecks > 0) {
				delete(kept.parts, memory)
				kept.bytes -= memory.Size
				k.queue(specparts.DropMessage(part.number))
			}
		}

		if len(kept.parts) == 0 {
			delete(shared.kept, k)
		}
	}
}
