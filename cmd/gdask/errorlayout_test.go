package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLayOutOwnError_NamesClusterOnlyForPython(t *testing.T) {
	for message, want := range map[string][2]string{
		"gdask: a; b":                             {"a\n  b", "a\n  b"},
		"cluster x failed to start: a":            {"a", "cluster x failed to start: a"},
		"my file:3: cluster x failed to start: a": {"my file:3: a", "my file:3: cluster x failed to start: a"},
	} {
		if got := [2]string{layOutOwnError(message, false), layOutOwnError(message, true)}; got != want {
			t.Errorf("%q: got %q, want %q", message, got, want)
		}
	}
}

func TestErrorText_RewordsOnlyOwnTimeouts(t *testing.T) {
	own := fmt.Errorf("a: %w (%w)", context.DeadlineExceeded, context.DeadlineExceeded)
	if got := errorText(own); got != "a: timed out" {
		t.Errorf("got %q", got)
	}
	if got := errorText(errors.New(own.Error())); got != own.Error() {
		t.Errorf("a quotation became %q", got)
	}
}

func TestPrintedOutput_KeepsQuotationWithNewLines(t *testing.T) {
	var printed printedOutput
	_, _ = io.WriteString(printed.recording(io.Discard), "worker 0: one\nworker 0: two and more\n")

	for message, want := range map[string]string{
		"a; last output:\n  one\nb":     "a; its output is above\nb",
		"a; last output:\n  one\n  two": "a; last output:\n  one\n  two",
	} {
		if got := printed.withoutRepeats(message); got != want {
			t.Errorf("%q became %q", message, got)
		}
	}
}

func TestErrors_FailedPluginsOutputIsPrintedOnce(t *testing.T) {
	dir := t.TempDir()
	for kind, flag := range map[string]string{"worker": "--worker-class", "admission": "--admission", "cluster": "--cluster", "comm": "--protocol"} {
		script := "#!/bin/sh\necho no license >&2\nexit 3\n"
		if err := os.WriteFile(filepath.Join(dir, "gdask-plugin-"+kind+"-dies"), []byte(script), 0o700); err != nil {
			t.Fatal(err)
		}

		r := command(t, environ(t), "--plugin-dir", dir, flag+"=dies", "--n-workers=1", "--port=0", "--dashboard-address=none")
		if r.code != exitFailed || strings.Count(r.err, "no license") != 1 {
			t.Errorf("%s exited with %d:\n%s", flag, r.code, r.err)
		}
	}
}

func TestArguments_TestFlagsAreNotDropped(t *testing.T) {
	env := environ(t)
	command(t, env, "version", "-test.v", "-test.run=A").want(t, exitOK, "ignoring -test.v;", "ignoring -test.run;")

	r := command(t, env, "submit", "--dry-run", "--stdout", "-test.out", "--", "echo", "-test.v")
	if !strings.Contains(r.out, "echo -test.v") || strings.Contains(r.err, "ignoring") {
		t.Errorf("got %+v", r)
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
