package engine

import (
	"fmt"
	"os"
	osexec "os/exec"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/garbage"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/wire"
)

// In a worker that runs Dask tasks, values only pass through this process, and Python cannot
// reuse what it keeps. So it keeps as little as is cheap to get back.

// maxSpareMemoryAge is how long unused shared memory waits for another transfer while there is work.
const maxSpareMemoryAge = 400 * time.Millisecond

// opReceiveShards is the request with which Dask workers send each other shuffle data.
const opReceiveShards = "shuffle_receive"

// leaveMemoryToPython is called once the Python process has started.
func (w *Worker) leaveMemoryToPython() {
	if w.settings.OwnProcess {
		wire.ReceiveIntoSharedMemory()
		w.wg.Go(func() { garbage.FreeWhenIdle(w.ctx) })
	}
}

// releaseSpareMemory returns the shared memory that has been unused for age to the OS.
func (w *Worker) releaseSpareMemory(age time.Duration) {
	if w.settings.OwnProcess && w.python.isRunning() {
		sharedmemory.ReleaseUnused(age)
	}
}

// forwardRequest passes a request that arrived on c to the Python process, and returns the reply.
// Shuffle data would otherwise stay in this process until a garbage collection.
func (w *Worker) forwardRequest(c *wire.Conn, m wire.Msg) any {
	reply := w.python.forward(w.ctx, m)

	request, ok := m.(*wire.UnknownMsg)
	_, answered := reply.(wire.Opaque) // otherwise the request may still be queued
	if ok && answered && request.Name == opReceiveShards && w.settings.OwnProcess && !c.ByReference() {
		free := sharedmemory.Own(request.Map.Frames...)
		free()
	}
	return reply
}

const (
	hugePageSizeFile = "/sys/kernel/mm/transparent_hugepage/hpage_pmd_size"

	// hugePageSize is the only size that is used. Some ARM systems have huge pages of
	// 512 MiB, which would waste too much memory.
	hugePageSize = "2097152"
)

// withMallocSettings returns a ProgramCommand that configures glibc's malloc for the
// Python process and then calls next, if it is non-nil.
func withMallocSettings(threads int, next func(*osexec.Cmd) error) func(*osexec.Cmd) error {
	return func(cmd *osexec.Cmd) error {
		isPython := len(cmd.Args) > 1 // other program hosts have no arguments
		if isPython && runtime.GOOS == "linux" {
			size, _ := os.ReadFile(hugePageSizeFile) // absent if the kernel has no transparent huge pages
			hasHugePages := strings.TrimSpace(string(size)) == hugePageSize
			if tunables := mallocTunables(cmd.Env, threads, hasHugePages); tunables != "" {
				cmd.Env = append(cmd.Env, "GLIBC_TUNABLES="+tunables)
			}
		}

		if next == nil {
			return nil
		}
		return next(cmd)
	}
}

// mallocTunables returns the settings that must be in place before the Python process
// starts, omitting those that conflict with the user's in env. gdask_tasks/memory.py makes
// the remaining ones. It recognizes these by their hexadecimal values, and hides them from
// the subprocesses of tasks.
func mallocTunables(env []string, threads int, hasHugePages bool) string {
	isSet := func(name string) bool {
		return slices.ContainsFunc(env, func(e string) bool { return strings.HasPrefix(e, name+"=") })
	}
	if isSet("GLIBC_TUNABLES") {
		return ""
	}

	var tunables []string

	// A freed block is reused only within its arena, and only the first arena has huge pages.
	// Each arena has one lock, so only two threads share it. That requires knowing the number
	// of threads, which is impossible if libraries start their own.
	if !isSet("MALLOC_ARENA_MAX") && slices.Contains(env, "OMP_NUM_THREADS=1") {
		tunables = append(tunables, fmt.Sprintf("glibc.malloc.arena_max=%#x", (threads+1)/2))
	}
	if hasHugePages && !slices.Contains(env, "NUMPY_MADVISE_HUGEPAGE=0") {
		tunables = append(tunables, "glibc.malloc.hugetlb=0x1")
	}
	return strings.Join(tunables, ":")
}
