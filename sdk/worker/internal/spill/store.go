package spill

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"
	"weak"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/wire"
)

var errFull = errors.New("spill limit reached (distributed.worker.memory.max-spill)")

// store writes encoded values to disk, one file each. It is safe for concurrent use.
type store struct {
	dir         string
	maxBytes    int64 // limit on the total file size; 0 means unlimited
	compression Compression
	speed       speed
	failed      atomic.Bool  // a write has failed, perhaps because the disk was full
	unsampled   atomic.Int64 // remaining skippedSamples
	meter       meter
	lastFile    atomic.Int64
	janitor     janitor

	mu      sync.Mutex
	dirMade bool
	bytes   int64
	removed []removedFile // unlinked files that still count toward the limit
}

// removedFile is an unlinked file that occupies disk space until the last process unmaps it.
type removedFile struct {
	file *os.File
	size int64
}

// newStore returns a store that creates its directory on first write.
func newStore(dir string, maxBytes int64, compression Compression) *store {
	return &store{dir: dir, maxBytes: maxBytes, compression: compression}
}

// file is one value on disk.
type file struct {
	store    *store
	path     string
	size     int64
	mappable bool // has large frames that can be used directly from the file

	reading sync.Mutex
	mapping weak.Pointer[byte] // first byte of the mapping, while it is in use
}

func (s *store) write(data wire.Opaque) (*file, error) {
	parts := make([]part, 0, 1+len(data.Frames))
	for _, b := range append([][]byte{data.Raw}, data.Frames...) {
		parts = append(parts, part{size: len(b), data: b})
	}
	mayCompress := s.mayCompress()
	return s.create(func(w *fileWriter) error { return w.write(parts, mayCompress) })
}

// create returns the new file that fill writes. It leaves nothing behind if that fails.
func (s *store) create(fill func(w *fileWriter) error) (*file, error) {
	start := time.Now()
	name := strconv.FormatInt(s.lastFile.Add(1), 10)
	w := &fileWriter{store: s, path: filepath.Join(s.dir, name)}

	err := sharedmemory.CatchReadError(func() error { return fill(w) })
	if w.file != nil {
		err = errors.Join(err, w.file.Close())
	}

	if err != nil {
		s.free(w.size)
		_ = os.Remove(w.path) // may not exist
		if !errors.Is(err, errors.ErrUnsupported) {
			s.failed.Store(true)
		}
		return nil, fmt.Errorf("spill: %w", err)
	}

	s.speed.add(w.size, w.writing)
	s.meter.add(diskWrite, w.size, time.Since(start)-w.compressing)
	return &file{store: s, path: w.path, size: w.size, mappable: w.mappable}, nil
}

// reserve accounts for size more bytes of a file that has already reserved before bytes.
// It creates the directory if necessary.
func (s *store) reserve(before, size int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.freeUnmapped()
	if limit := s.maxBytes; limit > 0 && s.bytes+size > limit {
		return fmt.Errorf("cannot write %d bytes with %d of %d bytes in use: %w",
			before+size, s.bytes-before, limit, errFull)
	}

	if !s.dirMade {
		if err := os.MkdirAll(s.dir, 0o700); err != nil {
			return err
		}
		s.dirMade = true
		s.janitor.watch(s.dir)
	}

	s.bytes += size
	return nil
}

func (s *store) free(size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes -= size
}

func (s *store) freeWhenUnmapped(removed *os.File, size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removed = append(s.removed, removedFile{file: removed, size: size})
	s.freeUnmapped()
}

// freeUnmapped stops counting removed files that are no longer mapped by any process. The
// caller must hold s.mu.
func (s *store) freeUnmapped() {
	s.removed = slices.DeleteFunc(s.removed, func(r removedFile) bool {
		if hasReaders(r.file) {
			return false
		}
		s.bytes -= r.size
		_ = r.file.Close() // nothing was written
		return true
	})
}

// read returns the stored value, or an error if the file has been altered. Callers share
// one mapping, which the garbage collector removes.
func (f *file) read() (wire.Opaque, error) { return f.readWith(f.sharedMapping) }

// readAlone is like read, but nothing else uses the memory of the result.
func (f *file) readAlone() (wire.Opaque, error) { return f.readWith(f.mapped) }

func (f *file) readWith(mapping func() ([]byte, error)) (data wire.Opaque, err error) {
	f.reading.Lock()
	defer f.reading.Unlock()

	start := time.Now()
	err = sharedmemory.CatchReadError(func() error {
		content, err := f.content(mapping)
		if err != nil {
			return err
		}

		f.store.meter.add(diskRead, f.size, time.Since(start))
		data, err = f.store.unpack(content)
		if f.isMapped() {
			copySmallParts(&data, content)
		}
		return err
	})
	if err != nil {
		return wire.Opaque{}, fmt.Errorf("spill: %s: %w", f.path, err)
	}
	return data, nil
}

// isMapped reports whether the file is memory-mapped rather than read. Compressed files
// are also mapped.
func (f *file) isMapped() bool { return f.size >= wire.MinShared }

// content returns the file's contents.
func (f *file) content(mapping func() ([]byte, error)) ([]byte, error) {
	if f.isMapped() {
		return mapping()
	}
	return readFile(f.path, f.size)
}

// sharedMapping is like mapped, but reuses a mapping that is still in use.
func (f *file) sharedMapping() ([]byte, error) {
	if first := f.mapping.Value(); first != nil {
		return unsafe.Slice(first, f.size), nil
	}

	content, err := f.mapped()
	if err == nil {
		f.mapping = weak.Make(unsafe.SliceData(content))
	}
	return content, err
}

// copySmallParts copies everything but large frames out of a mapped file, because the
// code that reads those parts cannot recover from a disk error. The msgpack data also
// stays mapped if there is no room to copy it.
func copySmallParts(data *wire.Opaque, content []byte) {
	if len(data.Raw) < wire.MinShared || sharedmemory.HasRoom(len(data.Raw)) {
		data.Raw = copyFrom(content, data.Raw)
	}

	for i, f := range data.Frames {
		if len(f) < wire.MinShared {
			data.Frames[i] = copyFrom(content, f)
		}
	}
}

// copyFrom returns a copy of part if it lies within content. A decompressed part is
// returned as is.
func copyFrom(content, part []byte) []byte {
	offset := uintptr(unsafe.Pointer(unsafe.SliceData(part))) - uintptr(unsafe.Pointer(unsafe.SliceData(content)))
	if offset > uintptr(len(content)) {
		return part
	}
	return bytes.Clone(part)
}

// remove deletes the file. Its size counts toward the limit until no process has it mapped.
func (f *file) remove() error {
	var opened *os.File
	if f.mappable && f.store.maxBytes > 0 {
		opened, _ = fsutil.OpenForLock(f.path) // os.Remove reports any problem with the file
	}

	if opened == nil {
		f.store.free(f.size)
	} else {
		f.store.freeWhenUnmapped(opened, f.size)
	}

	if err := os.Remove(f.path); err != nil {
		return fmt.Errorf("spill: %w", err)
	}
	return nil
}
