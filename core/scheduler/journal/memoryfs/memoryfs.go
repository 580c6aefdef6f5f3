// Package memoryfs keeps a journal's files in memory, for tests. It simulates crashes, full
// disks and failing I/O.
package memoryfs

import (
	"bytes"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"syscall"
	"testing/fstest"
)

// Handle is an open file.
type Handle = interface {
	io.ReaderAt
	io.WriteCloser
	Sync() error
}

// FS is a directory in memory that knows what would survive a power failure.
type FS struct {
	mu       sync.Mutex
	names    map[string]*file
	durable  map[string]*file
	capacity int                         // 0 means unlimited
	hook     func(op, name string) error // called before each operation
}

type file struct {
	fs           *FS
	name         string // when it was created
	data, synced []byte
}

// New returns a directory that holds the given files.
func New(files map[string][]byte) *FS {
	m := &FS{names: map[string]*file{}}
	for name, data := range files {
		data = slices.Clip(data)
		m.names[name] = &file{fs: m, name: name, data: data, synced: data}
	}
	m.durable = maps.Clone(m.names)
	return m
}

// SetFaults limits the total size of the files, unless capacity is 0, and sets a function
// that can block or fail each operation.
func (m *FS) SetFaults(capacity int, hook func(op, name string) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.capacity = capacity
	m.hook = hook
}

// Crash is a way in which a process stops writing.
type Crash int

// Kinds of crash.
const (
	Killed       Crash = iota // the files keep everything that was written
	LostAll                   // a power failure that keeps only what was synced
	LostContents              // one that keeps all changes to the directory
)

// After returns the files as a crash would leave them. Their contents are not copied.
func (m *FS) After(c Crash) map[string][]byte {
	m.mu.Lock()
	defer m.mu.Unlock()

	files := map[string][]byte{}
	names := m.names
	if c == LostAll {
		names = m.durable
	}

	for name, f := range names {
		files[name] = f.synced
		if c == Killed {
			files[name] = f.data
		}
	}
	return files
}

func (m *FS) used() (n int) {
	for _, f := range m.names {
		n += len(f.data)
	}
	return n
}

func (m *FS) do(op, name string, fn func() error) error {
	m.mu.Lock()
	hook := m.hook
	m.mu.Unlock()

	if hook != nil {
		if err := hook(op, name); err != nil {
			return err
		}
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	return fn()
}

func (m *FS) with(op, name string, fn func(*file)) error {
	return m.do(op, name, func() error {
		if m.names[name] == nil {
			return fs.ErrNotExist
		}
		fn(m.names[name])
		return nil
	})
}

// Claim implements journal.FileSystem.
func (m *FS) Claim() (bool, error) { return false, nil }

// Unlock implements journal.FileSystem.
func (m *FS) Unlock() {}

// List implements journal.FileSystem.
func (m *FS) List() (infos []fs.FileInfo, err error) {
	err = m.do("list", "", func() error {
		for _, name := range slices.Sorted(maps.Keys(m.names)) {
			info, _ := fstest.MapFS{name: {Data: m.names[name].data}}.Stat(name)
			infos = append(infos, info)
		}
		return nil
	})
	return infos, err
}

// Open implements journal.FileSystem.
func (m *FS) Open(name string) (h Handle, err error) {
	err = m.with("open", name, func(f *file) { h = f })
	return h, err
}

// Create implements journal.FileSystem.
func (m *FS) Create(name string) (Handle, error) {
	f := &file{fs: m, name: name}
	err := m.do("create", name, func() error {
		if m.names[name] != nil {
			return fs.ErrExist
		}
		if m.capacity > 0 && m.used() >= m.capacity {
			return syscall.ENOSPC
		}

		m.names[name] = f
		return nil
	})
	return f, err
}

// Stat implements journal.FileSystem.
func (m *FS) Stat(name string) error { return m.with("stat", name, func(*file) {}) }

// Truncate implements journal.FileSystem.
func (m *FS) Truncate(name string, size int64) error {
	return m.with("truncate", name, func(f *file) {
		f.data = f.data[:size:size]
		f.synced = f.data
	})
}

// Rename implements journal.FileSystem.
func (m *FS) Rename(from, to string) error {
	return m.with("rename", from, func(f *file) {
		delete(m.names, from)
		m.names[to] = f
	})
}

// Remove implements journal.FileSystem.
func (m *FS) Remove(name string) error {
	return m.with("remove", name, func(*file) {
		delete(m.names, name)
		delete(m.durable, name) // the worst order in which changes can reach the disk
	})
}

// Sync implements journal.FileSystem.
func (m *FS) Sync() error {
	return m.do("sync directory", "", func() error {
		m.durable = maps.Clone(m.names)
		return nil
	})
}

// Destroy implements journal.FileSystem.
func (m *FS) Destroy() error {
	return m.do("destroy", "", func() error {
		clear(m.names)
		clear(m.durable)
		return nil
	})
}

func (f *file) Close() error { return nil }

func (f *file) ReadAt(b []byte, offset int64) (n int, err error) {
	err = f.fs.do("read", f.name, func() (err error) {
		n, err = bytes.NewReader(f.data).ReadAt(b, offset)
		return err
	})
	return n, err
}

func (f *file) Write(b []byte) (n int, err error) {
	err = f.fs.do("write", f.name, func() error {
		n = len(b)
		if f.fs.capacity > 0 {
			n = max(min(n, f.fs.capacity-f.fs.used()), 0)
		}
		f.data = append(f.data, b[:n]...)

		if n < len(b) {
			return syscall.ENOSPC
		}
		return nil
	})
	return n, err
}

func (f *file) Sync() error {
	return f.fs.do("sync", f.name, func() error {
		f.synced = f.data
		return nil
	})
}
