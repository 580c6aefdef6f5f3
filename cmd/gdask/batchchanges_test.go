//go:build unix

package main

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

func TestBatch_Changes(t *testing.T) {
	state := t.TempDir()
	cluster := begin(t, environ(t), "--n-workers=1", "--threads-per-worker=3", "--dashboard-address=none", "--port=0",
		"--state-directory", state)
	c := batchCluster{cluster.waitForOutput(t, "Scheduler at:")}

	for name, test := range map[string]func(*testing.T, string){
		"more items":   c.testMoreItems,
		"corrections":  c.testCorrections,
		"single tasks": c.testCancelTasks,
		"closed pipe":  c.testClosedPipe,
		"delete":       func(t *testing.T, dir string) { c.testDelete(t, dir, state) },
	} {
		t.Run(name, func(t *testing.T) { test(t, t.TempDir()) })
	}

	cluster.close(t)
}

func (c batchCluster) testMoreItems(t *testing.T, dir string) {
	submit := func(items, flag string) result {
		return c.run(t, dir, "submit", "--name=more", "--each-line", writeIn(t, dir, "items", items), "--wait", flag,
			"--shell", "--", `printf {} >> "$D/ran"; printf {}{#}`)
	}

	submit("b\nd\n", "--limit=1").wantOut(t, exitOK, "b1d2")
	submit("d\na\nb\nb\n", "--limit=1").wantOut(t, exitOK, "d2a3b1b4", "2 tasks added")
	submit("a\n", "--limit=1").wantOut(t, exitOK, "a3", "3 tasks for other items", "nothing was run", "--rerun")
	submit("a\n", "--rerun").wantOut(t, exitOK, "a1")
	c.run(t, dir, "retry", "more", "--all", "--wait").want(t, exitOK, "1 task queued again")

	if ran, err := os.ReadFile(dir + "/ran"); string(ran) != "bdabaa" {
		t.Errorf("these tasks ran: %q, %v", ran, err)
	}
}

func (c batchCluster) testCorrections(t *testing.T, dir string) {
	rows := writeIn(t, dir, "rows.csv", "n,word\n1,one\n2,two\n")
	writeIn(t, dir, "my-tool", "#!/bin/sh\necho $1 $A $B\n")
	submit := func(script string) result {
		return c.run(t, dir, "submit", "--name=typo", "--csv", rows, "--dir", dir, "--env=A=a{n}", "--wait", "--shell", "--", script)
	}

	submit("test {n} = 1").want(t, operate.ExitTasksFailed)
	submit("my-tool {word}").want(t, exitFailed, "--rerun", "gdask retry typo -- COMMAND")
	c.run(t, dir, "retry", "typo", "--", "echo", "a b").want(t, exitUsage, "--shell=false")
	c.run(t, dir, "retry", "typo", "--wait", "--", "my-tool {word}").want(t, operate.ExitTasksFailed, "not found")

	activated := environ(t, "PATH="+dir+":/bin")
	command(t, activated, "retry", c.address, "typo", "--wait").want(t, operate.ExitTasksFailed, "PATH", "--current-env")
	command(t, activated, "retry", c.address, "typo", "--wait", "--current-env").want(t, exitOK)
	submit("my-tool {word}").wantOut(t, exitOK, "two a2\n")

	c.run(t, dir, "retry", "typo", "--env=B=b").want(t, exitFailed, "add --all")
	c.run(t, dir, "retry", "typo", "--env=B=b", "--all", "--wait").want(t, exitOK)
	c.run(t, dir, "output", "typo").wantOut(t, exitOK, "one a1 b\ntwo a2 b\n")
	c.run(t, dir, "batches", "typo").want(t, exitOK, "my-tool {word}", dir, "PEAK MEMORY")
	c.run(t, dir, "batches", "typo", "--json").want(t, exitOK, `"directory":"`+dir, `"node":`, `"peak_memory":`)
}

func (c batchCluster) testCancelTasks(t *testing.T, dir string) {
	c.run(t, dir, "submit", "--name=many", "--array=1-40", "--shell", "--", untilGo).want(t, exitOK)
	c.run(t, dir, "retry", "many", "--retries=1").want(t, exitOK, "the change applies to its queued tasks")
	c.run(t, dir, "cancel", "many", "39").want(t, exitFailed, "--task 39")
	c.run(t, dir, "cancel", "many", "--task=41").want(t, exitFailed, "has 40 tasks")
	c.run(t, dir, "cancel", "many", "--task=1,4-39").want(t, exitOK, "37 tasks cancelled")
	c.run(t, dir, "batches", "many", "--json").want(t, exitOK, `"cancelled":37`)

	env := environ(t, "D="+dir) // a duplicate has the same environment
	twin := command(t, env, "submit", c.address, "--shell", "--", untilGo)
	twin.want(t, exitOK)
	command(t, env, "submit", c.address, "--shell", "--", untilGo).want(t, exitFailed, "is identical and has not finished")

	writeIn(t, dir, "go", "")
	c.run(t, dir, "wait", "many", strings.TrimSpace(twin.out)).want(t, operate.ExitTasksFailed, "cancelled")
	c.run(t, dir, "cancel", "many", strings.TrimSpace(twin.out)).want(t, exitOK, "every argument is a batch")
}

func (c batchCluster) testClosedPipe(t *testing.T, dir string) {
	read, write, err := os.Pipe()
	if err := errors.Join(err, read.Close()); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = write.Close() }()

	submit := spawnChanged(t, func(cmd *exec.Cmd) { cmd.Stdout = write },
		"submit", c.address, "--name=head", "--env=D="+dir, "--wait", "--shell", "--", "echo first; "+untilGo)
	submit.expectExit(t, -1)
	if !strings.Contains(submit.err.String(), "(head) continues") {
		t.Errorf("standard error has %q", submit.err)
	}

	c.run(t, dir, "delete", "head").want(t, exitFailed, "gdask cancel head")
	c.run(t, dir, "cancel", "head").want(t, exitOK)
	c.run(t, dir, "delete", "head").want(t, exitOK, "(head) deleted")
}

func (c batchCluster) testDelete(t *testing.T, dir, state string) {
	filesWithSecret := func() string {
		out, _ := exec.CommandContext(t.Context(), "grep", "-rl", "hunter2", state).Output() // fails if there are none
		return string(out)
	}

	command(t, environ(t, "KEY=hunter2"), "submit", c.address, "--name=secret", "--wait", "--shell",
		"--each-line", writeIn(t, dir, "items", "hunter2\n"), "--", "echo {} $KEY >&2; exit 3").want(t, 3)
	if filesWithSecret() == "" {
		t.Fatal("the batch was not stored")
	}

	c.run(t, dir, "delete", "secret").want(t, exitOK)
	c.run(t, dir, "output", "secret").want(t, exitFailed, "no batch")
	if files := filesWithSecret(); files != "" {
		t.Errorf("the secret is still in %s", files)
	}
}

func TestSubmit_CorrectedListStaysCorrected(t *testing.T) {
	u := newBackgroundUser(t)
	train := func(rows string, flags ...string) result {
		writeIn(t, u.home, "grid.csv", "model,rate\n"+rows)
		args := []string{"--name=grid", "--csv=grid.csv", "--wait", "--shell=sh", "--", "echo {rate} | tee {model}.result; [ {rate} -lt 10 ]"}
		return u.run("submit", append(flags, args...)...)
	}
	merge := func() result {
		return u.run("submit", "--name=merge", "--after=grid", "--wait", "--", "sh", "-c", "cat *.result")
	}

	train("a,10\nb,2\n").want(t, operate.ExitTasksFailed, "1 failed")
	train("a,1\nb,2\n").wantOut(t, exitOK, "1\n2\n", "dropped 1 task")
	u.run("retry", "grid", "--wait").want(t, exitOK, "2 done, 1 dropped", "--keep-missing")
	u.run("output", "grid").wantOut(t, exitOK, "2\n1\n")
	u.run("output", "grid", "1").wantOut(t, exitOK, "10\n")
	merge().wantOut(t, exitOK, "1\n2\n")

	train("a,1\nb,2\nc,3\n").want(t, exitOK)
	u.run("wait", "merge").want(t, operate.ExitTasksFailed, "started before the latest tasks")
	u.run("batches").want(t, exitOK, "outdated")
	u.run("wait", "merge", "--keep-outdated").want(t, exitOK)
	u.run("submit", "--name=merge", "--after=grid", "--keep-outdated", "--wait", "--", "sh", "-c", "cat *.result").wantOut(t, exitOK, "1\n2\n")
	merge().wantOut(t, exitOK, "1\n2\n3\n", "runs again")

	train("c,3\n", "--keep-missing").want(t, operate.ExitTasksFailed, "3 done, 1 failed")
	train("c,3\n", "--drop-missing").want(t, exitOK, "dropped 3 tasks")
}

func TestSubmit_CorrectedRowOutdatesLaterSteps(t *testing.T) {
	u := newBackgroundUser(t)
	first := func(rows string, flags ...string) result {
		writeIn(t, u.home, "rows.csv", "s,v\n"+rows)
		return u.run("submit", append(flags, "--name=first", "--csv=rows.csv", "--wait", "--shell=sh", "--", "echo {v} >{s}.v")...)
	}
	second := func(shell string, samples ...string) result {
		return u.run("submit", append([]string{"--name=second", "--after=first", "--wait", shell, "--", "cat {}.v", ":::"}, samples...)...)
	}

	first("a,1\nb,2\n").want(t, exitOK)
	second("--shell", "a", "b").wantOut(t, exitOK, "1\n2\n")
	u.run("submit", "--name=third", "--after=second", "--wait", "--", "true").want(t, exitOK)

	first("a,9\nb,2\nc,3\n", "--drop-missing").want(t, exitOK)
	u.run("wait", "third").want(t, operate.ExitTasksFailed, "started before the latest tasks")
	second("--shell=bash", "a", "b", "c").wantOut(t, exitOK, "9\n2\n3\n")

	first("a,1\nb,2\nc,3\n", "--drop-missing").want(t, exitOK, "not run again")
	u.run("wait", "second").want(t, operate.ExitTasksFailed)
}

func TestSubmit_RetriesLeaveBrokenWorker(t *testing.T) {
	cluster := begin(t, environ(t), "--n-workers=0", "--dashboard-address=none", "--port=0")
	c := batchCluster{cluster.waitForOutput(t, "Scheduler at:")}
	for _, name := range []string{"good", "broken"} {
		begin(t, environ(t, "ROLE="+name), "worker", c.address, "--name="+name, "--nthreads=1").waitForOutput(t, "Worker at:")
	}

	// The good worker's first task lasts until the other has been rested.
	dir := t.TempDir()
	const script = `[ "$ROLE" = good ] || exit 1; until [ -e "$D/go" ]; do sleep 0.05; done`
	c.run(t, dir, "submit", "--array=1-20", "--retries=1", "--shell=sh", "--", script).want(t, exitOK)
	testprofile.Eventually(t, "status names the worker", func() bool {
		return strings.Contains(c.run(t, dir, "status").out, "worker broken on ")
	})

	writeIn(t, dir, "go", "")
	c.run(t, dir, "wait", "1").want(t, exitOK, "20 done", "warning: worker broken on ")
	cluster.close(t)
}

func TestSubmit_CountsKilledLeftovers(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	u.run("submit", "--wait", "--grace-period=1ms", "--shell=sh", "--", "[ {} = a ] || { sleep 600 & }", ":::", "a", "b").
		want(t, exitOK, "2 done, 1 with leftover processes killed")
	u.stop()
	u.run("wait", "1", "--json").want(t, exitOK, `"killed_leftovers": 1`)
}
