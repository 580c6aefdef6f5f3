package tests_test

import (
	"go/ast"
	"go/build"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/syntax"
)

// benchmarkTest matches the tests that only measure, for make network-bench and make compare-network.
var benchmarkTest = regexp.MustCompile(`^core/tests/networktest/.* Test(Target|Compare)_`)

// TestCI_RunsEveryTest fails for a test that neither the gate nor the full run would run. It reads
// their commands from a dry run of make, so there is no second list to keep up to date.
func TestCI_RunsEveryTest(t *testing.T) {
	commands := ciCommands(t)
	const remedy = "add it to a target of the Makefile that .ci/steps.mk names"

	// A package's tests can ask for the mode through a helper in any of its files.
	hasSlowTests := map[string]bool{}
	for _, f := range goFiles(t) {
		if f.test() && strings.Contains(f.text, "testing."+"Short()") {
			hasSlowTests[path.Dir(f.path)] = true
		}
	}

	for _, f := range goFiles(t) {
		// A file without the race detector has no slow variant to wait for, unless it says so itself.
		slow := hasSlowTests[path.Dir(f.path)]
		if strings.HasPrefix(f.text, "//go:build !race") {
			slow = strings.Contains(f.text, "testing."+"Short()")
		}

		for _, name := range testFunctions(f) {
			runs := func(c command) bool { return c.runsGoTest(f.path, name, slow) }
			if !slices.ContainsFunc(commands, runs) && !benchmarkTest.MatchString(f.path+" "+name) {
				t.Errorf("%s: CI does not run %s; %s", f.path, name, remedy)
			}
		}
	}

	for _, file := range scriptTestFiles(t) {
		runs := func(c command) bool { return c.runsScriptTest(file) }
		if !slices.ContainsFunc(commands, runs) && !isRunByGoTest(t, file) {
			t.Errorf("CI does not run %s; %s", file, remedy)
		}
	}
}

func TestCI_ReadsSelections(t *testing.T) {
	const plain, tagged = "core/tests/style_test.go", "core/tests/portable/cluster_test.go"
	const script = "sdk/python/tests/unit/test_token.py"

	for _, test := range []struct {
		command, file string
		want          bool
	}{
		{"A=b go test ./...", plain, true},
		{"go test -short ./...", plain, false},
		{"go test ./sdk/... ./core/docs", plain, false},
		{"go test -run '^TestOther' ./core/tests", plain, false},
		{"go test -skip 'Other|^TestName' ./core/tests", plain, false},
		{"go vet ./...", plain, false},
		{"go test ./...", tagged, false},
		{"if true; then go test -tags portable ./core/tests/portable; fi", tagged, true},
		{"go test ./...", "examples/worker-minimal/main_test.go", false},
		{"python -m pytest sdk/python/tests/unit", script, true},
		{"python -m pytest sdk/python/tests/unit --ignore=" + script, script, false},
		{"python -m pytest " + script + "::test_one", script, false},
		{"ruff check sdk/python", script, false},
	} {
		runs := func(c command) bool { return c.runsGoTest(test.file, "TestName", true) || c.runsScriptTest(test.file) }
		if got := slices.ContainsFunc(parseCommands(t, test.command), runs); got != test.want {
			t.Errorf("%q runs %s: got %v, want %v", test.command, test.file, got, test.want)
		}
	}
}

// command holds the words of a shell command.
type command []string

func ciCommands(t *testing.T) []command {
	t.Helper()

	dryRun := exec.CommandContext(t.Context(), "make", "--no-print-directory", "--file", ".ci/steps.mk", "commands")
	dryRun.Env = append(os.Environ(), "MAKEFLAGS=", "RUN=") // these tests may be run by make
	dryRun.Stderr = t.Output()

	script, err := dryRun.Output()
	if err != nil {
		t.Fatal(err)
	}
	return parseCommands(t, string(script))
}

func parseCommands(t *testing.T, script string) (commands []command) {
	t.Helper()

	file, err := syntax.NewParser().Parse(strings.NewReader(script), "")
	if err != nil {
		t.Fatal(err)
	}

	for node := range syntax.Preorder(file) {
		call, ok := node.(*syntax.CallExpr)
		if !ok {
			continue
		}

		var words command
		for _, argument := range call.Args {
			word, _ := expand.Literal(nil, argument) // a command substitution selects no test
			words = append(words, word)
		}
		commands = append(commands, words)
	}
	return commands
}

// flag returns the word that follows name, or "".
func (c command) flag(name string) string {
	if i := slices.Index(c, name); i >= 0 && i+1 < len(c) {
		return c[i+1]
	}
	return ""
}

// runsGoTest reports whether c runs a test function on Linux or macOS. A slow test does not count as run in short mode.
func (c command) runsGoTest(file, name string, slow bool) bool {
	if len(c) == 0 || path.Base(c[0]) != "go" || !slices.Contains(c, "test") || (slow && slices.Contains(c, "-short")) {
		return false
	}
	if !slices.ContainsFunc(c, func(word string) bool { return namesPackage(c.flag("-C"), word, path.Dir(file)) }) {
		return false
	}

	run, skip := c.flag("-run"), c.flag("-skip")
	if (run != "" && !selects(run, name, false)) || (skip != "" && selects(skip, name, true)) {
		return false
	}

	platform := build.Default
	platform.BuildTags = strings.Split(c.flag("-tags"), ",")
	if slices.Contains(c, "-race") {
		platform.BuildTags = append(platform.BuildTags, "race")
	}

	return slices.ContainsFunc([]string{"linux", "darwin"}, func(system string) bool {
		platform.GOOS = system
		built, _ := platform.MatchFile(path.Split(file)) // a missing file is not built
		return built
	})
}

// selects reports whether a pattern of -run or -skip matches a test. With whole, it must match all of its subtests too.
func selects(pattern, name string, whole bool) bool {
	if !strings.Contains(pattern, "/") {
		return regexp.MustCompile(pattern).MatchString(name)
	}

	for alternative := range strings.SplitSeq(pattern, "|") {
		parent, _, partial := strings.Cut(alternative, "/")
		if (!partial || !whole) && regexp.MustCompile(parent).MatchString(name) {
			return true
		}
	}
	return false
}

// namesPackage reports whether an argument of a go command that runs in the directory base includes the package in dir.
func namesPackage(base, argument, dir string) bool {
	if !strings.HasPrefix(argument, "./") {
		return false
	}

	root, recursive := strings.CutSuffix(argument, "/...")
	root = path.Join(base, root)
	for ; recursive && dir != root && dir != "."; dir = path.Dir(dir) {
		if _, err := os.Stat(path.Join(dir, "go.mod")); err == nil {
			return false // a pattern does not extend into other modules
		}
	}
	return dir == root
}

// runsScriptTest reports whether c runs a whole file of Python or TypeScript tests.
func (c command) runsScriptTest(file string) bool {
	if strings.HasSuffix(file, ".test.ts") {
		return path.Dir(file) == "core/scheduler/dashboard/ui/tests" && slices.Contains(c, ".tests/*.test.mjs")
	}

	isPytest := c.flag("-m") == "pytest" || slices.Contains(c, ".tools/package-test.sh")
	named := slices.ContainsFunc(c, func(word string) bool { return word == file || strings.HasPrefix(file, word+"/") })
	return isPytest && named && !slices.Contains(c, "--ignore="+file)
}

func testFunctions(f goFile) (names []string) {
	for _, decl := range f.ast.Decls {
		function, ok := decl.(*ast.FuncDecl)
		if ok && f.test() && function.Recv == nil && testFunctionName.MatchString(function.Name.Name) && function.Name.Name != "TestMain" {
			names = append(names, function.Name.Name)
		}
	}
	return names
}

var (
	testFunctionName = regexp.MustCompile(`^(Test|Fuzz)`)
	scriptTestFile   = regexp.MustCompile(`(^|/)(test_[^/]*\.py|[^/]*_test\.py|[^/]*\.test\.ts)$`)
)

func scriptTestFiles(t *testing.T) []string {
	t.Helper()
	return slices.DeleteFunc(sourceFiles(t), func(file string) bool { return !scriptTestFile.MatchString(file) })
}

// isRunByGoTest reports whether a Go test in the same directory names the file.
func isRunByGoTest(t *testing.T, file string) bool {
	t.Helper()
	return slices.ContainsFunc(goFiles(t), func(f goFile) bool {
		return f.test() && path.Dir(f.path) == path.Dir(file) && strings.Contains(f.text, path.Base(file))
	})
}
