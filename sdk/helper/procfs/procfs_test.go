package procfs

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

func processWithFile(t *testing.T, name, content string) Proc {
	t.Helper()
	p := Proc(t.TempDir())
	if err := os.WriteFile(p.Path(name), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return p
}

func TestStat_NameWithParentheses(t *testing.T) {
	text := "1 (a) R (b) Z 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23" + strings.Repeat(" 1", 27) + " 0 52\n"
	want := Stat{
		Name: "a) R (b", State: "Z", Parent: 4, Group: 5, Session: 6, Threads: 20, MajorFaults: 25,
		CPUTime: 620 * time.Millisecond, InExec: true, HasMemory: true,
	}

	got, err := processWithFile(t, "stat", text).Stat()
	if err != nil || got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
	if got.Exited() {
		t.Error("a process with running threads counts as exited")
	}
}

func TestStat_Truncated(t *testing.T) {
	for _, text := range []string{"", "1 (a) S 4"} {
		if got, err := processWithFile(t, "stat", text).Stat(); err == nil {
			t.Errorf("%q: got %+v, want an error", text, got)
		}
	}
}

func TestStatus_MatchesWholeNames(t *testing.T) {
	s := Status("Name:\tVmRSS: 1 kB\nVmRSS:\t   2 kB\nnonvoluntary_ctxt_switches:\t3\nvoluntary_ctxt_switches:\t4\n")

	if got := s.Bytes("VmRSS"); got != 2048 {
		t.Errorf("VmRSS is %d", got)
	}
	if got := s.Count("voluntary_ctxt_switches"); got != 4 {
		t.Errorf("voluntary_ctxt_switches is %d", got)
	}
}

func TestEnviron_SplitsAtNUL(t *testing.T) {
	for text, want := range map[string][]string{"": nil, "A=1\n2\x00B=\x00": {"A=1\n2", "B="}} {
		got, err := processWithFile(t, "environ", text).Environ()
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
}
