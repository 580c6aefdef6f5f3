package exec

import (
	"slices"
	"testing"
)

func TestCallStack_IncludesGoroutines(t *testing.T) {
	dump := splitDump([]byte("goroutine 1 [running]:\nmain.main()\n\ngoroutine 7 [select]:\nslot()\ncreated by a.b in goroutine 1\n\t/x.go:1\n\n" +
		"goroutine 8 [chan receive]:\nchild()\ncreated by c.d in goroutine 7\n\t/x.go:2\n\n" +
		"goroutine 9 [chan receive]:\ngrandchild()\ncreated by c.d.func1 in goroutine 8\n\t/x.go:3\n\n" +
		"goroutine 10 [sleep]:\nother()\ncreated by a.b in goroutine 1\n\t/x.go:1\n"))

	got := stacksOf(dump, map[uint64]bool{7: true, 99: true})
	if len(got) != 1 || len(got[7]) != 3 || !slices.IsSorted([]string{got[7][0][:11], got[7][1][:11], got[7][2][:11]}) {
		t.Errorf("%v", got)
	}
}
