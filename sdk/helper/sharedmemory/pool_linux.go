//go:build amd64 || arm64

package sharedmemory

import (
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// cacheTTL is how long unused memory is cached for reuse. Without the cache, a
	// transfer every few seconds would always need new memory, which can cost ten times
	// as much as the transfer itself.
	cacheTTL = 15 * time.Second

	// segmentLimit keeps the process below Linux's limit of 65,530 mappings. Each segment
	// needs up to four.
	segmentLimit = 4096
)

// maxSegments returns the segment limit for this process. Each segment is an open file,
// and descriptors must be left for connections. Above the limit, values are copied and
// sent.
var maxSegments = sync.OnceValue(func() int {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return int(min(segmentLimit, limit.Cur/4))
})

// pool tracks all of the process's segments.
type pool struct {
	mu     sync.Mutex
	inUse  []*segment         // sorted by start address
	free   map[int][]*segment // our own segments by size; other processes may still be reading them
	pages  map[int][][]byte   // pages of unmapped foreign segments, by size
	count  int                // number of segments in inUse and free
	freeAt time.Time          // when pages were last added

	// noCacheUntil is when caching resumes. See FreeOSMemory.
	noCacheUntil time.Time
	limit        int64 // see SetMemoryLimit; 0 if it was never called
	collector
}

var process = pool{free: map[int][]*segment{}, pages: map[int][][]byte{}}

// Allocate returns n uninitialized bytes of shared memory. They become read-only once
// passed to Open.
func Allocate(n int) ([]byte, error) {
	if !CanShare() {
		return nil, ErrUnsupported
	}

	process.mu.Lock()
	defer process.mu.Unlock()

	s, err := process.takeFree(roundUp(n))
	if err != nil {
		return nil, err
	}
	if err := s.allow(true, s.pages); err != nil {
		return nil, err
	}
	return process.use(s)[:n:n], nil
}

// Open returns a file descriptor that another process can use to map b, and the offset of
// b in the file. The memory becomes read-only. The caller must close the descriptor after
// sending it. Open returns ErrUnsupported if b is not shared memory.
func Open(b []byte) (file, offset int, err error) {
	process.mu.Lock()
	defer process.mu.Unlock()

	address := addressOf(b)
	s := process.findShared(address)
	if s == nil {
		return -1, 0, ErrUnsupported
	}

	offset = int(address - s.start)

	if s.own() {
		if err := s.allow(false, s.pagesAround(b)); err != nil {
			return -1, 0, err
		}
	}

	file, err = s.openForReader()
	return file, offset, err
}

// Map returns the contents of a descriptor from another process's Open, or of a read-only
// file on disk. The result must not be modified. Map returns a copy if this process has
// too many files or mappings, or if shared memory is disabled. It takes ownership of
// file.
func Map(file int) ([]byte, error) {
	size, err := checkFile(file)
	if err != nil {
		return nil, errors.Join(err, unix.Close(file))
	}
	if b := process.mapFile(file, size); b != nil {
		return b, nil
	}

	b, err := readFile(file, size)
	return b, errors.Join(err, unix.Close(file))
}

// mapFile maps file. It returns nil if shared memory is disabled or the process has too
// many segments or mappings.
func (p *pool) mapFile(file, size int) []byte {
	if isDisabled() {
		return nil
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if p.count >= maxSegments() {
		return nil
	}

	s := &segment{file: file, size: roundUp(size), external: true}
	s.pages = p.takePages(s.size)
	if mapOver(s.pages[:size], file, unix.PROT_READ) != nil {
		restorePages(s.pages)
		return nil
	}

	if _, err := unix.FcntlInt(uintptr(file), unix.F_GET_SEALS, 0); err == nil { // only files in memory have seals
		s.report(usage{mapped: int64(s.size)})
	}

	p.count++
	return p.use(s)[:size:size]
}

// Contains reports whether address is in shared memory. It is used to explain faults in
// functions that write to it.
func Contains(address uintptr) bool {
	process.mu.Lock()
	defer process.mu.Unlock()
	return process.findShared(address) != nil
}

// takeFree returns an unused segment.
func (p *pool) takeFree(size int) (*segment, error) {
	if s := p.takeCached(size); s != nil {
		return s, nil
	}
	return p.takeNew(size, false)
}

// takeCached returns a cached segment, or nil if none is available.
func (p *pool) takeCached(size int) *segment {
	free := p.free[size]
	for i, s := range slices.Backward(free) {
		if !s.hasReaders() {
			p.free[size] = slices.Delete(free, i, i+1)
			return s
		}
	}
	return nil
}

func (p *pool) takeNew(size int, replaces bool) (*segment, error) {
	if p.count >= maxSegments() {
		return nil, ErrUnsupported
	}

	pages := p.takePages(size)
	s, err := newSegment(size, pages, replaces)
	if err != nil {
		restorePages(pages)
		return nil, err
	}

	p.count++
	return s, nil
}

func (p *pool) takePages(size int) []byte {
	free := p.pages[size]
	if len(free) == 0 {
		return newPages(size)
	}

	pages := free[len(free)-1]
	p.pages[size] = slices.Delete(free, len(free)-1, len(free))
	externalBytes.Add(-int64(size)) // the caller usually adds them again, so the limit stays
	return pages
}

// use returns a segment's pages. The segment returns to the pool once they are unreachable.
func (p *pool) use(s *segment) []byte {
	pages := s.pages
	s.pages = nil
	s.start = addressOf(pages)
	i, _ := p.find(s.start)
	p.inUse = slices.Insert(p.inUse, i, s)

	if s.external {
		p.addExternal(s.size)
	}

	onUnreachable(pages, func(pages []byte) { p.reclaim(s, pages, false) })
	p.recordAllocation(s.size)
	return pages
}

// find returns the index in inUse of the segment containing address, or the index where
// it would be inserted.
func (p *pool) find(address uintptr) (int, bool) {
	return slices.BinarySearchFunc(p.inUse, address, func(s *segment, address uintptr) int {
		switch {
		case address < s.start:
			return 1
		case address >= s.start+uintptr(s.size):
			return -1
		}
		return 0
	})
}

// reclaim reclaims a segment that this process no longer uses. If its owners freed
// it, it no longer counts toward the next collection.
func (p *pool) reclaim(s *segment, pages []byte, freed bool) {
	reusable := s.own() && s.freeDisk == nil
	if !reusable {
		// Close it after unlocking, since freeing an unlinked file's blocks is slow.
		defer func() { _ = s.close() }()
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	i, _ := p.find(s.start)
	p.inUse = slices.Delete(p.inUse, i, i+1)
	p.inUseBytes -= s.size

	if freed {
		p.allocated = max(0, p.allocated-s.size)
	}

	now := time.Now()
	if reusable {
		s.pages = pages
		s.freeSince = now
		p.free[s.size] = append(p.free[s.size], s)
	} else {
		restorePages(pages) // they still count as elsewhere, since they use no memory
		p.count--
		p.pages[s.size] = append(p.pages[s.size], pages)
		p.freeAt = now
	}

	if now.Before(p.noCacheUntil) {
		p.trimFree()
	}
}

// trimFree releases memory that has been unused for cacheTTL. The caller must hold p.mu.
func (p *pool) trimFree() {
	now := time.Now()
	cacheTTL := cacheTTL
	if now.Before(p.noCacheUntil) {
		cacheTTL = 0
	}

	p.releaseFree(func(s *segment) bool { return now.Sub(s.freeSince) >= cacheTTL })
}

// releaseFree releases the cached segments that have expired. The caller must hold p.mu.
func (p *pool) releaseFree(expired func(*segment) bool) {
	for size, free := range p.free {
		free = slices.DeleteFunc(free, func(s *segment) bool {
			if !expired(s) {
				return false
			}
			restorePages(s.pages)
			_ = s.close() // existing readers keep their mappings
			p.count--
			return true
		})

		p.free[size] = free
		if len(free) == 0 {
			delete(p.free, size)
		}
	}
}

// forgetPages leaves the cached pages of unmapped segments to the garbage collector. They
// use no memory, so they are kept while memory is scarce: allocating them again would
// trigger collections. The caller must hold p.mu.
func (p *pool) forgetPages() {
	for size, free := range p.pages {
		p.addExternal(-size * len(free))
	}
	clear(p.pages)
}
