//go:build unix

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/cmd/gdask/operate"
)

func TestBatch_LongAndLostOutput(t *testing.T) {
	dir := t.TempDir()
	stored := filepath.Join(dir, "batches")
	config := writeIn(t, dir, "config.yaml", "scheduler: {batch-directory: "+stored+"}")
	cluster := begin(t, environ(t), "--config", config, "--n-workers=1", "--dashboard-address=none", "--port=0")
	defer cluster.close(t)
	c := batchCluster{cluster.waitForOutput(t, "Scheduler at:")}

	var lines strings.Builder
	for i := range 400_000 {
		fmt.Fprintln(&lines, i)
	}
	long := lines.String()
	file := writeIn(t, dir, "long", long)

	wantLong := func(r result) {
		t.Helper()
		if r.code != exitOK || r.out != long+long || strings.Count(r.err, long) != 2 {
			t.Fatalf("exit code %d, %d bytes of stdout and %d of stderr: %.200s", r.code, len(r.out), len(r.err), r.err)
		}
	}
	wantLong(c.run(t, dir, "submit", "--array=1-2", "--wait", "--shell", "--", `cat "$D/long"; cat "$D/long" >&2`))

	if tasks := decodeResult[[]map[string]any](t, c.run(t, dir, "output", "1", "2", "--json")); tasks[0]["stdout"] != long {
		t.Error("--json has other output")
	}

	if err := os.RemoveAll(filepath.Join(stored, "1.spill", "2")); err != nil {
		t.Fatal(err)
	}
	c.run(t, dir, "wait", "1").want(t, operate.ExitTasksFailed, "1 done, 1 failed", "output lost")
	c.run(t, dir, "retry", "1", "--wait").want(t, exitOK, "1 task queued again")
	wantLong(c.run(t, dir, "output", "1"))

	writeIn(t, stored, "2.spill", "a file instead of the directory")
	c.run(t, dir, "submit", "--", "yes").want(t, exitOK)
	c.run(t, dir, "wait", "2").want(t, exitFailed, "output not stored", "--stdout FILE")

	live := begin(t, environ(t, "D="+dir), "submit", c.address, "--wait", "--shell", "--", "cat "+file+"; "+untilGo)
	live.waitForOutput(t, "399999")
	writeIn(t, dir, "go", "")
	live.expectExit(t)
	if live.out.String() != long {
		t.Error("live output differs")
	}

	c.run(t, dir, "submit", "--array=5-6", "--wait", "--tag", "--", "printf", `a\nb\n`).wantOut(t, exitOK, "5\ta\n5\tb\n6\ta\n6\tb\n")
	c.run(t, dir, "submit", "--name=log", "--array=7", "--wait", "--dir", dir, "--stderr={}.err", "--", "false").want(t, 1)
	c.run(t, dir, "output", "log", "--failed").want(t, exitOK, "its stderr is in "+filepath.Join(dir, "7.err"))
}
