package main

import (
	"errors"
	"io"
	"io/fs"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/security"
)

var leakText = gdask.Func[int]("cmdtest.leakText", func(text string) (int, error) { return 0, errors.New("leaked " + text) })

// The commands run as the cluster's own user, who would have full access without a token.
func TestToken_ReadOnly(t *testing.T) {
	const token = "0123456789abcdef0123456789abcdef"
	for _, flag := range []string{"--protocol=tcp", "--security"} {
		t.Run(flag, func(t *testing.T) {
			r := begin(t, environ(t, security.TokenEnv+"="+token), flag,
				"--no-processes", "--n-workers=1", "--threads-per-worker=1",
				"--dashboard-address=127.0.0.1:0", "--log-level=error")
			address := r.waitForOutput(t, "Scheduler at:")
			dashboard := strings.TrimSuffix(r.dashboardLink(t), "/status")
			r.waitForOutput(t, "Interrupt (Ctrl-C)")
			owner := connect(t, t.Context(), address)
			defer owner.Close()
			failed := leakText.Submit(owner, token)
			if _, err := failed.Result(t.Context()); err == nil {
				t.Fatal("the task did not fail")
			}
			command(t, environ(t), "token", address).want(t, exitOK, token)
			printed := command(t, environ(t), "token", "--read-only", address)
			printed.want(t, exitOK, security.ReadOnlyToken(token)+"\n")
			readOnly := strings.TrimSpace(printed.out)

			checkReadOnlyCommands(t, address, readOnly, token, failed.TaskKey().String())
			checkReadOnlyProgram(t, address, readOnly)
			checkReadOnlyDashboard(t, dashboard, readOnly, token, failed.TaskKey().String())
			command(t, environ(t, security.TokenEnv+"="+security.ReadOnlyToken("a token before rotation")), "status", address).
				want(t, exitFailed, "different token")
			compute(t, address, 1)
			r.close(t)
		})
	}
}

func checkReadOnlyCommands(t *testing.T, address, readOnly, token, failedKey string) {
	t.Helper()

	ask := func(line string, code int, part string) {
		t.Helper()
		got := command(t, environ(t, security.TokenEnv+"="+readOnly), strings.Fields(strings.Replace(line, "@", address, 1))...)
		got.want(t, code, part)
		if strings.Contains(got.out+got.err, token) {
			t.Errorf("gdask %s shows the token:\n%s%s", line, got.out, got.err)
		}
	}

	for line, part := range map[string]string{
		"status @":               ", 1 client\n",
		"workers --json @":       `"running"`,
		"history @":              "leakText",
		"errors @":               "leaked <redacted>",
		"explain @ " + failedKey: "leaked <redacted>",
		"logs @":                 "==> scheduler <==",
		"logs @ 0":               "",
		"programs @":             "",
		"env @":                  readOnly,
	} {
		ask(line, exitOK, part)
	}

	file := filepath.Join(t.TempDir(), "out")
	for line, operation := range map[string]string{
		"scale @ 2":                     `"scale"`,
		"adapt @ 1:2":                   `"adapt"`,
		"retire @ 0":                    `"retire_workers"`,
		"reload @":                      `"reload"`,
		"restart @":                     `"restart"`,
		"stop @":                        `"terminate"`,
		"profile @":                     `"profile"`,
		"dump @ -o " + file:             "",
		"report @ --last=1m -o " + file: `"performance_report"`,
		"token @":                       "printing the full token",
		"worker @":                      "starting a worker",
		"scheduler --port=0":            "starting a scheduler",
	} {
		ask(line, exitFailed, operation+" is not allowed: the token is read-only")
	}
}

func checkReadOnlyProgram(t *testing.T, address, readOnly string) {
	t.Helper()

	ctx := t.Context()
	c, err := gdask.NewClient(ctx, address, gdask.ClientOptions{NotDefault: true, Security: security.Options{Token: readOnly}})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.WaitForWorkers(ctx, 1); err != nil {
		t.Error(err)
	}
	if held, err := c.Admin().HasWhat(ctx); err != nil || len(held) != 1 {
		t.Errorf("HasWhat: %v, %v", held, err)
	}

	_, submitErr := double.Submit(c, 21).Result(ctx)
	_, stackErr := c.Admin().CallStack(ctx)
	for name, err := range map[string]error{
		"Submit":     submitErr,
		"CallStack":  stackErr,
		"SetEnviron": c.Admin().SetEnviron(ctx, map[string]string{"A": "b"}),
	} {
		if !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "the token is read-only") {
			t.Errorf("%s: %v", name, err)
		}
	}

	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

func checkReadOnlyDashboard(t *testing.T, dashboard, readOnly, token, failedKey string) {
	t.Helper()

	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for path, want := range map[string]int{
		"/status":                           http.StatusOK,
		"/json/snapshot.json":               http.StatusOK,
		"/json/history.json":                http.StatusOK,
		"/json/exceptions.json":             http.StatusOK,
		"/info/main/exceptions.html":        http.StatusOK,
		"/info/task/" + failedKey + ".html": http.StatusOK,
		"/profile":                          http.StatusForbidden,
	} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, dashboard+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		request.SetBasicAuth("", readOnly)

		response, err := client.Do(request)
		if err != nil {
			t.Fatal(err)
		}

		body, err := io.ReadAll(response.Body)
		if err = errors.Join(err, response.Body.Close()); err != nil || response.StatusCode != want ||
			strings.Contains(string(body), token) {
			t.Errorf("%s: %s, %v\n%s", path, response.Status, err, body)
		}
	}
}
