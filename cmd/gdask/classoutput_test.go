package main

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestLogs_IncludeClassOutput(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a plugin process")
	}

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	class := fmt.Sprintf("#!/bin/sh\necho 'loading small weights' >&2\n%s=1.0.0 exec '%s' \"$@\"\n", pluginEnv, self)
	if err := os.WriteFile(filepath.Join(dir, "gdask-plugin-worker-demo"), []byte(class), 0o755); err != nil {
		t.Fatal(err)
	}

	file := write(t, "c.yaml", "plugins: {worker: {demo: {secrets: {model: {env: MODEL}}}}}")
	r := begin(t, environ(t, "MODEL=small"), "--config", file, "--plugin-dir", dir, "--worker-class=demo",
		"--n-workers=1", "--dashboard-address=:0")
	address := r.waitForOutput(t, "Scheduler at:")
	root := strings.TrimSuffix(r.dashboardLink(t), "status")
	r.waitForOutput(t, "Interrupt (Ctrl-C)")
	r.err.await(t, "worker 0: loading", r.done)

	command(t, environ(t), "logs", address).want(t, exitOK, "==> 0 <==", "==> 0 (output) <==\n  | loading <redacted> weights\n")

	worker := regexp.MustCompile(`tcp://[\d.:]+`).FindString(command(t, environ(t), "workers", "--json", address).out)
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, root+"info/logs/"+url.PathEscape(worker)+".html", nil)
	if err != nil {
		t.Fatal(err)
	}

	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	page, err := io.ReadAll(response.Body)
	if err != nil || !strings.Contains(string(page), "loading &lt;redacted&gt; weights") {
		t.Errorf("the worker's log page lacks the output: %v\n%s", err, page)
	}
	r.close(t)
}
