// Package doctest verifies the manual in core/docs: its commands, snippets and links.
package doctest

import (
	"bytes"
	"go/format"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/core/tests/doctest/internal/manual"
)

// root is the repository root, relative to the tests.
const root = "../../.."

const (
	readme = root + "/README.md"
	docs   = root + "/core/docs"
	index  = docs + "/README.md"
)

// otherPages returns the Markdown files that are not part of the manual, other than the README.
func otherPages(t *testing.T) []string {
	t.Helper()

	files := []string{root + "/CHANGELOG.md"}
	for _, dir := range []string{"builtin", "cmd", "core", "examples", "plugins", "sdk"} {
		err := filepath.WalkDir(root+"/"+dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() && (path == docs || d.Name() == "node_modules" || d.Name()[0] == '.') {
				return fs.SkipDir
			}
			if filepath.Ext(path) == ".md" && path != root+"/sdk/programhost/CONTRACT.md" { // its blocks have comments for another test
				files = append(files, path)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return files
}

// readPages parses the manual, the README and more files, by path.
func readPages(t *testing.T, more ...string) map[string]*manual.Page {
	t.Helper()

	files, err := filepath.Glob(docs + "/*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	files = append(files, readme, index)

	pages := map[string]*manual.Page{}
	for _, file := range slices.Concat(files, more) {
		page, err := manual.Read(read(t, file))
		if err != nil {
			t.Errorf("%s: %v", file, err)
			continue
		}
		pages[file] = page
	}

	return pages
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestPages_OneTitle(t *testing.T) {
	for file, page := range readPages(t) {
		var titles int
		for _, h := range page.Headings {
			if h.Level == 1 {
				titles++
			}
		}
		if titles != 1 || page.Headings[0].Level != 1 {
			t.Errorf("%s has %d titles (# ...); want exactly one, before all other headings", file, titles)
		}
	}
}

func TestPages_LinksResolve(t *testing.T) {
	pages := readPages(t, otherPages(t)...)
	for file, page := range pages {
		for _, l := range page.Links {
			if strings.Contains(l.Target, "://") || strings.HasPrefix(l.Target, "mailto:") {
				continue
			}

			path, anchor, _ := strings.Cut(l.Target, "#")
			target := file
			if path != "" {
				target = filepath.Join(filepath.Dir(file), path)
			}

			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s:%d: broken link %s", file, l.Line, l.Target)
				continue
			}

			to := pages[target]
			if anchor != "" && (to == nil ||
				!slices.ContainsFunc(to.Headings, func(h manual.Heading) bool { return h.Anchor == anchor })) {
				t.Errorf("%s:%d: link %s points to a missing heading", file, l.Line, l.Target)
			}
		}
	}
}

func TestPages_ListedInIndex(t *testing.T) {
	pages := readPages(t)
	listed := map[string]bool{readme: true, index: true}
	for _, l := range pages[index].Links {
		listed[filepath.Join(docs, l.Target)] = true
	}

	for file := range pages {
		if !listed[file] {
			t.Errorf("core/docs/README.md has no link to %s", file)
		}
	}
}

// The name gdask is not ours on any package index, so pip would install someone else's code.
func TestPages_DoNotInstallFromPackageIndex(t *testing.T) {
	installByName := regexp.MustCompile(`pip3?\s+install\s+(-\S+\s+)*["']?gdask\b`)
	pages := readPages(t, root+"/CHANGELOG.md", root+"/sdk/README.md", root+"/sdk/python/README.md",
		root+"/.tools/dist-README.md")

	for file := range pages {
		if command := installByName.FindString(read(t, file)); command != "" {
			t.Errorf("%s says %q; install from a path, or link to install.md", file, command)
		}
	}
}

// TestPages_SnippetsTested checks that every Go and Python snippet appears in a file
// that the tests run. Snippets are separated by blank lines.
func TestPages_SnippetsTested(t *testing.T) {
	pages := readPages(t)
	tested := map[string]string{"go": testedCode(t, ".go"), "python": testedCode(t, ".py")}
	for _, page := range pages {
		for _, b := range page.Blocks {
			if b.File != "" && b.NotRun == "" {
				tested[b.Language] += withoutSpace(b.Text)
			}
		}
	}

	for file, page := range pages {
		for _, b := range page.Blocks {
			code, ok := tested[b.Language]
			if !ok || b.File != "" || b.NotRun != "" || (b.Language != "go" && b.Language != "python") {
				continue
			}

			for piece := range strings.SplitSeq(b.Text, "\n\n") {
				if !strings.Contains(code, withoutSpace(piece)) {
					t.Errorf("%s:%d: snippet is not tested; add it to core/tests/doctest/%s or to a file under examples:\n%s",
						file, b.Line, testFile(file), piece)
				}
			}
		}
	}
}

// testFile returns the name of the test file for a page's examples.
func testFile(page string) string {
	name := strings.TrimSuffix(strings.ToLower(filepath.Base(page)), ".md")
	return strings.ReplaceAll(name, "-", "_") + "_test.go"
}

// testedCode concatenates the manual's tests, the examples and, for Python, the programs
// that are run with Dask.
func testedCode(t *testing.T, extension string) string {
	t.Helper()

	var code strings.Builder
	for _, dir := range []string{".", root + "/examples", root + "/sdk/python/tests/interop", root + "/sdk/python/tests/wheel"} {
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() && filepath.Ext(path) == extension && !strings.Contains(path, "internal") {
				code.WriteString(withoutSpace(read(t, path)))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	return code.String()
}

// withoutSpace normalizes indentation and comment alignment but preserves line breaks.
func withoutSpace(text string) string {
	var lines strings.Builder
	for line := range strings.Lines(text) {
		if words := strings.Join(strings.Fields(line), " "); words != "" {
			lines.WriteString("\n" + words)
		}
	}
	return lines.String() + "\n"
}

func TestPages_GoFilesFormatted(t *testing.T) {
	for file, page := range readPages(t) {
		for _, b := range page.Blocks {
			if b.Language != "go" || b.File == "" || b.NotRun != "" {
				continue
			}
			if formatted, err := format.Source([]byte(b.Text)); err != nil || !bytes.Equal(formatted, []byte(b.Text)) {
				t.Errorf("%s:%d: %s is not formatted with gofmt (%v)", file, b.Line, b.File, err)
			}
		}
	}
}

// TestPages_ConfigsValid validates the cluster configurations in blocks that
// have no file name, as gdask config check would.
func TestPages_ConfigsValid(t *testing.T) {
	pages := readPages(t)
	t.Chdir(t.TempDir())

	for file, page := range pages {
		for _, b := range page.Blocks {
			if b.Language != "yaml" || b.File != "" || b.NotRun != "" {
				continue
			}

			if err := os.WriteFile("cluster.yaml", []byte(b.Text), 0o600); err != nil {
				t.Fatal(err)
			}

			s, err := settings.Load(config.Sources{Files: []string{"cluster.yaml"}})
			if s != nil {
				_, err = s.Check(t.Context(), err)
			}
			if err != nil {
				t.Errorf("%s:%d: %v", file, b.Line, err)
			}
		}
	}
}
