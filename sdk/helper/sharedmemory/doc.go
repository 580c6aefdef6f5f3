// Package sharedmemory lets processes on the same machine map the same pages, so that
// large values do not have to be sent.
//
// A value's memory is owned by the process that created it with [Allocate] or [Copy].
// Other processes receive a file descriptor from [Open] over any Unix socket and pass it
// to [Map]. The memory is then immutable, and stays readable even after the owner exits.
// The kernel frees it when the last process that holds it exits for any reason.
//
// Files on disk are shared the same way: a process maps a read-only file and passes it on
// with [Open]. The kernel loads its pages on demand and evicts them under memory
// pressure, so reading such memory can fail; see [ReadError].
//
// Shared memory behaves like any other Go memory and is freed once it is unreachable. The
// owner keeps freed memory for a few seconds to reuse it, since faulting in new memory
// costs several times as much as copying into used memory; see [ReleaseUnused].
//
// Only 64-bit Linux is supported. On other platforms, functions return [ErrUnsupported]
// and values are sent instead.
//
// The implementation maps files over memory allocated by the Go runtime. This works with
// the Go releases we test, but is not guaranteed for later ones. [Disable] and the
// [Env] environment variable are escape hatches in case it breaks.
//
// # Garbage collection
//
// Go frees only memory that it allocated, which is why files are mapped over heap pages.
// The garbage collector tracks the uses of a value within a process, and the kernel
// counts the processes. Code that only passes a value from one process to another knows
// when it is done, and frees the memory immediately; see [Own].
//
// # When values are shared
//
// A large result stays on the Go heap until another process needs it. It then moves to
// shared memory, where its owner also reads it. Large frames from the network are read
// directly into shared memory, so they can be passed on without a copy. If that memory is
// new, they are written to its file instead, because faulting in each page takes longer
// than the transfer.
//
// # Low memory
//
// A worker may hold a value larger than half its memory limit, so reading a value must
// not require a second copy; see [Copy]. A process has room for up to 25% more than the
// Go memory limit, which workers set for themselves and their program hosts.
//
// Received or decompressed data that does not fit goes to a file in the worker's
// directory and, like spilled values, does not count as memory. So does data that would
// leave no room for a second value of its size, since a task may produce one while others
// still read the first. If the disk is also full, the transfer waits a few seconds and
// then fails with an error that reports the sizes.
package sharedmemory

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/gdask/gdask/sdk/helper/units"
)

// Env is the environment variable that, when set to false, disables shared memory in a
// process and its children. It also sets the corresponding configuration key.
const Env = "GDASK_CLUSTER__SHARED_MEMORY"

// isDisabled reports whether shared memory is disabled.
func isDisabled() bool { return disabled.Load() || disabledByEnv() }

var disabled atomic.Bool

var disabledByEnv = sync.OnceValue(func() bool {
	return slices.Contains([]string{"false", "no", "off", "0"}, strings.ToLower(strings.TrimSpace(os.Getenv(Env))))
})

// Disable disables shared memory in this process and in any children it starts later,
// so that they send all values and map no files. It must be called before any memory is
// shared.
func Disable() {
	disabled.Store(true)
	_ = os.Setenv(Env, "false") // fails only for invalid names
}

// fileName is the memfd name shown by the operating system.
const fileName = "gdask"

// ErrUnsupported indicates that this platform or process cannot share memory.
var ErrUnsupported = errors.New("shared memory is not available")

// NoRoomError is returned when a value fits neither in this process's memory nor on disk.
type NoRoomError struct {
	Size, Limit int64 // in bytes; Limit is this process's Go memory limit
	Err         error // disk error
}

// Error implements error.
func (e *NoRoomError) Error() string {
	return fmt.Sprintf("cannot allocate %s in memory (limit %s, shared with other values) or on disk: %v; raise the memory "+
		"limit, free up disk space, or split the value", units.FormatBytes(e.Size), units.FormatBytes(e.Limit), e.Err)
}

// Unwrap returns the disk error.
func (e *NoRoomError) Unwrap() error { return e.Err }

// Disk provides file-backed storage for a process with limited memory.
type Disk struct {
	Room    int64                                     // bytes of memory the process may use; if 0, see HasRoom
	Reserve func(bytes int64) (dir string, err error) // called before a file is created
	Free    func(bytes int64)                         // called once this process no longer uses the file
}

// DiskAt returns a Disk that stores files in dir with no size limit.
func DiskAt(dir string) *Disk {
	return &Disk{Reserve: func(int64) (string, error) { return dir, nil }, Free: func(int64) {}}
}
