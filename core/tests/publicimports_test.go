package tests_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// gdaskImport matches an import of one of this module's packages, and captures its path in the module. Templates and
// snippets are not valid Go files, so they cannot be parsed.
var gdaskImport = regexp.MustCompile("(?m)(?:^|\\bimport\\b|[(;])\\s*(?:[\\w.]+\\s*)?[\"`]github\\.com/gdask/gdask/([^\"`]+)[\"`]")

// TestPublicImports_CodeThatUsersCopy checks that examples, templates and the manual import only public packages. The
// compiler cannot, because most internal packages have no "internal" in their paths.
func TestPublicImports_CodeThatUsersCopy(t *testing.T) {
	public := readPublicImports(t)
	repository := os.DirFS(".")

	for _, root := range []string{"examples", "cmd/gdask/skeleton/templates", "core/docs", "README.md"} {
		imports := 0
		err := fs.WalkDir(repository, root, func(file string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() || !slices.Contains([]string{".go", ".tmpl", ".md"}, path.Ext(file)) {
				return err
			}

			text, err := fs.ReadFile(repository, file)
			for _, imported := range gdaskImportsIn(string(text)) {
				imports++
				if !slices.Contains(public, imported) && !inSameExample(file, imported) {
					t.Errorf("%s imports %s; use only the packages in core/tests/public.txt", file, imported)
				}
			}
			return err
		})
		if err != nil || imports == 0 {
			t.Errorf("found %d imports in %s, with error %v", imports, root, err)
		}
	}
}

func TestPublicImports_RecognizesEveryForm(t *testing.T) {
	const quoted = `"github.com/gdask/gdask/sdk/wire"`
	for _, text := range []string{
		"import " + quoted,
		"import w " + quoted,
		"import (\n\t" + quoted + "\n)",
		"import (\n\t_ " + quoted + " // comment\n)",
		`import ("fmt"; . ` + quoted + ")",
		"import `github.com/gdask/gdask/sdk/wire`",
	} {
		if got := gdaskImportsIn(text); !slices.Equal(got, []string{"sdk/wire"}) {
			t.Errorf("found %q in %q", got, text)
		}
	}
}

func readPublicImports(t *testing.T) (packages []string) {
	t.Helper()

	text, err := os.ReadFile("core/tests/public.txt")
	if err != nil {
		t.Fatal(err)
	}

	for line := range strings.Lines(string(text)) {
		entry, _, _ := strings.Cut(line, "#")
		packages = append(packages, strings.Fields(entry)...)
	}
	return packages
}

func gdaskImportsIn(text string) (imported []string) {
	for _, match := range gdaskImport.FindAllStringSubmatch(text, -1) {
		imported = append(imported, match[1])
	}
	return imported
}

// inSameExample reports whether a package belongs to the example that contains file, and so is copied with it.
func inSameExample(file, imported string) bool {
	rest, isExample := strings.CutPrefix(file, "examples/")
	name, _, _ := strings.Cut(rest, "/")
	return isExample && strings.HasPrefix(imported+"/", "examples/"+name+"/")
}
