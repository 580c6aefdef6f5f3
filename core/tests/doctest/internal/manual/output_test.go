package manual

import (
	"strings"
	"testing"
)

func TestOutput_EllipsisWildcard(t *testing.T) {
	for _, c := range []struct {
		wanted, printed string
		same, begins    bool
	}{
		{"49\n", "49\n", true, true},
		{"49\n", "\n  49  \n\n", true, true},
		{"49\n", "490\n", false, false},
		{"49\n", "49\n50\n", false, true},
		{"took ... s\n", "took 1.5 s\n", true, true},
		{"took ... s\n", "took 1.5 s\nmore\n", false, true},
		{"a\n...\nz\n", "a\nz\n", true, true},
		{"a\n...\nz\n", "a\nb\nc\nz\n", true, true},
		{"a\n...\nz\n", "a\nb\nc\n", false, false},
		{"a\n...\n", "a\n", true, true},
		{"a\n...\n", "a\nb\nc", true, true},
		{"...\nz\n", "b\nz\n", true, true},
		{"(a|b)\n", "a\n", false, false},
		{"http://127.0.0.1:8787/status\n", "http://127.0.0.1:41234/status\n", true, true},
		{"49\n", "go: downloading golang.org/x/sys v0.1.0\n49\n", true, true},
		{"49\n", "go: creating new go.mod: module example.com/a\ngo: to add module requirements and sums:\n\tgo mod tidy\n49\n", true, true},
		{"go: no module\n", "go: no module\n", true, true},
	} {
		if err := MatchOutput(c.wanted, c.printed); (err == nil) != c.same {
			t.Errorf("Printed(%q, %q) = %v", c.wanted, c.printed, err)
		}
		if err := MatchPrefix(c.wanted, c.printed); (err == nil) != c.begins {
			t.Errorf("Begins(%q, %q) = %v", c.wanted, c.printed, err)
		}
	}
}

func TestOutput_ReportsFirstDifference(t *testing.T) {
	for printed, says := range map[string]string{
		"a\n...\nx\n":  `output mismatch: expected "b"`,
		"a\nb\nc\nd\n": "expected end of output",
	} {
		if err := MatchOutput("a\nb\nc\n", printed); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("error %v, want %q", err, says)
		}
	}
}
