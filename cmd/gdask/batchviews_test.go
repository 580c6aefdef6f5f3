//go:build unix

package main

import (
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/security"
)

// plantedSecret is in the arguments, items, environment and output of the batches. No pattern
// would redact it.
const plantedSecret = "xyzzyplugh"

// batchViews looks at a cluster's batches, with the read-only token unless it says otherwise.
type batchViews struct {
	*testing.T
	address, dashboard string
}

const batchViewsToken = "0123456789abcdef0123456789abcdef"

func (v batchViews) as(token, verb string, args ...string) result {
	v.Helper()
	return command(v.T, environ(v.T, security.TokenEnv+"="+token, "PLANTED="+plantedSecret),
		slices.Concat([]string{verb, v.address}, args)...)
}

func (v batchViews) check(what, text string, parts []string) {
	v.Helper()

	if strings.Contains(text, plantedSecret) {
		v.Errorf("%s shows the secret:\n%s", what, text)
	}

	for _, part := range parts {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), part) {
			v.Errorf("%s lacks %q:\n%s", what, part, text)
		}
	}
}

func (v batchViews) shows(line string, code int, parts ...string) {
	v.Helper()
	words := strings.Fields(line)
	r := v.as(security.ReadOnlyToken(batchViewsToken), words[0], words[1:]...)
	r.want(v.T, code)
	v.check("gdask "+line, r.out+r.err, parts)
}

func (v batchViews) awaitRunning(name string) {
	v.Helper()
	testprofile.Eventually(v.T, "the worker reports a start", func() bool {
		return strings.Contains(v.as(batchViewsToken, "explain", name).out, "and 1 running")
	})
}

// page fetches a page with the full token, since no page may show the secret to anyone.
func (v batchViews) page(path string, parts ...string) {
	v.Helper()

	request, err := http.NewRequestWithContext(v.Context(), http.MethodGet, v.dashboard+path, nil)
	if err != nil {
		v.Fatal(err)
	}

	request.SetBasicAuth("", batchViewsToken)
	request.Close = true

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		v.Fatal(err)
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		v.Errorf("%s: %s, %v", path, response.Status, err)
	}
	v.check(path, string(body), parts)
}

func TestBatch_Views(t *testing.T) {
	r := begin(t, environ(t, security.TokenEnv+"="+batchViewsToken), "--no-processes", "--n-workers=1", "--threads-per-worker=2",
		"--dashboard-address=127.0.0.1:0", "--port=0", "--log-level=debug")
	v := batchViews{t, r.waitForOutput(t, "Scheduler at:"), strings.TrimSuffix(r.dashboardLink(t), "/status")}
	r.waitForOutput(t, "Interrupt (Ctrl-C)")

	submit := func(code int, args ...string) {
		t.Helper()
		v.as(batchViewsToken, "submit", args...).want(t, code)
	}

	const forever = "echo " + plantedSecret + "; sleep 600"
	items := writeIn(t, t.TempDir(), "items", strings.Repeat(plantedSecret+"\n", 3))
	submit(operate.ExitTasksFailed, "--name=my-scans", "--each-line", items, "--retries=1", "--wait", "--shell", "--",
		`echo {} $PLANTED; echo `+plantedSecret+` >&2; exit $(({#} - 1))`)
	submit(exitOK, "--name=next", "--after=my-scans", "--", "echo", plantedSecret)
	submit(exitOK, "--name=big", "--array=1-1000000", "--limit=1", "--shell", "--", forever)
	submit(exitOK, "--name=later", "--array=1-500", "--after=big", "--", "true")
	submit(exitOK, "--name=gpu", "--array=1-2000", "--resources=GPU=1", "--", "true")
	submit(127, "--wait", "--", "login --password "+plantedSecret)

	v.awaitRunning("big")
	v.shows("explain big", exitOK, "batch 3 (big): running", "only 1 task at a time (--limit)")
	submit(exitOK, "--name=busy", "--array=1-1000", "--shell", "--", forever)
	v.awaitRunning("busy")

	v.shows("status --check", operate.ExitProblems, "500 waiting, 2000 no-worker",
		"3 big running 0/1000000 0 1", "4 later waiting 0/500 0 0 - after big",
		"batch 2 (next) is blocked by failed or cancelled tasks in batch 1 (my-scans)",
		"batch gpu cannot run on any connected worker")

	v.shows("explain next 4 gpu busy command", exitOK, "run `gdask retry my-scans`", "waiting for batch big to succeed (--after)",
		"no worker can run it: its tasks need the resource GPU",
		"waiting for free workers, with 999 tasks still to start", "batch 6 (command): failed")

	v.shows("explain my_scans#1-1 my_scans#1-3 big#3-1 big#3-999999", exitOK, "task 1 of batch 1 (my-scans) succeeded",
		"failed: exit code 2 (attempt 2, on worker 0)",
		"big#3-1 is processing", "task 999999 of batch 3 (big) is waiting for its turn")

	v.shows("errors", exitOK, "2 failures (1 retried)",
		"exit code 1 TIME", "exit code 2 TIME", "my_scans#1-3.1 2 0 batch my-scans",
		"gdask output "+v.address+" my-scans 3", "gdask output "+v.address+" 6 1")

	v.shows("history my-scans", exitOK, "my_scans#1 5 4", "submitted 1000000 tasks of batch 3 (big), by ")
	for _, line := range []string{"status --json", "errors --json", "history --json", "explain", "logs", "logs 0", "programs"} {
		v.shows(line, exitOK)
	}

	for _, line := range []string{
		"submit true", "batches", "batches big", "wait big", "output my-scans", "output big 1 --follow", "retry my-scans", "cancel big",
	} {
		v.shows(line, exitFailed, "the token is read-only")
	}

	v.page("/metrics", `dask_scheduler_tasks{state="no-worker"} 2000`,
		`dask_scheduler_tasks{state="queued"} 1.00099`, `code="blocked-batch"`)
	v.page("/info/main/exceptions.html", "submitted by batch my-scans</p>", "gdask output my-scans 3")
	v.page("/info/main/tasks.html?state=waiting", "Not listed: 500 in batches")
	v.page("/info/kind/"+url.PathEscape("big#3")+".html", "999999 queued", "(--limit)")

	for key, part := range map[string]string{
		"big#3-1":      "Batch</th><td>big",
		"big#3-77":     "waiting for its turn",
		"my_scans#1-2": "failed: exit code 1",
	} {
		v.page("/info/task/"+url.PathEscape(key)+".html", part)
	}

	for _, path := range []string{"/status", "/json/snapshot.json", "/json/exceptions.json", "/info/main/events.html", "/info/main/logs.html"} {
		v.page(path)
	}

	file := filepath.Join(t.TempDir(), "dump.yaml")
	v.as(batchViewsToken, "dump", "-o", file).want(t, exitOK)

	dump, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	v.check("the dump", string(dump), []string{"big#3-1"})

	v.as(batchViewsToken, "cancel", "big", "later", "next", "gpu", "busy").want(t, exitOK)
	v.shows("explain big#3-5", exitOK, "was cancelled", "1000000 tasks did not finish: cancelled by a user")
	v.shows("status", exitOK, "Tasks: none", "2 next cancelled")
	r.close(t)
}

func TestErrorsPage_CountsBatchFailures(t *testing.T) {
	t.Parallel()

	r := begin(t, environ(t, security.TokenEnv+"="+batchViewsToken), "--no-processes", "--n-workers=1", "--threads-per-worker=1",
		"--dashboard-address=127.0.0.1:0", "--port=0")
	v := batchViews{t, r.waitForOutput(t, "Scheduler at:"), strings.TrimSuffix(r.dashboardLink(t), "/status")}
	r.waitForOutput(t, "Interrupt (Ctrl-C)")

	v.as(batchViewsToken, "submit", "--name=old", "--wait", "--", "false").want(t, exitFailed)
	v.as(batchViewsToken, "submit", "--name=scans", "--array=1-4", "--", "sh", "-c", "test $GDASK_INDEX = 4 && sleep 600").want(t, exitOK)
	testprofile.Eventually(t, "three tasks have failed", func() bool {
		out := v.as(batchViewsToken, "status").out
		return strings.Contains(out, "3 erred") && strings.Contains(strings.Join(strings.Fields(out), " "), "0/4 3 1")
	})

	v.page("/info/main/exceptions.html", "Erred tasks: 3<", "Batch 2 (scans): 3 of 4 failed", "Batch 1 (old) has finished: 1 of 1 failed")
}
