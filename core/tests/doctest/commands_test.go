//go:build manual && unix

package doctest

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gdask/gdask/core/tests/doctest/internal/manual"
)

// silence is how long a command may run without output. Go compiles silently, and the
// machine may be busy.
const silence = 5 * time.Minute

// TestPages_Commands runs the commands of the README and of each page, and checks their output.
// The README starts in this tree, and the pages start in empty directories.
func TestPages_Commands(t *testing.T) {
	pages := readPages(t)
	r := newReader(t)
	r.fillCaches(t)

	for _, file := range slices.Sorted(maps.Keys(pages)) {
		page := *pages[file]
		if slices.ContainsFunc(page.Links, func(l manual.Link) bool { return strings.HasSuffix(l.Target, "install.md#"+moduleAnchor) }) {
			page.Blocks = slices.Concat([]manual.Block{moduleSetup(t, pages)}, page.Blocks)
		}

		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			r.follow(t, file, &page)
		})
	}
}

// moduleAnchor is the section of install.md that a reader follows first if a page links to it.
const moduleAnchor = "set-up-a-go-module"

func moduleSetup(t *testing.T, pages map[string]*manual.Page) manual.Block {
	t.Helper()

	blocks := pages[docs+"/start/install.md"].Blocks
	i := slices.IndexFunc(blocks, func(b manual.Block) bool { return strings.Contains(b.Text, "go mod init") })
	if i < 0 {
		t.Fatal("install.md does not set up a module")
	}
	return blocks[i]
}

// A reader is a user who follows the manual with a clone and the command built from it.
type reader struct {
	clone string // absolute path of this tree
	bin   string // directory with the gdask command and no plugins

	hostNetwork sync.Mutex // serializes pages that cannot have a network namespace
}

func newReader(t *testing.T) *reader {
	t.Helper()

	gdask := os.Getenv("GDASK_BIN")
	if gdask == "" {
		t.Fatal("set GDASK_BIN to the gdask command, or run make manual")
	}

	clone, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}

	r := &reader{clone: clone, bin: t.TempDir()}
	if err := os.WriteFile(filepath.Join(r.bin, "gdask"), []byte(read(t, gdask)), 0o755); err != nil {
		t.Fatal(err)
	}
	return r
}

// fillCaches downloads modules, since pages run without network access. It also compiles the SDK, so that
// the first page does not do that under a deadline.
func (r *reader) fillCaches(t *testing.T) {
	t.Helper()

	dir := t.TempDir()
	env := r.environment(t, t.TempDir(), false)

	program := `package main

import (
	_ "github.com/gdask/gdask/core/cluster"
	_ "github.com/gdask/gdask/sdk"
	_ "github.com/gdask/gdask/sdk/conformance"
)

func main() {}
`
	if err := os.WriteFile(filepath.Join(dir, "main.go"), []byte(program), 0o600); err != nil {
		t.Fatal(err)
	}

	run(t, env, "bash", "-ec", `
		cd "$0"
		go mod init example.com/program
		go mod edit -replace "github.com/gdask/gdask=$GDASKROOT"
		go mod tidy
		go build
		for module in "$GDASKROOT"/go.mod "$GDASKROOT"/examples/*/go.mod; do
			go -C "$(dirname "$module")" mod download
		done`, dir)
}

// run returns the output of a command. A nil env means the test's own environment.
func run(t *testing.T, env []string, name string, args ...string) string {
	t.Helper()

	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Env = env
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return strings.TrimSpace(string(out))
}

// follow runs the blocks of a page in order.
func (r *reader) follow(t *testing.T, file string, page *manual.Page) {
	dir, home := t.TempDir(), t.TempDir()
	if file == readme {
		dir = r.clone
	}

	env := r.environment(t, home, page.Python)
	if useOwnNetwork(t) {
		env = append(env, "GOPROXY=file://"+run(t, nil, "go", "env", "GOMODCACHE")+"/cache/download", "GOSUMDB=off")
	} else {
		r.hostNetwork.Lock()
		defer r.hostNetwork.Unlock()
	}

	files := t.TempDir()
	terminal, err := manual.Open(dir, files, env, silence)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := terminal.Close(); err != nil {
			t.Errorf("%s: %v", file, err)
		}
	}()

	for _, b := range page.Blocks {
		if err := do(terminal, b); err != nil {
			t.Fatalf("%s:%d: %v", file, b.Line, err)
		}
	}

	if file == readme {
		checkFirstImpression(t, terminal, files)
	}

	for _, settings := range []string{".gitconfig", ".config/git", ".config/go/env"} {
		if _, err := os.Stat(filepath.Join(home, settings)); err == nil {
			t.Errorf("%s changes the user's global settings in ~/%s", file, settings)
		}
	}
}

// checkFirstImpression requires that the steps printed no warning into files, and left no cluster running.
func checkFirstImpression(t *testing.T, terminal *manual.Terminal, files string) {
	t.Helper()

	outputs, _ := filepath.Glob(filepath.Join(files, "*.out")) // the pattern is valid
	var printed string
	for _, output := range outputs {
		printed += read(t, output)
	}

	for _, want := range []string{"\n10000000.0\n", "hello from", "goodbye from", "\n49\n"} {
		if !strings.Contains("\n"+printed, want) {
			t.Errorf("the README's steps did not print %q:\n%s", want, printed)
		}
	}
	if warning := regexp.MustCompile(`(?i).*warn.*`).FindString(printed); warning != "" {
		t.Errorf("the README's steps printed %s", warning)
	}
	if err := terminal.Type(manual.Block{Text: "gdask status\n", Fails: true}); err != nil {
		t.Errorf("the README's steps left a cluster: %v", err)
	}
}

func do(terminal *manual.Terminal, b manual.Block) error {
	switch {
	case b.NotRun != "":
		return nil
	case b.File != "":
		return terminal.WriteFile(b.File, b.Text)
	case b.Language != "sh":
		return nil
	case b.Background:
		return terminal.RunInBackground(b)
	}
	return terminal.Type(b)
}

// environment returns the environment of a user with no personal settings, but with this
// machine's Go caches.
func (r *reader) environment(t *testing.T, home string, python bool) []string {
	t.Helper()

	env := slices.DeleteFunc(os.Environ(), func(e string) bool {
		return slices.ContainsFunc([]string{"GDASK_", "DASK_", "XDG_", "GIT_", "GOPATH=", "GOBIN=", "GOENV=", "VIRTUAL_ENV="},
			func(prefix string) bool { return strings.HasPrefix(e, prefix) })
	})
	for _, name := range []string{"GOCACHE", "GOMODCACHE", "GOPROXY", "GOSUMDB", "GOFLAGS", "GOTOOLCHAIN"} {
		env = append(env, name+"="+run(t, nil, "go", "env", name))
	}

	path := []string{filepath.Join(home, "go", "bin"), r.bin}
	if python {
		interpreter := os.Getenv("GDASK_PYTHON")
		if interpreter == "" {
			t.Fatal("set GDASK_PYTHON to a Python interpreter with Dask, or run make manual")
		}
		path = append(path, filepath.Dir(interpreter))
		env = append(env, "PYTHONPATH="+filepath.Join(r.clone, "sdk", "python")) // stands in for pip install
	}

	path = append(path, os.Getenv("PATH"))
	return append(env, "GDASKROOT="+r.clone, "HOME="+home, "PATH="+strings.Join(path, ":"))
}
