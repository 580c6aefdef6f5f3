package batches

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/scheduler/batch"
)

func TestFailures_GroupedByCause(t *testing.T) {
	found := causes{}
	for i, f := range []struct {
		code         int
		item, detail string
	}{
		{2, "one.tif", "cat: one.tif: No such file"},
		{1, "scans/a 17.tif", "cat: 'scans/a 17.tif': No such file"},
		{1, "scans/o.tif", "cat: scans/o.tif: No such file"},
		{1, "scans/b.tif", "cannot write png/b.png after 0.5 s"},
		{1, "scans/17.tif", "cat: scans/17.tif: No such file"},
		{1, "scans/it's.tif", `cat: "scans/it's.tif": No such file`},
		{1, "scans/huge.tif", "cannot write png/huge.png after 12 s"},
		{1, "8", "no\x1b[2J"},
		{1, "caf\xe9.tif", `cat: 'caf'$'\351''.tif': No such file`},
	} {
		found.add(&batch.Task{
			Index:    i + 1,
			Fields:   []string{f.item},
			ExitCode: f.code,
			Status:   fmt.Sprint("exit code ", f.code),
			Detail:   f.detail,
		})
	}

	const want = `  5 × exit code 1: cat: 'scans/a 17.tif': No such file (or similar)
      task 2 (scans/a 17.tif), task 3 (scans/o.tif), task 5 (scans/17.tif), and 2 more
  2 × exit code 1: cannot write png/b.png after 0.5 s (or similar)
      task 4 (scans/b.tif), task 7 (scans/huge.tif)
  1 × exit code 2: cat: one.tif: No such file
      task 1 (one.tif)
  1 × exit code 1: no\x1b[2J
      task 8
`
	if got := formatCauses(found.sorted()); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestFailures_BoundedCauses(t *testing.T) {
	found := causes{}
	for i := range 3 * maxCauses {
		word := strings.Map(func(r rune) rune { return r - '0' + 'a' }, fmt.Sprint(i))
		found.add(&batch.Task{Index: i + 1, ExitCode: 1, Status: "exit code 1", Detail: word})
	}

	got := formatCauses(found.sorted())
	if len(found) != maxCauses+1 || !strings.HasPrefix(got, "  2,000 × exit code 1: various messages\n") ||
		!strings.HasSuffix(got, "  991 × other causes\n") {
		t.Errorf("%d causes:\n%s", len(found), got)
	}
}
