//go:build unix

package suite

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/pluginhandshake"
)

func TestWorkerSuite_WithSuiteFunctions(t *testing.T) { Worker(t, program(t, "good")) }

func TestWorkerSuite_WithoutSuiteFunctions(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	Worker(t, program(t, "bare"))
}

// fault pairs a faulty plugin with the rule that it must fail.
type fault struct {
	mode, rule string
	says       string // expected substring of the report
	slow       bool   // only detected by a timeout
}

var faults = []fault{
	{mode: "bad-describe", rule: "static/describe", says: "not a JSON object"},
	{mode: "no-runtimes", rule: "static/describe", says: "runtimes is missing"},
	{mode: "bad-version", rule: "static/semver", says: `"one"`},
	{mode: "silent-by-hand", rule: "static/no-host", says: "want a nonzero exit code"},
	{mode: "silent-by-hand", rule: "static/no-host", says: "printed nothing"},
	{mode: "talks-first", rule: "handshake/line", says: "hello from an init"},
	{mode: "noisy-stdout", rule: "handshake/stdout-clean", says: "worker starts"},
	{mode: "handmade", rule: "static/wrong-kind", says: "waiting for the program to exit", slow: true},
	{mode: "handmade", rule: "handshake/version-offer", says: "version 99"},
	{mode: "handmade", rule: "handshake/mtls", says: "not a valid certificate"},
	{mode: "handmade", rule: "handshake/health", says: "Health/Check"},
	{mode: "handmade", rule: "handshake/services", says: "gdask.worker.v1.Worker is listed"},
	{mode: "handmade", rule: "handshake/unknown-call", says: "Health/Check"},
	{mode: "other-runtimes", rule: "worker/registers", says: "cobol"},
	{mode: "no-defaults", rule: "config/defaults", says: "model is required"},
	{mode: "any-config", rule: "config/unknown-key", says: "Validate accepted the unknown key"},
	{mode: "any-config", rule: "config/no-object", says: "Validate accepted"},
	{mode: "vague-config", rule: "config/unknown-key", says: "without naming it"},
	{mode: "keeps-validated", rule: "config/validate-is-pure", says: "that Validate refused"},
	{mode: "configured-once", rule: "config/configure-twice", says: "configured already"},
	{mode: "never-joins", rule: "lifecycle/start", says: "before the worker had registered"},
	{mode: "stops-never", rule: "lifecycle/watch", says: "the worker's exit event", slow: true},
	{mode: "stops-never", rule: "lifecycle/order", says: "first call: Stop", slow: true},
	{mode: "stops-never", rule: "lifecycle/drain", says: "Drain", slow: true},
	{mode: "stops-never", rule: "lifecycle/shutdown", says: "Shutdown", slow: true},
	{mode: "waits-for-ever", rule: "lifecycle/unreachable", says: "had not failed", slow: true},
	{mode: "leaves-files", rule: "lifecycle/cycles", says: "files left behind", slow: true},
	{mode: "leaves-children", rule: "lifecycle/shutdown", says: "outlived the plugin", slow: true},
	{mode: "no-lifeline", rule: "failure/host-gone", says: "after its host died", slow: true},
	{mode: "dies-of-pipes", rule: "failure/host-gone", says: "SIGPIPE"},
	{mode: "no-lifeline", rule: "failure/host-gone-early", says: "after its host died", slow: true},
	{mode: "stops-never", rule: "failure/sigterm", says: "after SIGTERM", slow: true},
	{mode: "printing-tasks", rule: "failure/long-line", says: "task says hello"},
	{mode: "two-slots", rule: "worker/registers", says: "2 slots"},
	{mode: "never-joins", rule: "worker/heartbeats", says: "registration of worker", slow: true},
	{mode: "never-joins", rule: "worker/tasks", says: "registration of worker", slow: true},
	{mode: "swallows-errors", rule: "worker/error", says: "empty Result"},
	{mode: "hides-errors", rule: "worker/error", says: "something went wrong"},
	{mode: "deaf-tasks", rule: "worker/cancel", says: "task-finished or task-erred for next", slow: true},
	{mode: "keeps-license", rule: "class/secede", says: "Task.OnSecede", slow: true},
	{mode: "runs-twice", rule: "class/once", says: "402 tasks called their function 804 times"},
	{mode: "only-layer-hangs-up", rule: "worker/tasks", says: "CONTRACT.md"},
	{mode: "only-layer-lingers", rule: "layer/disconnect", says: "Shutdown", slow: true},
	{mode: "drops-results", rule: "worker/tasks", says: "empty Result"},
	{mode: "skips-tasks", rule: "worker/tasks", says: "empty Result"},
	{mode: "swaps-results", rule: "worker/tasks", says: "the result of task many-0 is 7, want 0"},
	{mode: "corrupts-results", rule: "worker/large", says: "differs from the bytes"},
	{mode: "wrong-results", rule: "worker/result", says: "is -1, want 7"},
	{mode: "wrong-results", rule: "worker/dependency", says: "differs from the peer's"},
	{mode: "wrong-results", rule: "worker/large", says: "want at least"},
}

func TestWorkerSuite_BrokenPlugins(t *testing.T) {
	var wg sync.WaitGroup
	places := make(chan struct{}, 8) // more than the core count, since most cases just wait
	for _, f := range faults {
		places <- struct{}{}
		wg.Go(func() {
			defer func() { <-places }()
			t.Run(f.mode+" "+f.rule, f.check)
		})
	}
	wg.Wait()
}

func (f fault) check(t *testing.T) {
	p := program(t, f.mode)
	f.setTimeouts(&p)
	f.checkReport(t, func(r *report) { Worker(r, p) })
}

// setTimeouts shortens the timeout if only a timeout can detect the fault. Startup keeps
// the default, because it can be slow on a busy machine.
func (f fault) setTimeouts(p *Program) {
	if !f.slow {
		return
	}
	p.Timeout = 5 * time.Second
	if f.mode != "never-connects" {
		p.startupTimeout = defaultTimeout
	}
}

// checkReport runs the rule and checks that it fails as expected.
func (f fault) checkReport(t *testing.T, run func(*report)) {
	t.Helper()

	r := &report{ctx: t.Context(), only: f.rule}
	run(r)
	if !slices.Contains(r.failed, f.rule) || !strings.Contains(r.text, f.says) {
		t.Fatalf("failed are %q, want %s with %q in:\n%s", r.failed, f.rule, f.says, r.text)
	}

	for _, part := range []string{"\nrule: ", "\nto fix: "} {
		if !strings.Contains(r.text, part) {
			t.Errorf("the report lacks %q:\n%s", part, r.text)
		}
	}
}

func TestSuite_RulesHaveReasonAndAdvice(t *testing.T) {
	for _, rules := range [][]rule{rulesFor(pluginhandshake.KindWorker), rulesFor(pluginhandshake.KindComm), rulesFor(pluginhandshake.KindCluster)} {
		seen := map[string]bool{}
		for _, r := range rules {
			if seen[r.name] || r.check == nil || (!r.measures && (r.reason == "" || r.hint == "")) {
				t.Errorf("rule %q is there twice or lacks a check, a reason or a remedy", r.name)
			}
			seen[r.name] = true
		}
	}
}

// report is a T that runs a single case and records its result.
type report struct {
	ctx        context.Context
	only, text string
	notes      string
	name       string
	failed     []string
}

func (r *report) Run(name string, f func(*report)) bool {
	if name != r.only {
		return true
	}
	r.name = name
	f(r)
	return len(r.failed) == 0
}

func (r *report) Context() context.Context { return r.ctx }

func (r *report) Errorf(format string, args ...any) {
	r.failed = append(r.failed, r.name)
	r.text += fmt.Sprintf(format, args...) + "\n"
}

func (r *report) Logf(format string, args ...any) { r.notes += fmt.Sprintf(format, args...) + "\n" }
