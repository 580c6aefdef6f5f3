//go:build python && linux && (amd64 || arm64)

package gdaskprogram_test

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// numbersFrom returns 8 MB of numbers, encoded in shared memory.
func numbersFrom(t *testing.T, first float64) wire.Opaque {
	t.Helper()
	x := make([]float64, 1_000_000)
	for i := range x {
		x[i] = first + float64(i)
	}
	o, err := task.EncodeValue(x)
	if err == nil {
		o.Frames[1], err = sharedmemory.Copy(o.Frames[1])
	}
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// use calls a function with v as its input.
func (p *program) use(function string, v wire.Opaque) programhost.Result {
	p.Helper()
	run := p.call(function, wire.StrKey("x"))
	run.Inputs = []programhost.Input{{Key: wire.StrKey("x"), Value: v}}
	return p.run(run)[0]
}

// fileOf returns the inode of the file mapped at b, or "0" if there is none.
func fileOf(t *testing.T, b []byte) string {
	t.Helper()
	maps, err := os.Open("/proc/self/maps")
	if err != nil {
		t.Fatal(err)
	}
	defer maps.Close()
	address := uintptr(unsafe.Pointer(unsafe.SliceData(b)))
	for lines := bufio.NewScanner(maps); lines.Scan(); {
		var start, end uintptr
		if _, err := fmt.Sscanf(lines.Text(), "%x-%x", &start, &end); err == nil && start <= address && address < end {
			return strings.Fields(lines.Text())[4]
		}
	}
	t.Fatal("the memory is not mapped")
	return ""
}

func TestArraysAreOnTheSamePages(t *testing.T) {
	for _, sends := range []bool{false, true} { // true simulates an older worker
		p := startOf(t, "testdata/functions.py", sends)
		in := numbersFrom(t, 1)
		if got, want := p.value(p.use("file_of", in), reflect.TypeFor[string]()), fileOf(t, in.Frames[1]); (got == want) == sends {
			t.Errorf("sent: %v; the argument is in file %s, and in %s here", sends, got, want)
		}
		if r := p.use("write", in); r.Outcome != programhost.Failed || r.Failure.Text != "ValueError: assignment destination is read-only" {
			t.Errorf("writing into the argument gives %+v", r.Failure)
		}
		back := p.use("second_half", in)
		for range 2 { // the second fetch copies nothing
			got := p.encoded(back.Run).Frames[1]
			if want := in.Frames[1][len(in.Frames[1])/2:]; !slices.Equal(got, want) {
				t.Error("a part of the argument comes back with another content")
			}
			if isSame := fileOf(t, got) == fileOf(t, in.Frames[1]); isSame == sends {
				t.Errorf("sent: %v; a part of the argument comes back in the same file: %v", sends, isSame)
			}
		}
		made := p.run(p.call("nested", 100_000))[0]
		first, second := p.encoded(made.Run), p.encoded(made.Run)
		if isSame := fileOf(t, first.Frames[1]) == fileOf(t, second.Frames[1]) && fileOf(t, first.Frames[1]) != "0"; isSame == sends {
			t.Errorf("sent: %v; a result is copied once: %v", sends, isSame)
		}
		v, err := task.DecodeValue(second, reflect.TypeFor[map[string][][]float64]())
		if m := v.(map[string][][]float64); err != nil || len(m["x"][0]) != 100_000 || m["x"][0][99_999] != 99_999 {
			t.Errorf("got %d arrays, %v", len(m["x"]), err)
		}
	}
}

func TestSharingCanBeSwitchedOff(t *testing.T) {
	shares := sharedmemory.CanShare() // fixed for the lifetime of this process
	if p := start(t, "testdata/functions.py"); p.hello.SharedMemory != shares {
		t.Errorf("a program shares memory: %v, want %v", p.hello.SharedMemory, shares)
	}
	t.Setenv(sharedmemory.Env, "false")
	if p := start(t, "testdata/functions.py"); p.hello.SharedMemory {
		t.Error("the variable does not switch it off")
	}
}

// A value that the worker has spilled to disk is not copied either.
func TestValuesOnDiskAreReadInTheirFile(t *testing.T) {
	in := numbersFrom(t, 1)
	path := filepath.Join(t.TempDir(), "value")
	if err := os.WriteFile(path, append(make([]byte, 1000), in.Frames[1]...), 0o400); err != nil {
		t.Fatal(err)
	}
	file, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	mapped, err := sharedmemory.Map(file)
	if err != nil {
		t.Fatal(err)
	}
	in.Frames[1] = mapped[1000:]
	p := start(t, "testdata/functions.py")
	if got, want := p.value(p.use("file_of", in), reflect.TypeFor[string]()), fileOf(t, mapped); got != want {
		t.Errorf("the argument is in file %s, not in %s", got, want)
	}
	if got := p.value(p.use("total", in), reflect.TypeFor[float64]()); got != 500_000_500_000.0 {
		t.Errorf("the sum is %v", got)
	}
}

// A second process that needs a value shares the first one's memory, and the program's
// functions can still use the value.
func TestObjectsAreCopiedOnce(t *testing.T) {
	p := start(t, "testdata/functions.py")
	for description, call := range map[string]programhost.Run{
		"DataFrame of 100000, last 99999.0": p.call("table", 100_000), "bytes of 1000000, last 7": p.call("filled_bytes", 7, 1_000_000),
	} {
		made := p.run(call)[0]
		var places []string
		for range 2 {
			frames := p.encoded(made.Run).Frames
			i := slices.IndexFunc(frames, func(f []byte) bool { return len(f) >= wire.MinShared })
			places = append(places, fileOf(t, frames[i]))
		}
		if places[0] != places[1] || places[0] == "0" {
			t.Errorf("%s: the value comes in the files %v", description, places)
		}
		use := p.call("describe", wire.StrKey("x"))
		use.Inputs = []programhost.Input{{Key: wire.StrKey("x"), Handle: made.Run}}
		if got := p.value(p.run(use)[0], reflect.TypeFor[string]()); got != description {
			t.Errorf("another function gets a %s, want a %s", got, description)
		}
		if got := p.value(p.use("describe", p.encoded(made.Run)), reflect.TypeFor[string]()); got != description {
			t.Errorf("another program gets a %s, want a %s", got, description)
		}
	}
}

// Freeing a released value must not depend on Python's garbage collector, which may not
// run for minutes.
func TestReleasedValuesAreFreedAtOnce(t *testing.T) {
	for _, sends := range []bool{false, true} {
		p := startOf(t, "testdata/functions.py", sends)
		for range 3 {
			made := p.run(p.call("watch", 100_000))[0]
			p.encoded(made.Run)
			p.send(p.work, &programhost.ToHost{Release: []uint64{made.Run}, Runs: []programhost.Run{p.call("watched_left")}})
			if left := p.value(p.results(1)[0], reflect.TypeFor[int]()); left != 0 {
				t.Errorf("sent: %v; %d arrays are still there", sends, left)
			}
		}
	}
}

// Shared memory is reused once it has no readers.
func TestManyTransfersLeaveNoFiles(t *testing.T) {
	p := start(t, "testdata/functions.py")
	before := of[int](p, "open_files")
	for i := range 40 {
		first := float64(i)
		sum := p.use("total", numbersFrom(t, first))
		if got, want := p.value(sum, reflect.TypeFor[float64]()), 1_000_000*first+499_999_500_000; got != want {
			t.Fatalf("the sum is %v, want %v", got, want)
		}
		for _, function := range []string{"filled", "filled_bytes"} {
			r := p.run(p.call(function, i, 1<<20))[0]
			frame := p.encoded(r.Run).Frames[1]
			if len(frame) != 1<<20 || frame[0] != byte(i) || frame[1<<20-1] != byte(i) {
				t.Fatalf("%s: got %d bytes", function, len(frame))
			}
			p.send(p.control, &programhost.ToHost{Release: []uint64{r.Run}}) // same connection as the request below, to keep them in order
		}
		runtime.GC()
	}
	p.send(p.control, &programhost.ToHost{Request: &programhost.Request{ID: 1, Op: programhost.OpCollectGarbage}})
	p.receive(p.control)
	if after := of[int](p, "open_files"); after > before {
		t.Errorf("%d files are open, and %d before", after, before)
	}
}

// Values beyond the process's open file limit are copied instead of shared.
func TestMoreValuesThanFiles(t *testing.T) {
	p := start(t, "testdata/functions.py")
	of[any](p, "limit_files", 64)
	var runs []programhost.Run
	for i := range 40 {
		r := p.use("echo_array", numbersFrom(t, float64(i)))
		made := p.run(p.call("filled", i, 1<<20))[0]
		if v := p.encoded(made.Run); v.Frames[1][7] != byte(i) {
			t.Fatalf("array %d begins with %d", i, v.Frames[1][7])
		}
		sum := p.call("total", wire.StrKey("x"))
		sum.Inputs = []programhost.Input{{Key: wire.StrKey("x"), Handle: r.Run}}
		runs = append(runs, sum)
	}
	for i, run := range runs {
		if got, want := p.value(p.run(run)[0], reflect.TypeFor[float64]()), 1_000_000*float64(i)+499_999_500_000; got != want {
			t.Fatalf("the sum is %v, want %v", got, want)
		}
	}
}

// After a function has used up all file descriptors, large values are sent over the socket.
func TestValuesForAProgramWithoutFreeFiles(t *testing.T) {
	p := start(t, "testdata/functions.py")
	of[any](p, "open_all_files")
	r := p.use("total", numbersFrom(t, 1))
	if r.Outcome != programhost.NotReceived || !strings.Contains(r.Failure.Text, "too many open files") {
		t.Errorf("got %+v, %+v", r, r.Failure)
	}
	p.work.PauseSharing()
	if got := p.value(p.use("total", numbersFrom(t, 1)), reflect.TypeFor[float64]()); got != 500_000_500_000.0 {
		t.Errorf("without files, the sum is %v", got)
	}
	made := p.run(p.call("filled", 5, 1<<20))[0]
	if v := p.encoded(made.Run); !bytes.Equal(v.Frames[1], bytes.Repeat([]byte{5}, 1<<20)) {
		t.Error("a result has another content")
	}
	of[any](p, "close_files")
	if got := p.value(p.use("total", numbersFrom(t, 1)), reflect.TypeFor[float64]()); got != 500_000_500_000.0 {
		t.Errorf("afterwards the sum is %v", got)
	}
}

func TestValuesOutliveTheProgram(t *testing.T) {
	p := start(t, "testdata/functions.py")
	frame := p.encoded(p.run(p.call("filled", 5, 1<<20))[0].Run).Frames[1]
	if err := p.control.Close(); err != nil {
		t.Fatal(err)
	}
	p.printed("exit functions run")
	<-p.ended
	if n := bytes.Count(frame, []byte{5}); len(frame) != 1<<20 || n != len(frame) {
		t.Errorf("%d of %d bytes are still right", n, len(frame))
	}
}

// Copying an array larger than half the memory limit would get the process killed, so the
// array is sent without a copy.
func TestWithoutRoomAnArrayIsSent(t *testing.T) {
	p := startOf(t, "testdata/functions.py", false)
	for files, limit := range []int64{1, 1 << 40} { // low limit first: existing shared memory could be reused
		p.send(p.work, &programhost.ToHost{HeapLimit: limit})
		r := p.run(p.call("ramp", 1_000_000))[0]
		if x, ok := p.value(r, reflect.TypeFor[[]float64]()).([]float64); !ok || len(x) != 1_000_000 || x[999_999] != 999_999 {
			t.Errorf("with a limit of %d bytes, another array comes", limit)
		}
		if got := p.value(p.run(p.call("shared_files"))[0], reflect.TypeFor[int]()); got != files {
			t.Errorf("with a limit of %d bytes, there are %d files of shared memory, want %d", limit, got, files)
		}
		p.send(p.work, &programhost.ToHost{Release: []uint64{r.Run}})
	}
}
