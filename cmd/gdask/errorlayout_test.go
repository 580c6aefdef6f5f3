package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLayOutErrors_CauseThenHints(t *testing.T) {
	long := strings.Repeat("x", maxCause)
	for text, want := range map[string]string{
		"a: b":                             "a: b",
		"a; b; c":                          "a\n  b\n  c",
		"a, did you mean b? Known: b; c":   "a, did you mean b?\n  Known: b\n  c",
		"a; b\nc; d":                       "a\n  b\nc\n  d",
		"a; output:\n  b; c: wire: d":      "a\n  output:\n  b; c: wire: d",
		"wire: a: comm: b: worker":         "a: b: worker",
		`"a; \"; b" 'c; d' (e; [f]; g); h`: `"a; \"; b" 'c; d' (e; [f]; g)` + "\n  h",
		"a; run `b; c`; d":                 "a\n  run `b; c`\n  d",
		`the worker's "(" is; a`:           `the worker's "(" is` + "\n  a",
		`a: class X: start plugin "X": worker class X: b`: "a: worker class X: b",
		`a: listen on "tcp://h:1": cannot use "h:1": b`:   `a: cannot use "h:1": b`,
		"open X: failed to read X: b: c X d":              "open X: failed to read X: b: c X d",
		"a: there is no X: open X":                        "a: there is no X: open X",
		long + ": a: b: c":                                long + ": a: b: c",
		"a: " + long + ": b":                              "a: " + long + ": b",
		"a: b: " + long + ": c: d; e":                     "a: c: d\n  e\n  context: b: " + long,
		"a: b: c: " + long + ":\n  output\nd":             "a: c: " + long + ":\n  output\n  context: b\nd",
		"a: b: c: " + long[6:]:                            "a: b: c: " + long[6:],
		"a: b: c: " + long[5:]:                            "a: c: " + long[5:] + "\n  context: b",
		"file:3: a: b: c: " + long:                        "file:3: a: c: " + long + "\n  context: b",
		"file:3":                                          "file:3",
		"a:\n  context deadline exceeded":                 "a:\n  context deadline exceeded",
	} {
		if got := layOutErrors(text); got != want {
			t.Errorf("%q:\ngot  %q\nwant %q", text, got, want)
		}
	}
}

func TestLayOutOwnError_NamesClusterOnlyForPython(t *testing.T) {
	for message, want := range map[string][2]string{
		"a: context deadline exceeded (context deadline exceeded)": {"a: timed out", "a: timed out"},
		"gdask: a; b":                             {"a\n  b", "a\n  b"},
		"cluster x failed to start: a":            {"a", "cluster x failed to start: a"},
		"my file:3: cluster x failed to start: a": {"my file:3: a", "my file:3: cluster x failed to start: a"},
	} {
		if got := [2]string{layOutOwnError(message, false), layOutOwnError(message, true)}; got != want {
			t.Errorf("%q: got %q, want %q", message, got, want)
		}
	}
}

func TestErrors_SuggestTheNextStep(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"job.py": "", "tool": "", "flow.yaml": "cluster: {n-workers:2}"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		args        string
		code        int
		cause, hint string
	}{
		{"--worker-class=subproces", exitFailed, `--worker-class: no worker plugin "subproces", did you mean "subprocess"?`, "Available"},
		{"--worker-class=./mine", exitFailed, `--worker-class is "./mine"`, "gdask plugin install ./mine"},
		{"cluster.yaml", exitUsage, `unknown command "cluster.yaml" for gdask`, "gdask --config cluster.yaml"},
		{"DIR/job.py", exitUsage, `unknown command "DIR/job.py" for gdask`, "gdask run -- python "},
		{"run -- DIR/job.py", exitNotExecutable, `cannot run "DIR/job.py": permission denied`, "gdask run -- python "},
		{"run -- DIR/tool", exitNotExecutable, `cannot run "DIR/tool": permission denied`, "chmod +x"},
		{"plugin install audit", exitFailed, "failed to install audit: no such file", "examples/worker-audit"},
		{"--config DIR/flow.yaml", exitFailed, "DIR/flow.yaml:1: cluster.n-workers:2 is not a gdask key", "`n-workers: 2`"},
	} {
		args := strings.Fields(c.args)
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "DIR", dir)
		}

		r := command(t, append(environ(t), "GDASKROOT="+root), args...)
		cause, hints, _ := strings.Cut(strings.ReplaceAll(r.err, dir, "DIR"), "\n")
		isIndented := strings.Count("\n"+hints, "\n  ") == strings.Count(hints, "\n")
		if r.code != c.code || cause != "Error: "+c.cause || !strings.Contains(hints, c.hint) || !isIndented {
			t.Errorf("gdask %s exited with %d:\n%s", c.args, r.code, r.err)
		}
	}
}

func TestErrors_FailedStartIsPrintedOnce(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "gdask-plugin-worker-dies"), []byte("#!/bin/sh\nexit 3\n"), 0o700); err != nil {
		t.Fatal(err)
	}

	const cause = "exited before the handshake"
	env := environ(t)
	args := []string{"--plugin-dir", dir, "--worker-class=dies", "--port=0", "--dashboard-address=none"}
	if r := command(t, env, append(args, "--n-workers=2")...); r.code != exitFailed || strings.Count(r.err, cause) != 1 {
		t.Errorf("exited with %d:\n%s", r.code, r.err)
	}

	// Once the cluster is up, only its log can report the failure.
	r := begin(t, env, append(args, "--n-workers=0")...)
	command(t, env, "scale", strings.TrimSpace(r.waitForOutput(t, "Scheduler at:")), "1")
	r.err.await(t, "worker 0 failed to start", r.done)
}
