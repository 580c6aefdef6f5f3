//go:build compatible

package compatibility_test

import (
	"flag"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var pages = flag.String("pages", "", "`regexp` that selects pages of the baseline's manual by their file names")

// baselineSnippets is the directory in which the baseline tests the Go snippets of its manual.
const baselineSnippets = "core/doctest"

// snippetCopies is where the upgraded tree has those tests. Their relative paths need the same depth.
const snippetCopies = baselineSnippets + "-baseline"

// upgradedTree returns a copy of this tree that has the baseline's README, manual and examples. They refer to the
// checkout around them by import paths, relative paths and $GDASKROOT, so that is how they get this tree's gdask.
func upgradedTree(t *testing.T) string {
	t.Helper()
	tree := thisTree(t)
	baseline := baselineTree(t)

	return create(t, filepath.Join(tree, "bin", "compatibility", "upgraded"), func(upgraded string) {
		removeAll(t, upgraded)
		exempt := exemptPaths(t, baseline, tree)
		isFromBaseline := func(file string) bool {
			// Users update their modules' requirements together with gdask.
			if name := path.Base(file); name == "go.mod" || name == "go.sum" {
				return false
			}
			return isBelow(file, "README.md", "core/docs", "examples") && !isBelow(file, exempt...)
		}

		listed := run(t, tree, nil, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
		for file := range strings.SplitSeq(string(listed), "\x00") {
			info, err := os.Stat(filepath.Join(tree, file)) // Git also lists files that were deleted
			if err == nil && !info.IsDir() && !isFromBaseline(file) {
				copyFile(t, filepath.Join(tree, file), filepath.Join(upgraded, file))
			}
		}

		for _, file := range listFiles(t, baseline) {
			if isFromBaseline(file) {
				copyFile(t, filepath.Join(baseline, file), filepath.Join(upgraded, file))
			} else if isSnippetFile(t, baseline, file) && !isBelow(file, exempt...) {
				renamed := strings.Replace(file, baselineSnippets, snippetCopies, 1)
				copyFile(t, filepath.Join(baseline, file), filepath.Join(upgraded, renamed))
			}
		}
	})
}

// isSnippetFile reports whether a file of the baseline holds Go snippets or their data. It omits the tests of
// the pages and of doc comments, which check the baseline's own source.
func isSnippetFile(t *testing.T, baseline, file string) bool {
	t.Helper()
	if isBelow(file, baselineSnippets+"/testdata") {
		return true
	}
	if path.Dir(file) != baselineSnippets || path.Base(file) == "aliasdocs_test.go" {
		return false
	}
	return strings.Contains(readFile(t, filepath.Join(baseline, file)), "package doctest_test\n")
}

// exemptPaths returns the paths in exemptions.txt. It fails for one that has no upgrade step.
func exemptPaths(t *testing.T, baseline, tree string) []string {
	t.Helper()

	paths, err := parseExemptions(readLines(t, "exemptions.txt"), upgradeSteps(t, baseline, tree))
	if err != nil {
		t.Fatalf("exemptions.txt: %v", err)
	}

	for _, exempt := range paths {
		if _, err := os.Stat(filepath.Join(baseline, exempt)); err != nil {
			t.Fatalf("exemptions.txt: the baseline has no %s", exempt)
		}
	}
	return paths
}

// isBelow reports whether a file is one of the paths, or in one of them.
func isBelow(file string, paths ...string) bool {
	return slices.ContainsFunc(paths, func(p string) bool { return file == p || strings.HasPrefix(file, p+"/") })
}

func TestBaselineCompiles_ExamplesAndSnippets(t *testing.T) {
	t.Parallel()
	run(t, upgradedTree(t), nil, "go", "list", "-buildvcs=false", "-export", "-test", "./examples/...", "./"+snippetCopies)
}

func TestBaselineRuns_Examples(t *testing.T) {
	t.Parallel()
	upgraded := upgradedTree(t)
	run(t, upgraded, nil, "go", "test", "-vet=off", "-count=1", "-p=1", "-tags=python", "./examples/...")

	// In a workspace, the examples that are modules share gdask's compiled packages.
	workspace := with(os.Environ(), "GOWORK="+filepath.Join(upgraded, ".tools", "examples.work"))
	for _, file := range glob(t, upgraded, "examples/*/go.mod") {
		run(t, filepath.Dir(file), workspace, "go", "test", "-vet=off", "-count=1", "-p=1", "./...")
	}
}

func TestBaselineRuns_Snippets(t *testing.T) {
	t.Parallel()
	env := with(os.Environ(), "GDASK_BIN="+command(t, thisTree(t)))
	run(t, upgradedTree(t), env, "go", "test", "-vet=off", "-count=1", "-tags=manual", "./"+snippetCopies)
}

// A page may build a plugin that needs its own engine, so the command is the one that make has stamped.
func TestBaselineRuns_Manual(t *testing.T) {
	t.Parallel()
	if os.Getenv("GDASK_BIN") == "" {
		t.Fatal("set GDASK_BIN to the gdask command, or run make compatible")
	}

	run(t, upgradedTree(t), nil, "go", "test", "-vet=off", "-count=1", "-tags=manual", "-timeout=40m", "-parallel=2",
		"-run=^TestPages_Commands$/"+*pages, "./core/tests/doctest")
}
