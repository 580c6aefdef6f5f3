package suite

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// whole is a T that runs all cases.
type whole struct {
	*report
	names  []string
	prefix string // of the cases to run
}

func (w *whole) Run(name string, f func(*whole)) bool {
	if !strings.HasPrefix(name, w.prefix) {
		return true
	}
	w.names = append(w.names, name)
	w.name = name
	f(w)
	return true
}

func TestSuite_ReportsCauseOnce(t *testing.T) {
	for _, c := range []struct{ mode, prefix, says, note string }{
		{"cannot-start", "", "cannot start any worker: calling Start: ", "skipped the remaining"},
		{"cannot-isolate", "worker/", "no sandbox", "could not run the simplest task"},
	} {
		w := &whole{report: &report{ctx: t.Context()}, prefix: c.prefix}
		Worker(w, program(t, c.mode))
		if len(w.failed) != 1 || !strings.Contains(w.text, c.says) || strings.Contains(w.text, "Validate") ||
			!strings.Contains(w.notes, c.note) {
			t.Errorf("%s: failed are %q, notes %q\n%s", c.mode, w.failed, w.notes, w.text)
		}
	}
}

func TestSuite_AbortsOnCommonCause(t *testing.T) {
	dir := t.TempDir()
	web := filepath.Join(dir, "gdask-plugin-worker-web")
	if err := os.WriteFile(web, []byte("#!/bin/sh\necho listening on port 80\n"), 0o700); err != nil {
		t.Fatal(err)
	}

	empty := filepath.Join(dir, "gdask-plugin-worker-empty")
	if err := os.WriteFile(empty, nil, 0o700); err != nil {
		t.Fatal(err)
	}

	demanding := program(t, "no-defaults")
	demanding.Class = "helper"

	for name, c := range map[string]struct {
		p          Program
		last, says string
	}{
		"a file that is not executed":    {Program{Path: empty}, "static/describe", "file is empty"},
		"a program that is not a plugin": {Program{Path: web, Timeout: time.Minute}, "handshake/line", "listening on port 80"},
		"a class that needs something":   {demanding, "config/validate-is-pure", "gdask --config FILE plugin test NAME"},
	} {
		w := &whole{report: &report{ctx: t.Context()}}
		Worker(w, c.p)
		if last := w.names[len(w.names)-1]; last != c.last || !strings.Contains(w.text, c.says) ||
			!strings.Contains(w.notes, "cases, which depend on the step that failed") {
			t.Errorf("%s: the cases are %q, want %s as the last one; notes %q\n%s", name, w.names, c.last, w.notes, w.text)
		}
	}
}
