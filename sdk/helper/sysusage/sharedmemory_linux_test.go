//go:build amd64 || arm64

package sysusage

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"testing"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

// Shared memory is counted once, for the process that created it, and not for its readers.
func TestMemory_SharedCountsForOwner(t *testing.T) {
	const size = 256 << 20
	if os.Getenv("MEMORYWATCH_READER") != "" {
		b, err := sharedmemory.Map(3)
		if err != nil {
			t.Fatal(err)
		}

		fmt.Println(bytes.Count(b, []byte{0}))
		_, _ = os.Stdin.Read(make([]byte, 1)) // block until the test has measured
		runtime.KeepAlive(b)
		return
	}

	sharedmemory.FreeOSMemory() // or the garbage of earlier tests is freed while this one measures
	t.Cleanup(sharedmemory.FreeOSMemory)

	before, err := Memory(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}

	b, err := sharedmemory.Copy(make([]byte, size))
	if err != nil {
		t.Fatal(err)
	}

	written, err := Memory(os.Getpid())
	if err != nil || written-before < size/2 {
		t.Errorf("the owner of %d bytes is charged with %d, %v", size, written-before, err)
	}

	file, _, err := sharedmemory.Open(b)
	if err != nil {
		t.Fatal(err)
	}

	reader := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	reader.Env = append(os.Environ(), "MEMORYWATCH_READER=1")
	f := os.NewFile(uintptr(file), "shared")
	reader.ExtraFiles = []*os.File{f}

	in, err := reader.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}

	out, err := reader.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := reader.Start(); err != nil {
		t.Fatal(err)
	}

	_ = f.Close()
	read := 0
	if _, err := fmt.Fscan(out, &read); err != nil || read != size {
		t.Errorf("the reader has read %d bytes, %v", read, err)
	}
	if used, err := Memory(reader.Process.Pid); err != nil || used > size/2 {
		t.Errorf("the reader of %d bytes is charged with %d, %v", size, used, err)
	}

	bytes.Count(b, []byte{0}) // mapped at different addresses than Copy wrote to
	if used, err := Memory(os.Getpid()); err != nil || used-written > size/2 {
		t.Errorf("the owner is charged with %d more bytes after reading, %v", used-written, err)
	}

	_ = in.Close()
	if err := reader.Wait(); err != nil {
		t.Error(err)
	}
	runtime.KeepAlive(b)
}
