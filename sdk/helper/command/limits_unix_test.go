//go:build unix

package command

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/processlimits"
)

func TestRun_Limits(t *testing.T) {
	for umask, text := range map[os.FileMode]string{0: "0000", 0o077: "0077"} {
		var stderr strings.Builder
		c := newCommand(shell("echo $(umask; ulimit -Sn; ulimit -Hn; ulimit -s; ps -o nice= -p $$)"), nil, &stderr)
		c.Stdout = t.TempDir() + "/a/b/out"
		c.Limits = processlimits.Limits{"umask": int64(umask), "nofile": 50, "hard nofile": 60, "stack": 1 << 20, "nice": 19}
		if err := newRunner(t).Run(t.Context(), c); err != nil {
			t.Fatal(err)
		}

		if got, _ := os.ReadFile(c.Stdout); string(got) != text+" 50 60 1024 19\n" {
			t.Errorf("got %q, stderr %q", got, &stderr)
		}
		for path, mode := range map[string]os.FileMode{c.Stdout: 0o666, filepath.Dir(c.Stdout): 0o777} {
			if info, _ := os.Stat(path); info.Mode().Perm() != mode&^umask {
				t.Errorf("%s has mode %v with umask %s", path, info.Mode(), text)
			}
		}

		c.Args = []string{"/missing"}
		startErr := newRunner(t).Run(t.Context(), c)
		if e, ok := errors.AsType[*Error](startErr); !ok || e.ExitCode != 127 {
			t.Errorf("a missing program: %v", startErr)
		}
	}
}

func TestRun_UmaskAndNicenessAffectOneCommand(t *testing.T) {
	r := newRunner(t)
	run := func(limits processlimits.Limits) string {
		var output strings.Builder
		c := newCommand(shell("echo $(umask; ps -o nice= -p $$)"), &output, &output)
		c.Limits = limits
		if err := r.Run(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		return output.String()
	}

	before := run(nil)
	changed := run(processlimits.Limits{"umask": 0o073, "nice": 19})
	after := run(nil)
	if changed != "0073 19\n" || after != before {
		t.Errorf("got %q, %q and %q", before, changed, after)
	}
}

func TestRun_LimitsKeepExportedFunctions(t *testing.T) {
	var output strings.Builder
	c := newCommand(Spec{Args: []string{"bash", "-c", "show-limit"}}, &output, &output)
	c.Environment = append(c.Environment, "BASH_FUNC_show-limit%%=() { ulimit -f; }")
	c.Limits = processlimits.Limits{"fsize": 1 << 20}

	if err := newRunner(t).Run(t.Context(), c); err != nil || output.String() != "1024\n" {
		t.Errorf("got %q, %v", &output, err)
	}
}

func TestEnvironment_OnlyReachableLimitsThatDiffer(t *testing.T) {
	var stderr strings.Builder
	c := Command{Err: &stderr}
	submitted := append(EncodeSubmitter(nil), "=limit=nice=-21\x00"...)

	err := new(Environments).Apply(&c, submitted, 1)
	if err != nil || len(c.Limits) != 0 || !strings.Contains(c.Report.Warning, "instead of -21") {
		t.Errorf("limits %v, warning %q, error %v", c.Limits, c.Report.Warning, err)
	}
}
