package pages

import (
	"strings"
	"testing"

	"github.com/gdask/gdask/core/config"
)

func TestPages_LineLength(t *testing.T) {
	p := new(page)
	p.item(strings.Repeat("word ", 40)+"`one two`", "facts")

	lines := strings.Split(strings.TrimSpace(p.String()), "\n")
	if len(lines) != 3 || !strings.HasPrefix(lines[0], "- word") || !strings.HasPrefix(lines[1], "  word") ||
		lines[2] != "  facts" {
		t.Errorf("%q", lines)
	}

	for _, line := range lines {
		if len(line) > lineLength {
			t.Errorf("%d characters: %s", len(line), line)
		}
	}
	if text := wrap(strings.Repeat("x", lineLength-5)+" `one two`", ""); !strings.HasSuffix(text, "\n`one two`\n") {
		t.Errorf("code is broken into lines: %s", text)
	}
}

func TestPages_CodeMarkup(t *testing.T) {
	known := map[string]bool{"cluster.host": true, "log-level": true}
	for text, want := range map[string]string{
		`"" is cluster.host, or --host=a:1`:    "`\"\"` is `cluster.host`, or `--host=a:1`",
		"log-level, not half-done, in e.g. it": "`log-level`, not half-done, in e.g. it",
		"`gdask --host` and GDASK_HOST":        "`gdask --host` and `GDASK_HOST`",
	} {
		if got := withCode(text, known); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

// Every new key must be assigned to a section.
func TestKeys_RequireSection(t *testing.T) {
	if _, err := Keys([]config.Description{{Name: "cluster.host"}}, nil); err == nil ||
		!strings.Contains(err.Error(), "unknown key cluster.n-workers") {
		t.Errorf("error %v", err)
	}

	var all []config.Description
	for _, g := range keyGroups {
		for name := range strings.FieldsSeq(g.keys) {
			all = append(all, config.Description{Name: name})
		}
	}
	if _, err := Keys(append(all, config.Description{Name: "unheard-of"}), nil); err == nil ||
		!strings.Contains(err.Error(), "unheard-of has no section") {
		t.Errorf("error %v", err)
	}
}

func TestFeatures_OnlyThoseOfPython(t *testing.T) {
	// A raw string cannot contain backquotes, so ~ stands in for them.
	f, err := ReadFeatures([]byte(strings.ReplaceAll(`
differences: [one]
sections:
- section: Tasks
  features:
    - {name: "~a~", status: same, tests: TestA}
    - {name: "~c~", status: differs, note: how, python: true}
    - {name: h, status: missing, note: why, python: true}
- section: Go
  features:
    - {name: loop, status: missing, note: why}
`, "~", "`")))
	if err != nil {
		t.Fatal(err)
	}

	want := strings.ReplaceAll(`## Main differences

- one

## Tasks

- **~c~.** how
- **h is missing.** why
`, "~", "`")

	if got := FeaturesPage(f); !strings.HasSuffix(got, want) {
		t.Errorf("the page is\n%s", got)
	}
	if _, err := ReadFeatures([]byte("sections: [{title: x}]")); err == nil {
		t.Error("an unknown field is no error")
	}
}
