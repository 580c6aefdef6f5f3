//go:build compatible

package compatibility_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// These two releases read some command lines differently. Each line must keep the output of the release that it
// worked in, and may differ from the other's only with a warning.
func TestSubmit_KeepsReleasedCommandLines(t *testing.T) {
	t.Parallel()

	const current = "current"
	env := privateEnv(t)
	functions := map[string]string{}
	for name, tree := range map[string]string{"ddfad2f9": releasedTree(t, "ddfad2f9"), "e8ed144b": releasedTree(t, "e8ed144b"), current: candidate(t)} {
		gdask := listingBinary(t, tree)
		functions[name] = `submit() { "` + gdask + `" submit ` + startCluster(t, env, gdask, "--n-workers=1") + ` --wait "$@"; }; ` +
			`shell() { echo data | submit --each-line - --shell -- "$1"; }; `
	}

	dir := t.TempDir()
	for name, text := range map[string]string{
		"data": "a1b2\n", "settings": "DEPTH=3\n", "groups": "GROUPS='case control'\n", "functions": `upper() { echo "${1^^}"; }`,
	} {
		writeFile(t, filepath.Join(dir, name), text)
	}

	run := func(release, script string) (out, messages string, err error) {
		var stderr strings.Builder
		cmd := exec.CommandContext(t.Context(), "bash", "-c", functions[release]+script)
		cmd.Dir = dir
		cmd.Env = env
		cmd.Stderr = &stderr
		stdout, err := cmd.Output()
		return string(stdout), stderr.String(), err
	}

	lines, err := os.ReadFile("testdata/submit.txt")
	if err != nil {
		t.Fatal(err)
	}

	for line := range strings.Lines(string(lines)) {
		release, script, _ := strings.Cut(line, " ")
		if release == "#" {
			continue
		}

		got, messages, err := run(current, script)
		want, _, releasedErr := run(release, script)
		if err != nil || releasedErr != nil || got != want {
			t.Errorf("%sprinted %q (%v: %s), and in %s %q (%v)", script, got, err, messages, release, want, releasedErr)
		}

		if strings.Contains(messages, "warning: ") {
			continue
		}
		for other := range functions {
			if out, _, err := run(other, script); err == nil && out != got {
				t.Errorf("%sprinted %q without a warning, and in %s %q", script, got, other, out)
			}
		}
	}
}
