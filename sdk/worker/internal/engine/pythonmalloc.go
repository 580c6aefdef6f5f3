package engine

import (
	"fmt"
	"os"
	osexec "os/exec"
	"runtime"
	"slices"
	"strings"
)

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
