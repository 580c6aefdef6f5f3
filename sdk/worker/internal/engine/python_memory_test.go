package engine

import (
	"strings"
	"testing"
)

func TestPython_UserOverridesMallocTunables(t *testing.T) {
	const arenas, huge = "glibc.malloc.arena_max=0xc", "glibc.malloc.hugetlb=0x1"
	for _, c := range []struct {
		env       string
		hugePages bool
		want      string
	}{
		{"OMP_NUM_THREADS=1", true, arenas + ":" + huge},
		{"OMP_NUM_THREADS=1", false, arenas},
		{"OMP_NUM_THREADS=1 NUMPY_MADVISE_HUGEPAGE=0", true, arenas},
		{"OMP_NUM_THREADS=1 MALLOC_ARENA_MAX=4", true, huge},
		{"OMP_NUM_THREADS=8", true, huge},
		{"OMP_NUM_THREADS=1 GLIBC_TUNABLES=glibc.malloc.hugetlb=0", true, ""},
	} {
		if got := mallocTunables(strings.Fields(c.env), 23, c.hugePages); got != c.want {
			t.Errorf("%s, huge pages %v: got %q, want %q", c.env, c.hugePages, got, c.want)
		}
	}
}
