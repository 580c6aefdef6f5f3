package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/status"
)

func TestCommands_HistoryErrorsAndCheck(t *testing.T) {
	logFile := t.TempDir() + "/log"
	r := begin(t, environ(t), "--n-workers=1", "--threads-per-worker=1", "--dashboard-address=none", "--no-processes",
		"--log-level=info", "--log-format=json", "--log-file", logFile)
	address := r.waitForOutput(t, "Scheduler at:")
	r.waitForOutput(t, "Interrupt (Ctrl-C)")
	ask := func(code int, line string, parts ...string) string {
		t.Helper()
		words := strings.Fields(line)
		got := command(t, environ(t), append([]string{words[0], address}, words[1:]...)...)
		got.want(t, code, parts...)
		return got.out
	}
	ask(exitOK, "history", "No tasks have run", "worker 0 joined with 1 thread")
	ask(exitOK, "errors", "No tasks have failed")
	ask(exitOK, "status --check")

	c, err := gdask.NewClient(t.Context(), address, gdask.ClientOptions{NotDefault: true})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	if _, err := emptyFile.With(gdask.Options{Retries: 1}).Submit(c, 7).Result(t.Context()); err == nil {
		t.Fatal("the task has not failed")
	}
	ask(exitOK, "errors --last 1h", "empty: 2 failures (1 retried)", "file 7 is empty", "ATTEMPT", ".test (process ")
	ask(exitOK, "top", "1 worker, 1 thread", "empty tasks failed 2 times", "PREFIX", "WORKER")
	report := t.TempDir() + "/report.html"
	ask(exitOK, "report --last 1h -o "+report)
	if page, err := os.ReadFile(report); err != nil || !strings.Contains(string(page), "empty: 2 failures") {
		t.Errorf("the report has not the past: %v", err)
	}
	ask(exitFailed, "history emptyy", `did you mean "empty"`)

	ask(exitOK, "scale --wait 0")
	waiting := emptyFile.Submit(c, 8)
	if _, err := c.Admin().Explain(t.Context(), waiting); err != nil {
		t.Fatal(err)
	}
	ask(operate.ExitProblems, "status --check", "1 task cannot run because there are no workers")
	ask(exitOK, "explain", "1 task cannot run because there are no workers. Start workers")
	ask(exitOK, "history empty", "MINUTE", "scaled the cluster to 0 workers, by ", ".test (process ", "worker 0 left")
	var h status.History
	if err := json.Unmarshal([]byte(ask(exitOK, "history --json")), &h); err != nil || h.Kinds[0].Workers[0].Runs.Failed != 2 {
		t.Errorf("%+v, %v", h, err)
	}
	waiting.Release()
	r.close(t)

	log, err := os.ReadFile(logFile)
	for line := range strings.Lines(string(log)) {
		if !json.Valid([]byte(line)) {
			t.Errorf("log line %s", line)
		}
	}
	if err != nil || !strings.Contains(string(log), `"@message":"worker joined"`) {
		t.Errorf("%s, %v", log, err)
	}
}

var emptyFile = gdask.Func[int]("empty", func(n int) (int, error) { return 0, fmt.Errorf("file %d is empty", n) })
