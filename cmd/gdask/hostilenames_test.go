//go:build unix

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/sdk/gdask"
)

// hostile has one character of each unsafe class. Output shows it as escapedHostile.
const (
	hostile        = "数\x1b]0;title\a\x1b[2J\x7f\u009b\u202e\u2066\u2028\rFORGED\nFORGED\tx"
	escapedHostile = `数\x1b]0;title\a\x1b[2J\u007f\u009b\u202e\u2066\u2028\rFORGED`
)

var (
	unsafeText = regexp.MustCompile(`(?m)[\x00-\x08\x0b-\x1f\x7f-\x{9f}\x{2028}-\x{202e}\x{2066}-\x{2069}]|^FORGED`)

	failLoudly = gdask.Func[int]("fail-loudly", func(ctx context.Context) (int, error) {
		gdask.Logger(ctx).Warn(hostile+"\xff", hostile, hostile)
		fmt.Println("printed " + hostile + "\xff")
		return 0, errors.Join(errors.New(hostile+"\xff"), gdask.Print(ctx, "sent "+strings.ReplaceAll(hostile, "FORGED", "")))
	})
)

func wantSafe(t *testing.T, what, text string) {
	t.Helper()
	if found := unsafeText.FindString(text); found != "" || !utf8.ValidString(text) {
		t.Errorf("%s has %q or invalid UTF-8:\n%+q", what, found, text)
	}
}

// withoutHostileNames lists the commands that TestCommands_EscapeNames does not run, and why.
var withoutHostileNames = map[string]string{
	"gdask bench":               "prints only measurements of its own tasks",
	"gdask chaos":               "prints only a report on its own tasks",
	"gdask certificates":        "is called by other processes, and prints only JSON",
	"gdask salvage":             "prints only paths and counts",
	"gdask ssh":                 "needs an SSH server; prints with the code of `gdask`",
	"gdask python-options":      "is called by the Python package; prints JSON",
	"gdask python-worker-count": "is called by the Python package; prints a number",
	"gdask python-cluster":      "is called by the Python package; prints with the code of `gdask`",
	"gdask version":             "prints only build information",
	"gdask plugin install":      "downloads and installs; it refuses invalid plugin names",
	"gdask plugin remove":       "prints only the names of installed plugins",

	"gdask environment pack": "is called by other processes, and prints only JSON",
	"gdask python-protocol":  "is called by the Python package, and prints only JSON",
}

// hostileCluster is a running cluster in which every name that users choose is hostile.
type hostileCluster struct {
	cluster, worker    *running
	address, dashboard string
	printed            *transcript // by the client
}

func startHostileCluster(t *testing.T) *hostileCluster {
	t.Helper()
	h := &hostileCluster{printed: new(transcript)}
	h.cluster = begin(t, environ(t), "--n-workers=0", "--dashboard-address=127.0.0.1:0", "--log-level=info")
	h.address = h.cluster.waitForOutput(t, "Scheduler at:")
	h.dashboard = strings.TrimSuffix(h.cluster.dashboardLink(t), "/status")
	h.worker = begin(t, environ(t), "worker", h.address, "--nthreads=1", "--name", hostile, "--log-level=info")
	pid, err := strconv.Atoi(strings.TrimSuffix(h.worker.waitForOutput(t, "(process "), ")"))
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil { // for the reports of restarts
		t.Fatal(err)
	}
	h.cluster.err.await(t, "worker lost", h.cluster.done)

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	c, err := gdask.NewClient(ctx, h.address,
		gdask.ClientOptions{Name: hostile, NotDefault: true, Stdout: h.printed, Stderr: h.printed})
	if err != nil {
		t.Fatal(err)
	}

	stuck := failLoudly.With(gdask.Options{Key: hostile + "-stuck", Resources: map[string]float64{hostile: 1}}).Submit(c)
	failed := []*gdask.Future[int]{
		failLoudly.With(gdask.Options{Key: hostile + "\xfe"}).Submit(c), failLoudly.With(gdask.Options{Key: hostile + "\xff"}).Submit(c),
	}
	t.Cleanup(func() {
		for _, f := range append(failed, stuck) { // keeps the tasks until now
			f.Release()
		}
		_ = c.Close()
	})

	for _, f := range failed {
		if _, err := f.Result(ctx); err == nil || !strings.Contains(err.Error(), "FORGED") {
			t.Fatalf("the task returned %v", err)
		}
	}

	for _, name := range []string{hostile + "\xfe", hostile + "\xff", strconv.Quote(hostile + "\xff")} {
		if err := gdask.NewSemaphore(c, name, 1).Acquire(ctx); err != nil {
			t.Fatal(err)
		}
	}

	err = c.Admin().UploadFile(ctx, writeIn(t, t.TempDir(), hostile, "content"))
	if err != nil {
		t.Fatal(err)
	}

	h.printed.await(t, "sent ", nil)
	h.worker.err.await(t, "printed ", h.worker.done)
	return h
}

// hostileCall is one run of a command. If shows is set, the output must include a hostile name.
type hostileCall struct {
	command string
	args    []string
	shows   bool
}

// calls returns the commands to run, with those that change the cluster last.
func (h *hostileCluster) calls(t *testing.T) []hostileCall {
	t.Helper()

	dir := t.TempDir()
	description, err := json.Marshal(map[string]string{"kind": "worker", "name": "demo", "version": hostile})
	settings, err2 := json.Marshal(map[string]any{"cluster": map[string]string{"local-directory": hostile}})
	config := dir + "/gdask.json"
	if err := errors.Join(err, err2, os.WriteFile(config, settings, 0o600)); err != nil {
		t.Fatal(err)
	}

	plugin := dir + "/gdask-plugin-worker-demo"
	text := []byte("#!/bin/sh\ncat <<'END' >&2\n" + hostile + "\nEND\ncat <<'END'\n" + string(description) + "\nEND\n")
	if err := errors.Join(os.WriteFile(plugin, text, 0o755), os.WriteFile(dir+"/gdask-plugin-worker-"+hostile, text, 0o755)); err != nil {
		t.Fatal(err)
	}

	items := writeIn(t, dir, "items", hostile+"\xff\x00")
	at := func(args ...string) []string { return append([]string{h.address}, args...) }
	return []hostileCall{
		{"status", at(), true}, {"top", at(), true}, {"workers", at(), true}, {"history", at(), true}, {"history", at(hostile + "?"), false},
		{"errors", at(), true}, {"errors", at("--long"), true}, {"logs", at(), true}, {"logs", at(hostile), true},
		{"explain", at(), true}, {"explain", at(hostile + "-stuck"), true}, {"profile", at(hostile), false},
		{"dump", at("-o", dir+"/\x1b[2J"), false}, {"report", at("--last=1h", "-o", dir+"/\x1b[2J"), false},
		{"programs", at(), false}, {"programs remove", at(hostile), true}, {"programs test", []string{"--run=hello", plugin}, false},
		{"uploads", at(), true}, {"uploads enable", at("upload-file-" + hostile), true}, {"uploads remove", at(hostile), true},
		{"env", at(), false}, {"token", []string{hostile}, true},
		{"plugin list", []string{"--plugin-dir", dir}, true}, {"plugin inspect", []string{plugin}, false}, {"plugin verify", []string{plugin}, false},
		{"plugin test", []string{plugin}, false}, {"plugin new", []string{"worker", hostile}, true},
		{"config print", []string{"--config", config}, true}, {"config check", []string{"--config", hostile}, true},
		{"config schema", nil, false},
		{"scheduler", []string{"--config", hostile}, true}, {"run", []string{"--", hostile}, true},
		{"submit", at("--wait", "--each-line", items, "--null", "--stderr=/dev/null", "--", "./{}"), true},
		{"submit", at("--resources", "\x1b[2JFORGED=1", "--", hostile), false}, {"submit", at("--after", hostile, "--", "true"), true},
		{"batches", at(), false}, {"batches", at("1"), true}, {"retry", at("1", "--wait"), true}, {"wait", at("1"), true},
		{"output", at("1", "--failed"), true}, {"cancel", at("3", "4"), false}, {"cancel", at(hostile), true},
		{"delete", at(hostile), true},
		{"scale", at(hostile + "=1"), true}, {"adapt", at(hostile + "=0:1"), true},
		{"reload", at(), false}, {"interrupt", at(hostile + "?"), true},
		{"restart", at("nobody"), true}, {"retire", at("nobody"), true}, {"retire", at(hostile), false}, {"stop", at(), false},
	}
}

func TestCommands_EscapeNames(t *testing.T) {
	h := startHostileCluster(t)
	watch := begin(t, environ(t), "status", h.address, "--watch")
	calls := h.calls(t)
	root := (&app{}).root()

	covered := []string{"gdask", "gdask worker"} // these run the cluster
	for _, c := range calls {
		covered = append(covered, "gdask "+c.command)
	}

	for queue := []*cobra.Command{root}; len(queue) > 0; queue = append(queue[1:], queue[0].Commands()...) {
		cmd := queue[0]
		path := queue[0].CommandPath()
		onlyHelp := !cmd.Runnable() || slices.Contains([]string{"gdask plugin", "gdask config"}, path)
		if !onlyHelp && !slices.Contains(covered, path) && withoutHostileNames[path] == "" {
			t.Errorf("add %q to hostileCluster.calls, or to withoutHostileNames with a reason", path)
		}
		if cmd.ValidArgsFunction != nil {
			r := command(t, environ(t),
				slices.Concat([]string{"__complete"}, strings.Fields(path)[1:], []string{h.address, ""})...)
			if strings.Contains(r.out, "FORGED") {
				t.Errorf("%s completes a name that the shell cannot insert: %q", path, r.out)
			}
		}
	}

	h.checkDashboard(t)

	for _, c := range calls {
		if c.command == "stop" {
			watch.waitForOutput(t, escapedHostile)
			watch.close(t)
		}

		words := strings.Fields(c.command)
		r := command(t, environ(t), append(words, c.args...)...)

		wantSafe(t, c.command, r.out+r.err)
		if (r.code == exitUsage && !c.shows) || (c.shows && !strings.Contains(r.out+r.err, "FORGED")) {
			t.Errorf("%s shows no name; exit code %d:\n%s%s", c.command, r.code, r.out, r.err)
		}

		if cmd, _, _ := root.Find(words); cmd.Flags().Lookup("json") == nil {
			continue
		}

		r = command(t, environ(t), slices.Concat(words, []string{"--json"}, c.args)...)
		wantSafe(t, c.command+" --json", r.out+r.err)

		var workers []struct{ Name string }
		if (r.out != "" && !json.Valid([]byte(r.out))) ||
			(c.command == "workers" && (json.Unmarshal([]byte(r.out), &workers) != nil || len(workers) != 1 ||
				workers[0].Name != hostile)) {
			t.Errorf("%s --json is invalid or changes names:\n%s", c.command, r.out)
		}
	}
	h.worker.cancel()
	for name, r := range map[string]*running{"gdask": h.cluster, "worker": h.worker, "status --watch": watch} {
		r.waitForExit(t)
		wantSafe(t, name, r.out.String()+r.err.String())
		if !strings.Contains(r.out.String()+r.err.String(), "FORGED") {
			t.Errorf("%s shows no name:\n%s%s", name, r.out, r.err)
		}
	}
	wantSafe(t, "the client's output", h.printed.String())
}

func (h *hostileCluster) checkDashboard(t *testing.T) {
	t.Helper()

	client := http.Client{Timeout: testTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	for _, path := range []string{"/metrics", "/json/status.json", "/info/main/logs.html", "/info/main/exceptions.html"} {
		response, err := client.Get(h.dashboard + path) //nolint:noctx // the client has a timeout
		if err != nil {
			t.Fatal(err)
		}

		body, err := io.ReadAll(response.Body)
		page := string(body)
		if err := errors.Join(err, response.Body.Close()); err != nil || response.StatusCode != http.StatusOK ||
			!strings.Contains(page, "FORGED") {
			t.Errorf("%s: %s, %v:\n%s", path, response.Status, err, page)
		}
		if n := strings.Count(page, "\ndask_semaphore_max_leases{"); path == "/metrics" && n != 3 {
			t.Errorf("3 semaphores have %d series", n)
		}
		wantSafe(t, path, strings.ReplaceAll(page, "\nFORGED\t", "")) // a new line within an element forges nothing
	}
}
