//go:build amd64 || arm64

package sharedmemory

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

// collect runs the garbage collector until done returns true.
func collect(t *testing.T, what string, done func() bool) {
	t.Helper()

	testprofile.Eventually(t, what, func() bool {
		if done() {
			return true
		}
		runtime.GC()
		return false
	})
}

func segmentsInUse() int {
	process.mu.Lock()
	defer process.mu.Unlock()
	return len(process.inUse)
}

func pattern(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i ^ i>>8 ^ i>>16)
	}
	return b
}

// share returns b as another process would map it.
func share(t *testing.T, b []byte) []byte {
	t.Helper()

	file, offset, err := Open(b)
	if err != nil {
		t.Fatal(err)
	}

	m, err := Map(file)
	if err != nil {
		t.Fatal(err)
	}
	return m[offset:][:len(b)]
}

// Reused memory must trigger garbage collections even though the runtime did not allocate it.
func TestReuse_TriggersGC(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // disable automatic collections

	const size, times = 16 << 20, 200
	inUse := func() (bytes int, collecting bool) {
		process.mu.Lock()
		defer process.mu.Unlock()
		return process.inUseBytes, process.collecting
	}

	most := 0
	for range times {
		if _, err := Allocate(size); err != nil {
			t.Fatal(err)
		}
		bytes, collecting := inUse()
		for most = max(most, bytes); collecting; _, collecting = inUse() {
			runtime.Gosched()
		}
	}

	if most > times/2*size {
		t.Errorf("%d MB were in use at the same time, all of them unused", most>>20)
	}
}

func writeFails(b []byte) (failed bool) {
	defer runtime.KeepAlive(b) // Contains only finds memory that is still reachable
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if e, ok := recover().(interface{ Addr() uintptr }); ok {
			failed = Contains(e.Addr())
		}
	}()

	b[len(b)/2]++
	return false
}

func TestReaders_ShareReadOnlyPages(t *testing.T) {
	want := pattern(3<<20 + 17)
	made, err := Allocate(len(want))
	if err != nil {
		t.Fatal(err)
	}
	copy(made, want)

	part := share(t, made[5:len(made)-5])
	copied, err := Copy(want)
	if err != nil {
		t.Fatal(err)
	}

	again := share(t, share(t, copied)) // forwarded by a reader
	for name, b := range map[string][]byte{"made": made, "copied": copied, "again": again} {
		if !bytes.Equal(b, want) {
			t.Error(name, "has another content")
		}
		if !writeFails(b) {
			t.Error(name, "can be changed")
		}
	}

	if !bytes.Equal(part, want[5:len(want)-5]) || !writeFails(part) {
		t.Error("a part has another content, or can be changed")
	}
	if _, _, err := Open(want); !errors.Is(err, ErrUnsupported) {
		t.Errorf("other memory can be opened: %v", err)
	}
}

func TestReuse_AfterLastReader(t *testing.T) {
	collect(t, "memory of other tests is free", func() bool { return segmentsInUse() == 0 })
	const size = 5 << 20

	segmentOf := func(b []byte) *segment {
		process.mu.Lock()
		defer process.mu.Unlock()
		i, _ := process.find(addressOf(b))
		return process.inUse[i]
	}

	isFree := func(s *segment) func() bool {
		return func() bool {
			process.mu.Lock()
			defer process.mu.Unlock()
			return s.pages != nil
		}
	}

	b, err := Copy(pattern(size))
	if err != nil {
		t.Fatal(err)
	}

	first := segmentOf(b)
	reader, _, err := Open(b) // simulate a descriptor in flight
	if err != nil {
		t.Fatal(err)
	}

	collect(t, "the owner has no use for the memory", isFree(first))
	b, err = Copy(pattern(size))
	if err != nil {
		t.Fatal(err)
	}

	second := segmentOf(b)
	if second == first {
		t.Fatal("memory was used again while somebody could read it")
	}

	if err := unix.Close(reader); err != nil {
		t.Fatal(err)
	}

	c, err := Allocate(size)
	if err != nil {
		t.Fatal(err)
	}
	if segmentOf(c) != first {
		t.Error("memory that nobody reads was not used again")
	}

	c[0] = 1 // memory from Allocate is writable
	runtime.KeepAlive(b)
}

func TestRelease_Unused(t *testing.T) {
	for range 3 {
		b, err := Copy(pattern(1 << 20))
		if err != nil {
			t.Fatal(err)
		}
		share(t, b)
	}

	collect(t, "no segment is left", func() bool {
		FreeOSMemory()
		process.mu.Lock()
		defer process.mu.Unlock()
		return process.count == 0 && len(process.pages) == 0
	})

	for range 20 { // let the runtime reuse the pages
		b := make([]byte, 2<<20)
		b[len(b)/2] = 1
	}
}

// Unused memory counts as used until it is released.
func TestRelease_ImmediatelyOnFree(t *testing.T) {
	FreeOSMemory() // clean up after other tests

	for range 20 {
		before := segments()
		func() {
			for range 8 {
				b, err := Allocate(1 << 20)
				if err != nil {
					t.Fatal(err)
				}
				clear(b)
			}
		}()

		FreeOSMemory()
		if left := segments() - before; left > 0 {
			t.Fatalf("%d segments are left", left)
		}
	}
}

func TestRelease_WithoutGC(t *testing.T) {
	func() {
		b, err := Allocate(1 << 20)
		if err != nil {
			t.Fatal(err)
		}
		clear(b)
	}()

	unused := func() int {
		process.mu.Lock()
		defer process.mu.Unlock()
		return len(process.free[1<<20])
	}

	process.mu.Lock()
	process.noCacheUntil = time.Time{} // set by other tests
	process.mu.Unlock()

	collect(t, "nobody uses it", func() bool { return unused() > 0 })
	FreeUnused()
	if unused() > 0 {
		t.Error("it is kept")
	}
}

// segments returns the number of segments in this process.
func segments() int {
	process.mu.Lock()
	defer process.mu.Unlock()
	return process.count
}

// Memory freed by one collection must not count until the next, or the worker would pause
// unnecessarily.
func TestRelease_UnderMemoryPressure(t *testing.T) {
	b, err := Allocate(1 << 20)
	if err != nil {
		t.Fatal(err)
	}

	clear(b)

	process.mu.Lock()
	process.check.Stop() // the timer would release the memory a second later
	process.noCacheUntil = time.Now().Add(time.Hour)
	before := process.count
	process.mu.Unlock()
	defer func() {
		process.mu.Lock()
		defer process.mu.Unlock()
		process.noCacheUntil = time.Time{}
		process.check.Reset(checkInterval)
	}()

	runtime.KeepAlive(b)
	collect(t, "the memory is given back", func() bool {
		process.mu.Lock()
		defer process.mu.Unlock()
		return process.count < before
	})
}

func TestFiles_RejectHostile(t *testing.T) {
	sealed := func(size int64) func() (int, error) {
		return func() (int, error) {
			file, err := unix.MemfdCreate("x", unix.MFD_ALLOW_SEALING)
			if err == nil {
				err = unix.Ftruncate(file, size)
			}
			if err == nil {
				_, err = unix.FcntlInt(uintptr(file), unix.F_ADD_SEALS, unix.F_SEAL_SHRINK)
			}
			return file, err
		}
	}

	for name, open := range map[string]func() (int, error){
		"can become shorter": func() (int, error) { return unix.MemfdCreate("x", unix.MFD_ALLOW_SEALING) },
		"no memory":          func() (int, error) { return unix.Open("/dev/null", unix.O_RDONLY, 0) },
		"empty":              sealed(0),
		"huge":               sealed(1 << 50),
	} {
		file, err := open()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Map(file); err == nil {
			t.Errorf("%s: it was mapped", name)
		}
		if _, err := unix.FcntlInt(uintptr(file), unix.F_GETFD, 0); err == nil {
			t.Errorf("%s: the file is still open", name)
		}
	}
}

// A killed reader must not prevent the owner from reusing the memory.
func TestRelease_KilledReader(t *testing.T) {
	if os.Getenv("SHAREDMEMORY_READER") != "" {
		if _, err := Map(3); err != nil {
			t.Fatal(err)
		}
		_, _ = os.Stdout.WriteString("mapped\n")
		select {}
	}

	b, err := Copy(pattern(100_000))
	if err != nil {
		t.Fatal(err)
	}

	file, _, err := Open(b)
	if err != nil {
		t.Fatal(err)
	}

	reader := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	reader.Env = append(os.Environ(), "SHAREDMEMORY_READER=1")
	f := os.NewFile(uintptr(file), "shared "+strconv.Itoa(file))
	reader.ExtraFiles = []*os.File{f}

	out, err := reader.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := reader.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 7)); err != nil {
		t.Fatal(err)
	}

	_ = f.Close()

	process.mu.Lock()
	i, _ := process.find(addressOf(b))
	s := process.inUse[i]
	process.mu.Unlock()

	if !s.hasReaders() {
		t.Error("the reader does not count")
	}

	_ = reader.Process.Kill()
	_ = reader.Wait()
	if s.hasReaders() {
		t.Error("a killed reader still counts")
	}
	runtime.KeepAlive(b)
}
