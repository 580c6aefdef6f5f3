package tests_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"go/ast"
	"go/build"
	"go/token"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// importRule forbids the packages under a directory from importing certain packages,
// directly or transitively.
type importRule struct {
	below  string
	except string // space-separated directories exempt from the rule
	deny   []string

	// direct limits the rule to direct imports. Use it when a permitted dependency
	// imports a denied package.
	direct bool
	reason string
}

var importRules = []importRule{
	{
		below:  "sdk",
		deny:   []string{"/core", "/plugins", "/builtin", "/cmd", "/examples"},
		reason: "plugin authors import the sdk, so it must not depend on host code",
	},
	{
		below:  "builtin",
		deny:   []string{"/core", "/plugins", "/cmd", "/examples"},
		reason: "built-in plugins must use only the sdk, like third-party plugins",
	},
	{
		below:  "builtin",
		deny:   []string{"github.com/hashicorp/go-plugin", "google.golang.org/grpc"},
		direct: true,
		reason: "the sdk handles communication with the host",
	},
	{
		below:  "plugins",
		deny:   []string{"/core", "/builtin", "/cmd", "/examples"},
		reason: "the plugin host receives its implementations from the caller",
	},
	{
		below:  "core",
		except: "core/cluster",
		deny: []string{"/core/cluster", "/plugins", "/builtin", "/cmd", "/examples",
			"github.com/hashicorp/go-plugin", "google.golang.org/grpc"},
		reason: "core declares the interfaces it needs; only core/cluster wires the components together",
	},
	{
		below:  "core/cluster",
		deny:   []string{"/cmd", "/examples"},
		reason: "the commands must use the same API as any Go program",
	},
	{
		below:  "core/scheduler",
		except: "core/scheduler/dashboard core/scheduler/tracing",
		deny:   []string{"net/http", "html/template", "github.com/prometheus/client_golang"},
		direct: true,
		reason: "pages and metrics belong in core/scheduler/dashboard",
	},
	{
		below:  "core/scheduler/state",
		deny:   []string{"net", "net/http", "os/exec"},
		direct: true,
		reason: "the state machine must not use sockets or processes",
	},
	{
		below:  "core/scheduler/session",
		deny:   []string{"net", "net/http", "os", "os/exec", "context"},
		direct: true,
		reason: "I/O and waiting belong in core/scheduler/loop, so that the simulation can run a session",
	},
	{
		below:  "core/scheduler/coord",
		deny:   []string{"net", "net/http", "os", "os/exec", "sync"},
		direct: true,
		reason: "the state machine must not use sockets, processes or locks",
	},
	{
		below:  "",
		except: testHelpers + " core/tests/doctest/internal/manual", // runs the manual's commands in tests
		deny:   []string{"/" + testHelpers, "/sdk/worker/internal/fakescheduler", "/plugins/internal/fakeclass"},
		reason: "these packages are only for tests",
	},
	{
		below:  "",
		deny:   []string{"math/rand", "github.com/pkg/errors"},
		direct: true,
		reason: "use math/rand/v2 and the errors package",
	},
	{
		below:  "",
		except: "sdk/internal/stdstreams", // captures what tasks log
		deny:   []string{"log"},
		direct: true,
		reason: "use hclog",
	},
}

// testHelpers is the directory of shared test helper packages.
const testHelpers = "sdk/helper/testing"

type listedPackage struct {
	ImportPath string
	Imports    []string
	Deps       []string
}

func TestImportRule(t *testing.T) {
	packages := listPackages(t)
	for _, p := range packages {
		for _, r := range importRules {
			if !below(p.ImportPath, r.below) ||
				slices.ContainsFunc(strings.Fields(r.except), func(dir string) bool { return below(p.ImportPath, dir) }) {
				continue
			}

			reached := p.Deps
			if r.direct {
				reached = p.Imports
			}

			for _, dep := range reached {
				if slices.ContainsFunc(r.deny, func(d string) bool { return denied(dep, d) }) {
					t.Errorf("%s imports %s: %s", p.ImportPath, dep, r.reason)
				}
			}
		}

		koanf := slices.ContainsFunc(p.Imports, func(i string) bool { return strings.HasPrefix(i, "github.com/knadh/koanf") })
		if koanf && !below(p.ImportPath, "core/config") {
			t.Errorf("%s imports koanf: configuration is read in core/config only", p.ImportPath)
		}
	}
}

// TestImportRule_GopsutilOnlyInSysusage checks the files that macOS builds. There, gopsutil starts
// ps, pgrep, lsof, vm_stat or netstat for most calls, and counts freed memory as used.
func TestImportRule_GopsutilOnlyInSysusage(t *testing.T) {
	const gopsutil = "github.com/shirou/gopsutil/"
	for _, f := range goFiles(t) {
		for _, spec := range f.ast.Imports {
			imported := strings.Trim(spec.Path.Value, `"`)
			allowed := strings.HasPrefix(f.path, "sdk/helper/sysusage/") && imported == gopsutil+"v3/disk" // uses IOKit
			if strings.HasPrefix(imported, gopsutil) && !allowed && builtOnMacOS(t, f.path) {
				t.Errorf("%s imports %s on macOS; use or extend sdk/helper/sysusage", f.path, imported)
			}
		}
	}
}

func builtOnMacOS(t *testing.T, path string) bool {
	t.Helper()

	mac := build.Default
	mac.GOOS = "darwin"

	for _, mac.GOARCH = range []string{"arm64", "amd64"} {
		for _, mac.CgoEnabled = range []bool{false, true} {
			if match, err := mac.MatchFile(filepath.Split(path)); err != nil {
				t.Fatal(err)
			} else if match {
				return true
			}
		}
	}
	return false
}

func listPackages(t *testing.T) []listedPackage {
	t.Helper()

	cmd := exec.CommandContext(t.Context(), "go", "list", "-json=ImportPath,Imports,Deps", "./...")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr

	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, &stderr)
	}

	var all []listedPackage
	for dec := json.NewDecoder(bytes.NewReader(out)); ; {
		var p listedPackage
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}

	if len(all) < 10 {
		t.Fatalf("go list shows %d packages", len(all))
	}

	return all
}

func below(path, dir string) bool {
	prefix := modulePath + "/" + dir
	return dir == "" || path == prefix || strings.HasPrefix(path, prefix+"/")
}

// denied reports whether dep matches a deny entry. "/x" matches this module's packages
// under x. Other entries match exactly, and also match subpackages if they have a domain.
func denied(dep, entry string) bool {
	switch {
	case strings.HasPrefix(entry, "/"):
		return below(dep, entry[1:])
	case strings.Contains(entry, ".") && strings.HasPrefix(dep, entry+"/"):
		return true
	}
	return dep == entry
}

func TestImportRule_Denied(t *testing.T) {
	for _, c := range []struct {
		dep, entry string
		want       bool
	}{
		{modulePath + "/core/x", "/core", true}, {modulePath + "/corex", "/core", false},
		{"google.golang.org/grpc/codes", "google.golang.org/grpc", true},
		{"net/netip", "net", false}, {"net", "net", true}, {"math/rand/v2", "math/rand", false},
	} {
		if got := denied(c.dep, c.entry); got != c.want {
			t.Errorf("denied(%q, %q) = %v", c.dep, c.entry, got)
		}
	}
}

// TestLibraries_NoProcessSideEffects checks that library packages do not print, exit,
// panic or define init functions.
func TestLibraries_NoProcessSideEffects(t *testing.T) {
	for _, f := range goFiles(t) {
		if f.test() || f.generated || strings.HasPrefix(f.path, "cmd/") || strings.HasPrefix(f.path, "examples/") {
			continue
		}

		ast.Inspect(f.ast, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if n.Recv == nil && n.Name.Name == "init" {
					t.Errorf("%s:%d: init function; list implementations explicitly", f.path, f.line(n.Pos()))
				}
			case *ast.CallExpr:
				if name := callee(n); forbiddenCall(name) && !strings.Contains(lineOf(f, n), "//nolint:forbidigo") {
					t.Errorf("%s:%d: %s outside a command; return an error or write to a writer", f.path, f.line(n.Pos()), name)
				}
			}
			return true
		})
	}
}

func lineOf(f goFile, n ast.Node) string {
	return strings.Split(f.text, "\n")[f.line(n.Pos())-1]
}

func forbiddenCall(name string) bool {
	return name == "panic" || name == "os.Exit" || strings.HasPrefix(name, "fmt.Print")
}

func callee(c *ast.CallExpr) string {
	switch fn := c.Fun.(type) {
	case *ast.Ident:
		return fn.Name
	case *ast.SelectorExpr:
		if x, ok := fn.X.(*ast.Ident); ok {
			return x.Name + "." + fn.Sel.Name
		}
	}
	return ""
}

// TestRepository_NoSkippedTests checks that tests do not skip or sleep, since a skipped test passes
// silently. Skipping is allowed in short mode, which only make test uses.
func TestRepository_NoSkippedTests(t *testing.T) {
	for _, f := range goFiles(t) {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if i, ok := n.(*ast.IfStmt); ok && onlyIfShort(i.Cond) {
				return false
			}

			c, ok := n.(*ast.CallExpr)
			if !ok || !f.test() {
				return true
			}
			if name := callee(c); name == "t.Skip" || name == "t.Skipf" || name == "t.SkipNow" || name == "time.Sleep" {
				t.Errorf("%s:%d: %s: tests run always, and wait for events", f.path, f.line(c.Pos()), name)
			}
			return true
		})
	}
}

// onlyIfShort reports whether condition is testing.Short() or a conjunction that includes it.
func onlyIfShort(condition ast.Expr) bool {
	switch c := condition.(type) {
	case *ast.CallExpr:
		return callee(c) == "testing.Short"
	case *ast.BinaryExpr:
		return c.Op == token.LAND && (onlyIfShort(c.X) || onlyIfShort(c.Y))
	}
	return false
}
