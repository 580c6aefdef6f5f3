package tests_test

import (
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/cmd/gdask/pages"
)

// featuresFile is the feature comparison of gdask and Dask.
const featuresFile = "cmd/gdask/pages/dask-features.yaml"

// keywords lists the arguments of Dask's LocalCluster. Each must be documented.
var keywords = strings.Fields(`
	name n_workers threads_per_worker processes loop start host ip scheduler_port silence_logs dashboard_address
	worker_dashboard_address diagnostics_port services worker_services service_kwargs asynchronous security
	protocol blocked_handlers interface worker_class scheduler_kwargs scheduler_sync_interval worker_kwargs
	dashboard start_worker`)

func readFeatures(t *testing.T) pages.Features {
	t.Helper()

	text, err := os.ReadFile(featuresFile)
	if err != nil {
		t.Fatal(err)
	}

	features, err := pages.ReadFeatures(text)
	if err != nil {
		t.Fatalf("%s: %v", featuresFile, err)
	}
	return features
}

// TestFeatures_HaveTests checks that every implemented feature lists at least one
// test and that the listed tests exist.
func TestFeatures_HaveTests(t *testing.T) {
	known := knownTests(t)
	count := 0
	for _, s := range readFeatures(t).Sections {
		for _, f := range s.Features {
			count++
			if problem := problemOf(f); problem != "" {
				t.Errorf("%s: %s: %s", s.Section, f.Name, problem)
			}

			for name := range strings.FieldsSeq(f.Tests) {
				if !known[name] {
					t.Errorf("%s: %s: there is no test %s", s.Section, f.Name, name)
				}
			}
		}
	}

	if count < 300 {
		t.Errorf("%s has only %d features", featuresFile, count)
	}
}

// problemOf describes how f's status conflicts with its other fields, or returns "".
func problemOf(f pages.Feature) string {
	switch f.Status {
	case pages.Same, pages.OnlyInGdask, pages.Differs, pages.DaskBug:
		if f.Tests == "" {
			return f.Status + " without a test"
		}
	case pages.Missing:
		if f.Tests != "" {
			return "missing, but tested by " + f.Tests
		}
	default:
		return "the status is " + f.Status + ", which is not one of those at the top of the file"
	}

	if f.Note == "" && f.Status != pages.Same && f.Status != pages.OnlyInGdask {
		return f.Status + " without a word on how or why"
	}
	return ""
}

func TestFeatures_CoverLocalClusterKeywords(t *testing.T) {
	var named []string
	for _, s := range readFeatures(t).Sections {
		if s.Section != "LocalCluster arguments" {
			continue
		}
		for _, f := range s.Features {
			named = append(named, strings.Trim(f.Name, "`"))
		}
	}

	for _, k := range keywords {
		if !slices.Contains(named, k) {
			t.Errorf("nothing is said about %s", k)
		}
	}
}

var pythonTest = regexp.MustCompile(`(?m)^(?:async )?def (test_\w+)`)

// knownTests returns the set of all test names. Go tests are named directory.Function,
// or just Function in sdk/gdask. Python tests are named file::function.
func knownTests(t *testing.T) map[string]bool {
	t.Helper()

	known := map[string]bool{}
	for _, f := range goFiles(t) {
		for _, d := range f.ast.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !f.test() || !ok || fn.Recv != nil {
				continue
			}
			dir := filepath.ToSlash(filepath.Dir(f.path))
			known[strings.TrimPrefix(dir+"."+fn.Name.Name, "sdk/gdask.")] = true
		}
	}

	for _, pattern := range []string{"sdk/python/tests/interop/test_*.py", "sdk/python/tests/unit/test_*.py", "sdk/python/tests/wheel/test_*.py"} {
		files, err := filepath.Glob(pattern)
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: %d files, %v", pattern, len(files), err)
		}

		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range pythonTest.FindAllStringSubmatch(string(text), -1) {
				known[filepath.Base(file)+"::"+m[1]] = true
			}
		}
	}

	return known
}
