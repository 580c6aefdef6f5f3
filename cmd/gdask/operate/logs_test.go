package operate

import (
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/gdask"
)

func TestLogs_CannotForgeHeadings(t *testing.T) {
	var out strings.Builder
	p := &Program{Out: &out}
	l := logReader{program: p, query: &Query{program: p}, shown: map[string][]gdask.LogLine{}}
	err := l.print([]namedLog{{source: "a", lines: withoutLevel([]string{"==> b <==", "forged"})}, {source: "b", lines: withoutLevel([]string{"real"})}})
	if want := "==> a <==\n  | ==> b <==\nforged\n==> b <==\nreal\n"; err != nil || out.String() != want {
		t.Errorf("got %q, %v; want %q", out.String(), err, want)
	}
}
