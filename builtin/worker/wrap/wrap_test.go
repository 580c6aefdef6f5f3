//go:build unix

package wrap

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/worker"
)

func TestWrap_RejectsUnusablePrefix(t *testing.T) {
	for _, config := range []string{`{}`, `{"prefix": []}`, `{"prefix": [""]}`} {
		if err := New().Validate([]byte(config)); err == nil || !strings.Contains(err.Error(), "prefix") {
			t.Errorf("%s: got %v", config, err)
		}
	}

	broken := wrapper{Prefix: []string{"sh", "-c", "echo unknown option >&2; exit 1"}}
	if err := broken.Setup(t.Context()); err == nil || !strings.Contains(err.Error(), "unknown option") {
		t.Errorf("got %v", err)
	}

	broken.SkipCheck = true
	if err := broken.Setup(t.Context()); err != nil {
		t.Error(err)
	}

	missing := wrapper{Prefix: []string{"no-such-sandbox"}}
	if err := missing.Setup(t.Context()); err == nil || !strings.Contains(err.Error(), "no-such-sandbox") {
		t.Errorf("got %v", err)
	}
}

func TestWrap_CommandLine(t *testing.T) {
	w := wrapper{Prefix: []string{"box", "{threads}00%", "{memory}"}, path: "/box", threads: 8}
	reserved := []string{"GDASK_THREADS=2", "GDASK_RESERVED_MEMORY=64"}

	for want, cmd := range map[string]*exec.Cmd{
		"/box 200% 64 tool {memory}":                     {Path: "tool", Dir: "/", Env: reserved},
		"/box 800% 9223372036854775807 /python {memory}": {Path: "/python", Env: reserved},
		"GDASK_RESERVED_MEMORY is not set":               {Path: "tool", Dir: "/", Env: reserved[:1]},
		"as an option":                                   {Path: "--help", Dir: "/", Env: reserved},
	} {
		cmd.Args = []string{"name", "{memory}"}
		err := w.ProgramCommand(cmd)

		got := strings.Join(cmd.Args, " ")
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestWrap_WarnsIfPrefixChangesArguments(t *testing.T) {
	for script, warns := range map[string]bool{`exec "$@"`: false, `echo hello; exec "$@"`: false, `eval "$@"`: true, `exec $*`: true} {
		var log, stderr strings.Builder
		ctx := worker.WithInfo(t.Context(), worker.Info{Logger: hclog.New(&hclog.LoggerOptions{Output: &log})})
		w := wrapper{Prefix: []string{"sh", "-c", script, "sh"}}
		if err := w.Setup(ctx); err != nil {
			t.Fatal(err)
		}
		if err := w.ProgramCommand(&exec.Cmd{Path: "tool", Args: []string{"tool"}, Stderr: &stderr}); err != nil {
			t.Fatal(err)
		}

		for _, got := range []string{log.String(), stderr.String()} {
			if strings.Contains(got, "changes arguments") != warns {
				t.Errorf("%s: got %q", script, got)
			}
		}
	}
}
