package compatibility_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

var (
	variableName = regexp.MustCompile(`["'](G?DASK_[A-Z_]+[A-Z])["']`)

	// notShipped matches directories of tests, examples and build output, in any release.
	notShipped = regexp.MustCompile(`(^|/)(bin|examples|[^/]*tests?|\.[^/]+)$|^sdk/python/(bench|golden|interop|wirecheck)$`)
)

// variables lists the environment variables that the shipped code in tree names. The
// variables for configuration keys are derived from the keys, which have their own list.
func variables(t *testing.T, tree string) list {
	t.Helper()

	l := list{}
	root := os.DirFS(tree)
	err := fs.WalkDir(root, ".", func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		name := d.Name()
		if d.IsDir() && notShipped.MatchString(file) {
			return fs.SkipDir
		}
		if ext := path.Ext(name); d.IsDir() || (ext != ".go" && ext != ".py") || strings.HasSuffix(name, "_test.go") {
			return nil
		}

		text, err := fs.ReadFile(root, file)
		for _, m := range variableName.FindAllSubmatch(text, -1) {
			l[string(m[1])] = "is read"
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return l
}
