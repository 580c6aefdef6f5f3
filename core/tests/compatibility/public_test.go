package compatibility_test

import (
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// readLines returns the lines of a file in testdata, without comments.
func readLines(t *testing.T, name string) []string {
	t.Helper()

	text, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}

	var lines []string
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "#") {
			lines = append(lines, line)
		}
	}
	return lines
}

// publicPackages returns the public packages that exist in tree, as arguments for go
// list. Some of them are missing from older releases.
func publicPackages(t *testing.T, tree string) []string {
	t.Helper()

	var found []string
	for _, dir := range readLines(t, "public.txt") {
		if files, _ := filepath.Glob(filepath.Join(tree, dir, "*.go")); len(files) > 0 {
			found = append(found, "./"+dir)
		}
	}
	return found
}

// nameable reports whether user code can refer to a type, such as sdk/gdask.Client, by name.
func nameable(t *testing.T, name string) bool {
	t.Helper()
	dot := strings.LastIndex(name, ".")
	return token.IsExported(name[dot+1:]) && slices.Contains(readLines(t, "public.txt"), name[:dot])
}

// A pattern such as sdk/... would freeze every new package by accident.
func TestPublicPackages_ListedExplicitly(t *testing.T) {
	existing := publicPackages(t, thisTree)
	for _, dir := range readLines(t, "public.txt") {
		if !slices.Contains(existing, "./"+dir) || strings.Contains(dir, "*") {
			t.Errorf("public.txt lists %q, which is not a package directory", dir)
		}
	}
}
