//go:build unix

package suite

import (
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
)

// hostProgram returns this test binary as a program host.
func hostProgram(t *testing.T, mode string) Program {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return Program{Path: self, Env: []string{programHelperEnv + "=" + mode, "GORACE=atexit_sleep_ms=0"}}
}

func TestProgramSuite_GoHost(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	ProgramHost(t, hostProgram(t, "good"))
}

// Cases that need the suite's functions are skipped, not reported as passing.
func TestProgramSuite_WithoutSuiteFunctions(t *testing.T) {
	r := &report{ctx: t.Context(), only: "host/error"}
	p := hostProgram(t, "without-functions")
	ProgramHost(r, p)
	if r.name != "" || !strings.Contains(r.notes, "skipped most cases") {
		t.Errorf("the case %q was run; notes are %q", r.name, r.notes)
	}
	ProgramHost(t, p)
}

var programFaults = []fault{
	{mode: "never-connects", rule: "host/hello", says: "control connection", slow: true},
	{mode: "no-main", rule: "host/hello", says: "hello from a program without gdask.Main"},
	{mode: "handmade", rule: "host/hello", says: "versions 7 to 7"},
	{mode: "handmade", rule: "host/hello", says: "no language"},
	{mode: "handmade", rule: "host/more-connections", says: "work connection", slow: true},
	{mode: "handmade", rule: "host/unknown-function", says: `has outcome ""`},
	{mode: "handmade", rule: "host/unknown-fields", says: "response to a request", slow: true},
	{mode: "handmade", rule: "host/unknown-request", says: "response to a request", slow: true},
	{mode: "handmade", rule: "host/stop", says: "waiting for the process to exit", slow: true},
	{mode: "handmade", rule: "host/worker-gone", says: "waiting for the process to exit", slow: true},
	{mode: "handmade", rule: "host/runs", says: "result has type"},
	{mode: "handmade", rule: "host/inputs", says: "want 42"},
	{mode: "handmade", rule: "host/stop-while-running", says: "waiting for the process to exit", slow: true},
	{mode: "handmade", rule: "host/worker-gone-while-running", says: "waiting for the process to exit", slow: true},
	{mode: "keeps-environment", rule: "host/environment", says: "/some/socket"},
	{mode: "swallows-errors", rule: "host/error", says: "want \"failed\""},
	{mode: "deaf", rule: "host/cancel", says: "the result of run", slow: true},
	{mode: "deaf", rule: "host/timeout", says: "the result of run", slow: true},
	{mode: "handmade", rule: "host/long-run", says: "behind a long run"},
	{mode: "wrong-results", rule: "host/runs", says: "returned"},
	{mode: "wrong-results", rule: "host/large", says: "want a kept result of 16777216 bytes"},
	{mode: "wrong-copies", rule: "host/shared-memory", says: "differ from the 16777215 bytes it was given"},
}

func TestProgramSuite_BrokenHosts(t *testing.T) {
	var wg sync.WaitGroup
	places := make(chan struct{}, 8) // more than the core count, since most cases just wait
	for _, f := range programFaults {
		places <- struct{}{}

		wg.Go(func() {
			defer func() { <-places }()
			t.Run(f.mode+" "+f.rule, func(t *testing.T) {
				p := hostProgram(t, f.mode)
				f.setTimeouts(&p)
				f.checkReport(t, func(r *report) { ProgramHost(r, p) })
			})
		})
	}

	wg.Wait()
}

func TestProgramSuite_RulesHaveReasonAndAdvice(t *testing.T) {
	var seen []string
	for _, r := range programRules {
		if slices.Contains(seen, r.name) || r.check == nil || (!r.measures && (r.reason == "" || r.hint == "")) {
			t.Errorf("rule %q is there twice or lacks a check, a reason or a remedy", r.name)
		}
		seen = append(seen, r.name)
	}
}
