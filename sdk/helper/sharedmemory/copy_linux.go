//go:build amd64 || arm64

package sharedmemory

import (
	"runtime"
	"sync"
	"sync/atomic"
)

const (
	// copyStep is the number of bytes copied at a time. A copy cannot be preempted and
	// new memory is slow to fill, so a large copy would stall every goroutine when a
	// garbage collection starts. Smaller copies are slower, because the runtime then also
	// reads the old contents of the destination.
	copyStep = 1 << 20

	// maxCopiers limits the goroutines that copy one value. More do not help on most machines.
	maxCopiers = 4
)

// Copy returns an immutable copy of b in shared memory. It never exceeds the process's
// memory limit: if there is no room for both, the copy replaces the pages of b. If that
// is not possible, Copy returns ErrUnsupported.
func Copy(b []byte) ([]byte, error) { return CopyPart(b, len(b)) }

// CopyPart is like Copy for one of several parts of a value that are copied in sequence.
// whole is the size of the entire value. There must be room for copies of all parts,
// since none is freed until the last has been copied.
func CopyPart(b []byte, whole int) ([]byte, error) {
	if !CanShare() {
		return nil, ErrUnsupported
	}

	p := &process

	p.mu.Lock()
	s := p.takeCached(roundUp(len(b)))

	// Without a cached segment or room for a new one, the copy must replace the pages of b.
	moves := s == nil && !HasRoom(whole)
	skipped := 0
	if moves {
		p.freeUnusedLocked()
		if _, shared := p.find(addressOf(b)); shared || !isAllocated(b) {
			p.mu.Unlock()
			return nil, ErrUnsupported
		}
		skipped = bytesBefore(b)
	}

	var err error
	if s == nil {
		s, err = p.takeNew(roundUp(skipped+len(b)), moves)
	}
	if err == nil {
		err = s.allow(false, s.pages)
	}

	if err != nil {
		p.mu.Unlock()
		return nil, err
	}

	copied := p.use(s)[skipped:][:len(b):len(b)]
	p.mu.Unlock()

	if moves {
		return copied, s.takeOver(b, copied)
	}

	return copied, inParallel(len(b), func(from, to int) error {
		copy(s.window[from:], b[from:to])
		return nil
	})
}

// inParallel calls f concurrently on chunks of an n-byte range. Two CPUs copy twice as
// fast as one, especially into new memory.
func inParallel(n int, f func(from, to int) error) error {
	var next atomic.Int64 // offset of the next chunk
	var failed atomic.Pointer[error]
	work := func() {
		for failed.Load() == nil {
			end := int(next.Add(copyStep))
			from := end - copyStep
			if from >= n {
				return
			}

			if err := f(from, min(end, n)); err != nil {
				failed.Store(&err)
			}
		}
	}

	var others sync.WaitGroup
	for range min(maxCopiers, runtime.GOMAXPROCS(0), n/copyStep) - 1 {
		others.Go(work)
	}

	work()
	others.Wait()
	if err := failed.Load(); err != nil {
		return *err
	}

	return nil
}
