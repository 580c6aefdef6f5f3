//go:build amd64 || arm64

package sharedmemory

import (
	"errors"
	"fmt"
	"math"
	"os"
	"runtime"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A process holding a value larger than half its memory limit has no room for a copy. In
// that case Copy moves the value: it copies a chunk of pages, maps the copy over the
// original pages, and repeats. Memory usage never grows by more than the chunks in
// flight.
//
// Code that still holds the old slice sees the same bytes at the same address. It may
// even write to them, which affects only this process. A write can be lost only if it is
// concurrent with the copy, which would be a data race anyway.

// HasRoom reports whether the process can allocate n more bytes. Workers set the Go
// memory limit slightly below their spill threshold. Exceeding it by 25% is still safe,
// and much of the heap may be garbage. Disk.Room applies even if a worker has raised the
// limit for its tasks.
func HasRoom(n int) bool {
	m := []metrics.Sample{
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/gc/gomemlimit:bytes"},
	}
	metrics.Read(m)

	used := m[0].Value.Uint64() - m[1].Value.Uint64()
	limit := m[2].Value.Uint64()
	room := (int64(min(limit, math.MaxInt64/2)) - allowance.Load()) / 4 * 5
	if d := disk.Load(); d != nil && d.Room > 0 {
		room = min(room, d.Room)
	}
	return int64(used)+int64(n)-externalBytes.Load() <= room
}

// externalBytes is the number of bytes that the Go runtime counts as its own but that use
// none of this process's memory: other processes' segments, files on disk, cached pages
// that either were mapped over, and pages replaced by a copy.
var externalBytes atomic.Int64

// isAllocated reports whether b is on the Go heap, as opposed to static data or memory
// allocated by C.
func isAllocated(b []byte) (onHeap bool) {
	defer func() {
		if recover() != nil { // AddCleanup panics for non-Go memory
			onHeap = false
		}
	}()

	c := runtime.AddCleanup(unsafe.SliceData(b), func(struct{}) {}, struct{}{})
	c.Stop()
	return c != runtime.Cleanup{}
}

// bytesBefore returns the offset of b within its first page. Files can be mapped only at
// page boundaries.
func bytesBefore(b []byte) int { return int(addressOf(b)) & (os.Getpagesize() - 1) }

// takeOver copies b into the new segment s and maps the segment over the memory of b. c
// is the slice through which the copy is read. Partial pages at either end of b are not
// replaced, since they also hold other data. On error, b is intact and the segment's
// contents are undefined.
func (s *segment) takeOver(b, c []byte) error {
	reader, err := s.openLocked() // the lock prevents reuse of the segment while b is live
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(reader) }()

	// b[first:last] consists of whole pages.
	page := os.Getpagesize()
	before := bytesBefore(b)
	first := -before & (page - 1)
	last := first + (len(b)-first)&^(page-1)

	headErr := writeAt(s.file, b[:first], before)
	tailErr := writeAt(s.file, b[last:], before+last)
	if err := errors.Join(headErr, tailErr); err != nil {
		return err
	}

	replaced.add(b[first:last])
	defer runtime.KeepAlive(b)

	err = inParallel(last-first, func(from, to int) error {
		from += first
		to += first
		if err := writeAt(s.file, b[from:to], before+from); err != nil {
			return err
		}
		countPages(c[from:to])
		return mapPrivately(b[from:to], reader, before+from)
	})
	if err == nil {
		err = s.openWindow()
	}

	if err != nil {
		return fmt.Errorf("shared memory: %w", err)
	}

	return nil
}

// replacedMemory tracks Go heap pages that have been replaced by the pages of a copy.
// They revert to ordinary memory once they are unreachable.
type replacedMemory struct {
	mu    sync.Mutex
	sizes map[uintptr]int // keyed by address of the first page
}

var replaced = replacedMemory{sizes: map[uintptr]int{}}

// add must be called before the pages are replaced.
func (r *replacedMemory) add(pages []byte) {
	if len(pages) == 0 {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	size, known := r.sizes[addressOf(pages)] // the program may have reused the pages for several values
	r.sizes[addressOf(pages)] = max(size, len(pages))

	growth := int64(max(size, len(pages)) - size)
	externalBytes.Add(growth)
	ownLedger()[ledgerMapped].Add(growth)

	if !known {
		runtime.SetFinalizer(unsafe.SliceData(pages), r.restore)
	}
}

func (r *replacedMemory) restore(first *byte) {
	r.mu.Lock()
	at := uintptr(unsafe.Pointer(first))
	size := r.sizes[at]
	delete(r.sizes, at)
	externalBytes.Add(-int64(size))
	ownLedger()[ledgerMapped].Add(-int64(size))
	r.mu.Unlock()

	process.mu.Lock()
	defer process.mu.Unlock()
	restorePages(unsafe.Slice(first, size))
}
