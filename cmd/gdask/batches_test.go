//go:build unix

package main

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/gdask/gdask/cmd/gdask/operate"
)

// batchCluster runs the batch commands against one cluster.
type batchCluster struct{ address string }

// run runs a command. Its tasks find dir in $D.
func (c batchCluster) run(t *testing.T, dir, verb string, args ...string) result {
	t.Helper()
	return command(t, environ(t, "D="+dir), slices.Concat([]string{verb, c.address}, args)...)
}

func (r result) wantOut(t *testing.T, code int, out string, parts ...string) {
	t.Helper()
	if r.out != out {
		t.Errorf("standard output is not %q", out)
	}
	r.want(t, code, parts...)
}

func decodeResult[T any](t *testing.T, r result) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(r.out), &v); err != nil {
		t.Fatalf("%v:\n%s%s", err, r.out, r.err)
	}
	return v
}

func writeIn(t *testing.T, dir, name, content string) string {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o700); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, name)
}

// untilGo is a shell command that waits until the test creates the file "go".
const untilGo = `until [ -e "$D/go" ]; do sleep 0.02; done`

func TestBatch_Commands(t *testing.T) {
	cluster := begin(t, environ(t), "--n-workers=1", "--threads-per-worker=3", "--dashboard-address=none", "--port=0")
	c := batchCluster{cluster.waitForOutput(t, "Scheduler at:")}
	for name, test := range map[string]func(*testing.T, string){
		"output in order": c.testOutputInOrder,
		"one task":        c.testOneTask,
		"failures":        c.testFailures,
		"limits":          c.testLimits,
		"resume":          c.testResume,
		"follow":          c.testFollow,
		"long output":     c.testLongOutput,
		"runtime":         c.testRuntime,
		"mistakes":        c.testErrors,
	} {
		t.Run(name, func(t *testing.T) { test(t, t.TempDir()) })
	}

	cluster.close(t)
}

func (c batchCluster) testOutputInOrder(t *testing.T, dir string) {
	const items = "first\n-n\n$(exit 1) 'x\n\xff\x1b[2J\n"
	script := `if [ {#} = 1 ]; then ` + untilGo + `; fi; printf '%s\n' {}; echo {#} >&2; if [ {#} = 4 ]; then touch "$D/go"; fi`
	r := c.run(t, dir, "submit", "--name=order", "--each-line", writeIn(t, dir, "items", items),
		"--wait", "--shell", "--", script)
	r.wantOut(t, exitOK, items, "(order): 4 tasks\n1\n2\n3\n4\n", "(order): 4 done\n")
	c.run(t, dir, "output", "order").wantOut(t, exitOK, items)
	c.run(t, dir, "output", "order", "2").wantOut(t, exitOK, "-n\n")
	c.run(t, dir, "output", "order", "4", "--json").want(t, exitOK,
		`"item":[{"base64":"/xtbMko="}]`, `"stdout":{"base64":"/xtbMkoK"}`, `"stderr":"4\n"`)
	c.run(t, dir, "batches", "order").want(t, exitOK, "4/4", `\xff\x1b[2J`)
	c.run(t, dir, "submit", "--each-line", writeIn(t, dir, "none", ""), "--wait", "--", "false").wantOut(t, exitOK, "", "no tasks")
}

func (c batchCluster) testOneTask(t *testing.T, dir string) {
	c.run(t, dir, "submit", "--wait", "echo", "hi", "--json", "--help").wantOut(t, exitOK, "hi --json --help\n")
	c.run(t, dir, "submit", "--wait", "--", "no-such-program").want(t, 127, "no-such-program")

	r := c.run(t, dir, "submit", "--", "sh", "-c", "exit 2")
	id := strings.TrimSpace(r.out)
	r.want(t, exitOK, "batch "+id+" (sh): 1 task\n")

	r = c.run(t, dir, "wait", id)
	if r.code != 2 || r.err != "" {
		t.Errorf("wait returned %+v", r)
	}

	other := strings.TrimSpace(c.run(t, dir, "submit", "--", "true").out)
	c.run(t, dir, "wait", id, other).want(t, operate.ExitTasksFailed, "0 done, 1 failed", "(true): 1 done")

	states := decodeResult[[]map[string]any](t, c.run(t, dir, "batches", "--json", other, id))
	if len(states) != 2 || states[0]["exit_code"] != 0.0 || states[1]["exit_code"] != 2.0 || states[1]["state"] != "failed" {
		t.Errorf("batches --json returned %v", states)
	}
}

func (c batchCluster) testFailures(t *testing.T, dir string) {
	script := `echo {} >> "$D/ran"; [ -e "$D/go" ] || case {} in 2) kill -9 $$;; [346]) echo "bad header in {}.tif" >&2; exit 1;; esac`
	c.run(t, dir, "submit", "--name=scans", "--array=1-6", "--limit=1", "--shell", "--", script).want(t, exitOK)
	c.run(t, dir, "submit", "--name=next", "--after=scans", "--", "echo", "next").want(t, exitOK)
	c.run(t, dir, "wait", "scans").want(t, operate.ExitTasksFailed, "2 done, 4 failed\n  3 × exit code 1: bad header in 3.tif (or similar)\n"+
		"      task 3, task 4, task 6\n  1 × ", "gdask retry "+c.address+" scans\n")
	c.run(t, dir, "wait", "next").want(t, operate.ExitTasksFailed, "blocked by failed or cancelled tasks in batch scans")
	c.run(t, dir, "wait", "scans", "--json").want(t, operate.ExitTasksFailed, `"exit_code": 6`, `"count": 3`, `"exit_code": 137`)
	c.run(t, dir, "batches").want(t, exitOK, "blocked by scans")
	c.run(t, dir, "output", "scans", "--failed").want(t, exitOK, "task 4: exit code 1\nbad header in 4.tif\n")

	type listed struct {
		TaskList []struct{ Index int } `json:"task_list"`
	}
	if got := decodeResult[[]listed](t, c.run(t, dir, "batches", "scans", "--failed", "--json")); len(got[0].TaskList) != 4 || got[0].TaskList[3].Index != 6 {
		t.Errorf("failed tasks: %v", got)
	}

	writeIn(t, dir, "go", "")
	c.run(t, dir, "retry", "scans", "--wait").want(t, exitOK, "4 tasks queued again", "(scans): 6 done\n")
	c.run(t, dir, "output", "next", "--follow").wantOut(t, exitOK, "next\n")

	c.run(t, dir, "retry", "scans").want(t, exitOK, "no failed or cancelled tasks")
	if ran, err := os.ReadFile(dir + "/ran"); strings.Join(strings.Fields(string(ran)), "") != "1234562346" {
		t.Errorf("these tasks ran: %q, %v", ran, err)
	}
}

func (c batchCluster) testLimits(t *testing.T, dir string) {
	submit := func(args ...string) result {
		return c.run(t, dir, "submit", append([]string{"--wait", "--shell"}, args...)...)
	}
	submit("--retries=2", "--", `echo $GDASK_ATTEMPT; [ $GDASK_ATTEMPT = 3 ]`).wantOut(t, exitOK, "3\n")
	submit("--array=1-6", "--limit=1", "--", `mkdir "$D/lock" && sleep 0.02 && rmdir "$D/lock"`).want(t, exitOK, "6 done")
	submit("--array=1-50", "--limit=1", "--max-failures=2", "--", "false").want(t,
		operate.ExitTasksFailed, "2 failed, 48 cancelled")
	submit("--name=slow", "--time-limit=50ms", "--", untilGo).want(t, 124, "time limit")
	writeIn(t, dir, "go", "")
	c.run(t, dir, "retry", "slow", "--time-limit=1h", "--wait").want(t, exitOK)

	wide := begin(t, environ(t), "submit", c.address, "--name=wide", "--threads=1000", "--wait", "--", "true")
	wide.err.await(t, "threads", wide.done)
	c.run(t, dir, "wait", "wide", "--timeout=300ms").want(t, operate.ExitTimeout, "--timeout")
	c.run(t, dir, "cancel", "wide", "slow").want(t, exitOK, "(wide): 1 task cancelled", "(slow) has no unfinished tasks")
	wide.waitForExit(t)
	if wide.code != operate.ExitTasksFailed {
		t.Errorf("exit code %d after cancel:\n%s", wide.code, wide.err)
	}
}

func (c batchCluster) testResume(t *testing.T, dir string) {
	args := []string{"--name=resumed", "--array=1-3", "--limit=1", "--wait", "--shell", "--", `[ {} = 1 ] || ` + untilGo + `; echo {} | tee -a "$D/ran"`}
	first := begin(t, environ(t, "D="+dir), append([]string{"submit", c.address}, args...)...)
	first.waitForOutput(t, "1")
	first.cancel()
	first.waitForExit(t)
	result{first.code, first.out.String(), first.err.String()}.wantOut(t, operate.ExitInterrupted,
		"1\n", "continues", "gdask wait "+c.address+" resumed")
	c.run(t, dir, "output", "resumed").wantOut(t, exitOK, "1\n", "2 tasks not finished")
	c.run(t, dir, "cancel", "resumed", "--json").want(t, exitOK, `"changed": 2`)
	c.run(t, dir, "submit", "--name=resumed", "--", "true").want(t, exitFailed, "resumed")
	c.run(t, dir, "wait", "resumed").want(t, operate.ExitTasksFailed, "1 done, 2 cancelled")

	writeIn(t, dir, "go", "")
	c.run(t, dir, "submit", args...).wantOut(t, exitOK, "1\n2\n3\n", "already exists; ", "queued again")

	c.run(t, dir, "submit", args...).wantOut(t, exitOK, "1\n2\n3\n", "do not run again")
	if ran, err := os.ReadFile(dir + "/ran"); strings.Count(string(ran), "1") != 1 || strings.Count(string(ran), "3") != 1 {
		t.Errorf("these tasks ran: %q, %v", ran, err)
	}
}

func (c batchCluster) testFollow(t *testing.T, dir string) {
	submit := begin(t, environ(t, "D="+dir), "submit", c.address,
		"--name=live", "--wait", "--shell", "--", "echo early; "+untilGo+"; printf late")
	submit.waitForOutput(t, "early")
	follow := begin(t, environ(t), "output", c.address, "live", "--follow")
	follow.waitForOutput(t, "early")
	c.run(t, dir, "output", "live").wantOut(t, exitOK, "early\n", "1 task not finished")

	writeIn(t, dir, "go", "")
	for _, r := range []*running{submit, follow} {
		r.expectExit(t)
		if r.out.String() != "early\nlate" {
			t.Errorf("standard output is %q", r.out)
		}
	}
}

func (c batchCluster) testLongOutput(t *testing.T, dir string) {
	r := c.run(t, dir, "submit", "--name=long", "--array=1-2", "--wait", "--", "head", "-c", "1100000", "/dev/zero")
	if len(r.out) != 2*1100000 {
		t.Errorf("standard output has %d bytes", len(r.out))
	}
	r.out = ""
	r.want(t, exitOK, "2 done")

	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	closed := spawnChanged(t, func(cmd *exec.Cmd) { cmd.Stdout, err = write, read.Close() }, "output", c.address, "long")
	closed.expectExit(t, -1)
	if err := errors.Join(err, write.Close()); err != nil || closed.err.String() != "" ||
		closed.cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGPIPE {
		t.Errorf("with a closed pipe: %v, %v, %s", closed.cmd.ProcessState, err, closed.err)
	}
}

func (c batchCluster) testRuntime(t *testing.T, dir string) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	writeIn(t, dir, "gdask-plugin-worker-greeter", "#!/bin/sh\n"+greeterEnv+"=1 exec '"+self+"'\n")

	worker := begin(t, environ(t), "worker", c.address, "--worker-class=greeter", "--plugin-dir", dir, "--nthreads=1")
	worker.waitForOutput(t, "(process ")
	people := writeIn(t, dir, "people.csv", "who\nAda\nBo\n")
	c.run(t, dir, "submit", "--runtime=greet", "--csv", people, "--wait", "--", "name={who}").wantOut(t,
		exitOK, "[\"hello\",\"Ada\"]\n[\"hello\",\"Bo\"]\n")
	c.run(t, dir, "submit", "--runtime=greet", "--", "namee=Ada").want(t, exitUsage, `did you mean "name"?`)
	c.run(t, dir, "submit", "--runtime=greet", "--help").want(t, exitOK, "who to greet")
	c.run(t, dir, "submit", "--runtime=gret", "--help").want(t, exitFailed, `did you mean "greet"?`)
	worker.close(t)
}

func (c batchCluster) testErrors(t *testing.T, dir string) {
	c.run(t, dir, "submit").want(t, exitUsage, "command")
	c.run(t, dir, "submit", "--wiat", "--", "true").want(t, exitUsage, `did you mean "--wait"?`)
	command(t, environ(t), "submit", "-h").want(t, exitOK, "--each-line")
	c.run(t, dir, "wait").want(t, exitUsage, "requires at least one batch")
	c.run(t, dir, "cancel", "nobody").want(t, exitFailed, `no batch "nobody"`)
	c.run(t, dir, "batches", "--failed").want(t, exitUsage, "exactly one batch")
	c.run(t, dir, "submit", "--name=short", "--", "true").want(t, exitOK)
	c.run(t, dir, "output", "short", "2").want(t, exitUsage, "has 1 task")
	command(t, environ(t), "__complete", "wait", c.address, "").want(t, exitOK, "short\n")
	command(t, environ(t), "submit", "stopped", "--wait", "--", "true").want(t, exitUsage, `"stopped" is not`)
	command(t, environ(t), "submit", "tcp://127.0.0.1:1", "--dry-run", "--array=7-8", "--", "echo", "{}").wantOut(t, exitOK, "echo 7\necho 8\n")

	r := command(t, environ(t), "submit", "tcp://127.0.0.1:1", "--dry-run", "--runtime=greet", "--", "name=Ada")
	r.wantOut(t, exitOK, `{"name":"Ada"}`+"\n", "no schema is known")
}

func TestSubmit_InsideRun(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	c := spawnRun(t, nil, self, "submit", "--array=1-2", "--wait", "--shell", "--", "echo {}; [ {} = 1 ]")
	c.expectExit(t, operate.ExitTasksFailed)
	if c.out.String() != "1\n2\n" {
		t.Errorf("standard output has %q", c.out)
	}
}
