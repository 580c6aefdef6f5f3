//go:build compatible

package compatibility_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const cobraPath = "github.com/spf13/cobra"

// listingBinary builds the gdask binary from a source tree. The binary prints its
// commands and flags if COBRA_LIST_COMMANDS is set.
func listingBinary(t *testing.T, tree string) string {
	t.Helper()
	return create(t, filepath.Join(tree, "bin", "compatible", "gdask"), func(binary string) {
		buildListingBinary(t, tree, binary)
	})
}

func buildListingBinary(t *testing.T, tree, binary string) {
	t.Helper()
	dir := filepath.Dir(binary)
	patched := filepath.Join(dir, "cobra")
	removeAll(t, patched)
	run(t, tree, nil, "go", "mod", "download", cobraPath)
	original := strings.TrimSpace(string(run(t, tree, nil, "go", "list", "-m", "-f", "{{.Dir}}", cobraPath)))
	copyDirectory(t, original, patched)

	const start = "func (c *Command) ExecuteC() (cmd *Command, err error) {\n"
	replaceIn(t, filepath.Join(patched, "command.go"), start, start+"\tlistCommands(c.Root())\n")
	copyFile(t, "testdata/listcommands.go", filepath.Join(patched, "listcommands.go"))

	modFile := filepath.Join(dir, "patched.mod")
	copyFile(t, filepath.Join(tree, "go.sum"), filepath.Join(dir, "patched.sum"))
	copyFile(t, filepath.Join(tree, "go.mod"), modFile)
	run(t, tree, nil, "go", "mod", "edit", "-replace="+cobraPath+"="+patched, modFile)

	run(t, tree, nil, "go", "build", "-trimpath", "-buildvcs=false", "-modfile="+modFile, "-o", binary, "./cmd/gdask")
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	text, err := os.ReadFile(from)
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, to, string(text))
}

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func replaceIn(t *testing.T, file, old, with string) {
	t.Helper()

	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(text), old) {
		t.Fatalf("%s does not contain %q", file, old)
	}
	if err := os.Chmod(file, 0o600); err != nil { // files in the module cache are read-only
		t.Fatal(err)
	}
	writeFile(t, file, strings.Replace(string(text), old, with, 1))
}

// privateEnv returns an environment that points a command at temporary directories
// instead of the user's.
func privateEnv(t *testing.T, more ...string) []string {
	t.Helper()
	dir, err := os.MkdirTemp("", "gdask") //nolint:usetesting // socket paths must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })

	return append([]string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "TMPDIR=" + dir, "XDG_RUNTIME_DIR=" + dir, "XDG_CONFIG_HOME=" + dir + "/config",
		"XDG_CACHE_HOME=" + dir + "/cache", "XDG_DATA_HOME=" + dir + "/data", "XDG_STATE_HOME=" + dir + "/state",
		"GDASK_PYTHON=" + python(t),
	}, more...)
}

func commands(t *testing.T, tree string) list {
	t.Helper()
	return parseList(string(run(t, t.TempDir(), privateEnv(t, "COBRA_LIST_COMMANDS=yes"), listingBinary(t, tree))))
}
