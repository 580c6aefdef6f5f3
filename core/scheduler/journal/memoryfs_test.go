package journal

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/fstest"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// memoryFS is a directory in memory that knows what would survive a power failure.
type memoryFS struct {
	mu       sync.Mutex
	names    map[string]*memoryFile
	durable  map[string]*memoryFile
	capacity int                         // 0 means unlimited
	hook     func(op, name string) error // called before each operation
}

type memoryFile struct {
	fs           *memoryFS
	name         string // when it was created
	data, synced []byte
}

func newFS(files map[string][]byte) *memoryFS {
	m := &memoryFS{names: map[string]*memoryFile{}}
	for name, data := range files {
		data = slices.Clip(data)
		m.names[name] = &memoryFile{m, name, data, data}
	}
	m.durable = maps.Clone(m.names)
	return m
}

func (m *memoryFS) set(capacity int, hook func(op, name string) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.capacity, m.hook = capacity, hook
}

type crash int

const (
	killed       crash = iota
	lostAll            // a power failure that keeps only what was synced
	lostContents       // one that keeps all changes to the directory
)

// after returns the files as a crash would leave them.
func (m *memoryFS) after(c crash) map[string][]byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	files, names := map[string][]byte{}, m.names
	if c == lostAll {
		names = m.durable
	}
	for name, f := range names {
		if files[name] = f.synced; c == killed {
			files[name] = f.data
		}
	}
	return files
}

func (m *memoryFS) used() (n int) {
	for _, f := range m.names {
		n += len(f.data)
	}
	return n
}

func (m *memoryFS) do(op, name string, fn func() error) error {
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

func (m *memoryFS) with(op, name string, fn func(*memoryFile)) error {
	return m.do(op, name, func() error {
		if m.names[name] == nil {
			return fs.ErrNotExist
		}
		fn(m.names[name])
		return nil
	})
}

func (m *memoryFS) claim() (bool, error) { return false, nil }
func (m *memoryFS) unlock()              {}

func (m *memoryFS) list() (infos []fs.FileInfo, err error) {
	err = m.do("list", "", func() error {
		for _, name := range slices.Sorted(maps.Keys(m.names)) {
			info, _ := fstest.MapFS{name: {Data: m.names[name].data}}.Stat(name)
			infos = append(infos, info)
		}
		return nil
	})
	return infos, err
}

func (m *memoryFS) open(name string) (h handle, err error) {
	err = m.with("open", name, func(f *memoryFile) { h = f })
	return h, err
}

func (m *memoryFS) create(name string) (handle, error) {
	f := &memoryFile{fs: m, name: name}
	return f, m.do("create", name, func() error {
		if m.names[name] != nil {
			return fs.ErrExist
		} else if m.capacity > 0 && m.used() >= m.capacity {
			return syscall.ENOSPC
		}
		m.names[name] = f
		return nil
	})
}

func (m *memoryFS) stat(name string) error { return m.with("stat", name, func(*memoryFile) {}) }

func (m *memoryFS) truncate(name string, size int64) error {
	return m.with("truncate", name, func(f *memoryFile) { f.data, f.synced = f.data[:size:size], f.data[:size:size] })
}

func (m *memoryFS) rename(from, to string) error {
	return m.with("rename", from, func(f *memoryFile) {
		delete(m.names, from)
		m.names[to] = f
	})
}

func (m *memoryFS) remove(name string) error {
	return m.with("remove", name, func(*memoryFile) {
		delete(m.names, name)
		delete(m.durable, name) // the worst order in which changes can reach the disk
	})
}

func (m *memoryFS) sync() error {
	return m.do("sync directory", "", func() error {
		m.durable = maps.Clone(m.names)
		return nil
	})
}

func (m *memoryFS) destroy() error {
	return m.do("destroy", "", func() error {
		clear(m.names)
		clear(m.durable)
		return nil
	})
}

func (f *memoryFile) Close() error { return nil }

func (f *memoryFile) ReadAt(b []byte, offset int64) (n int, err error) {
	err = f.fs.do("read", f.name, func() (err error) {
		n, err = bytes.NewReader(f.data).ReadAt(b, offset)
		return err
	})
	return n, err
}

func (f *memoryFile) Write(b []byte) (n int, err error) {
	err = f.fs.do("write", f.name, func() error {
		if n = len(b); f.fs.capacity > 0 {
			n = max(min(n, f.fs.capacity-f.fs.used()), 0)
		}
		if f.data = append(f.data, b[:n]...); n < len(b) {
			return syscall.ENOSPC
		}
		return nil
	})
	return n, err
}

func (f *memoryFile) Sync() error {
	return f.fs.do("sync", f.name, func() error {
		f.synced = f.data
		return nil
	})
}

func tryOpen(t testing.TB, m *memoryFS) (*Journal, Recovered, error) {
	t.Helper()
	return open(t.Context(), m, Options{Directory: "memory", Log: hclog.NewNullLogger()})
}

// start opens and begins a journal.
func start(t testing.TB, m *memoryFS) *Journal {
	t.Helper()
	j, _, err := tryOpen(t, m)
	must(t, err)
	j.Begin()
	return j
}

func recovered(t testing.TB, files map[string][]byte) Recovered {
	t.Helper()
	_, r, err := tryOpen(t, newFS(files))
	must(t, err)
	return r
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// save appends a group and waits for its acknowledgment.
func save(j *Journal, records ...record.Record) {
	done := make(chan struct{})
	j.Append(records)
	j.AfterSync(true, func() { close(done) })
	<-done
}

// step returns group number i of a series. Each adds a task and a table entry.
func step(i int) []record.Record {
	k := wire.IntKey(int64(i))
	return []record.Record{
		&record.Graph{Client: "c", Tasks: []wire.TaskDef{{Key: k, RunSpec: wire.StringOpaque("spec")}}},
		&record.Want{Client: "c", Keys: []wire.Key{k}},
		record.Platforms.Put(fmt.Sprint(i), nil),
	}
}

// steps returns how many groups of the series r has, and fails unless they are the first ones, and whole.
func steps(t testing.TB, r Recovered) int {
	t.Helper()
	tasks, entries := r.State.Tasks(), record.Platforms.All(r.State)
	if len(tasks) != len(entries) {
		t.Fatalf("%d tasks, but %d entries", len(tasks), len(entries))
	}
	for i, task := range tasks {
		if task.Key != wire.IntKey(int64(i)) || task.Definition.RunSpec.Text() != "spec" || entries[i].Key != fmt.Sprint(i) {
			t.Fatalf("step %d is %v, %v", i, task, entries[i])
		}
	}
	return len(tasks)
}

// only returns the name of the one file of a kind.
func only(t testing.TB, files map[string][]byte, kind string) string {
	t.Helper()
	names := slices.DeleteFunc(slices.Collect(maps.Keys(files)), func(name string) bool { return !strings.HasSuffix(name, "."+kind) })
	if len(names) != 1 {
		t.Fatalf("files of kind %s: %v", kind, names)
	}
	return names[0]
}

// edited returns files with other data in one of them.
func edited(files map[string][]byte, name string, data []byte) map[string][]byte {
	files = maps.Clone(files)
	files[name] = data
	return files
}
