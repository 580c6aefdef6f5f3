package process

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

// A panic prints its cause first, followed by the stacks of all goroutines.
func TestExit_KeepsPanicHeader(t *testing.T) {
	text := strings.Repeat("at work\n", 100) + "runtime: may need to increase max user processes (ulimit -u)\nfatal error: newosproc\n" +
		strings.Repeat("goroutine 7 [running]:\n", 1000) + "the end\n"
	o := &output{logger: hclog.NewNullLogger()}
	o.read(strings.NewReader(text))

	lines := o.tail()
	if len(lines) != maxLastLines || lines[len(lines)-1] != "the end" {
		t.Errorf("%d lines are kept: %q", len(lines), lines)
	}
	if got := QuoteLines(lines); !strings.Contains(got, "ulimit -u") || !strings.Contains(got, "newosproc") ||
		strings.Count(got, "\n") != maxQuotedLines {
		t.Errorf("quoted %s", got)
	}
}

func TestExit_DetectsOOM(t *testing.T) {
	killed := Exit{Code: -1, Signal: "killed", MaxRSS: 95}
	for name, tt := range map[string]struct {
		exit  Exit
		limit int64
		want  bool
	}{
		"killed near its limit":  {killed, 100, false},
		"killed by the kernel":   {Exit{Signal: "killed", OOMKilled: true}, 0, true},
		"killed far from it":     {killed, 200, false},
		"killed without a limit": {killed, 0, false},
		"ended near its limit":   {Exit{Code: 1, MaxRSS: 95}, 100, false},
		"the runtime got no more": {
			Exit{Code: 2, Stderr: []string{"fatal error: runtime: out of memory", "goroutine 1"}},
			0,
			true,
		},
		"a function says the same": {Exit{Code: 2, Stderr: []string{"my error: out of memory"}}, 0, false},
	} {
		if got := tt.exit.OutOfMemory(tt.limit); got != tt.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
