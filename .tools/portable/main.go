// Command portable writes a "go build -overlay" file that builds gdask on Linux with the code
// that it uses on macOS, so that a Linux machine can test that code. See "make portable".
//
// The overlay makes three changes:
//   - It selects the files of macOS. Those that make Darwin system calls are replaced by their
//     Linux counterparts, which still see /proc.
//   - It makes runtime.GOOS differ from "linux" in comparisons and switch statements.
//   - It redirects paths below /proc and /sys to a directory that does not exist, in tests too.
//
// The standard library and other modules are not changed.
//
// Usage:
//
//	go run .tools/portable/main.go DIRECTORY
package main

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/build"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// genericUnix is a GOOS that satisfies "unix" and that no file of gdask names.
const genericUnix = "solaris"

// The Linux files that stand in for Darwin's import an unchanged copy of the package procfs, in its subdirectory procfsCopy.
const (
	procfs     = "/sdk/helper/procfs"
	procfsCopy = "/testdata/visible"
)

// unchanged lists the files that adapt to the kernel on which the build really runs.
var unchanged = []string{
	"/sdk/helper/processlimits/limits_unix.go",                             // Linux's getpriority has an offset
	"/sdk/program/executable_linux.go", "/sdk/program/executable_other.go", // Linux fails with "text file busy"
}

var kernelPath = regexp.MustCompile("^[\"`]/(proc|sys)[/\"`]")

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: go run .tools/portable/main.go DIRECTORY")
		os.Exit(2)
	}
	if err := writeOverlay(".", os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "portable:", err)
		os.Exit(1)
	}
}

// writeOverlay writes out/overlay.json and the files that it refers to, for the tree at root.
func writeOverlay(root, out string) error {
	root, err := filepath.Abs(root)
	if err != nil {
		return err
	}
	if out, err = filepath.Abs(out); err != nil {
		return err
	}

	replace := map[string]string{}
	err = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || path == root {
			return err
		}
		if name := entry.Name(); entry.IsDir() &&
			(name[0] == '.' || slices.Contains([]string{"bin", "dist", "node_modules", "testdata"}, name)) {
			return filepath.SkipDir
		}
		if entry.IsDir() || filepath.Ext(path) != ".go" || slices.Contains(unchanged, strings.TrimPrefix(path, root)) {
			return nil
		}

		if !shared(path) && !standsIn(path) {
			if matches("linux", path) {
				replace[path] = ""
			}
			return nil
		}

		if dir := filepath.Dir(path); dir == root+procfs {
			replace[filepath.Join(dir, procfsCopy, entry.Name())] = path
		}

		source, changed, err := rewrite(path)
		if err != nil || !changed {
			return err
		}

		// The suffix keeps gofmt and "go build ./..." away from the copies.
		replace[path] = filepath.Join(out, "overlay", strings.TrimPrefix(path, root)+".txt")
		if err := os.MkdirAll(filepath.Dir(replace[path]), 0o750); err != nil {
			return err
		}
		return os.WriteFile(replace[path], source, 0o600)
	})
	if err != nil {
		return err
	}

	text, err := json.MarshalIndent(map[string]any{"Replace": replace}, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(out, "overlay.json"), text, 0o600)
}

// matches reports whether a build for goos includes the file.
func matches(goos, path string) bool {
	context := build.Default
	context.GOOS = goos
	ok, err := context.MatchFile(filepath.Split(path))
	return ok && err == nil // the compiler reports unreadable files
}

// shared reports whether at least two of Linux, macOS and a generic Unix system build the file.
func shared(path string) bool {
	if matches("darwin", path) {
		return matches("linux", path) || matches(genericUnix, path)
	}
	return matches("linux", path) && matches(genericUnix, path)
}

// standsIn reports whether path is a Linux file that replaces Darwin system calls.
func standsIn(path string) bool {
	prefix, ok := strings.CutSuffix(path, "_linux.go")
	if !ok || !matches("linux", path) {
		return false
	}

	siblings, _ := filepath.Glob(prefix + "_*.go") // fails only for invalid patterns
	siblings = slices.DeleteFunc(siblings, func(s string) bool {
		return strings.HasSuffix(s, "_test.go") || (!matches("darwin", s) && !matches(genericUnix, s))
	})
	return len(siblings) > 0 && !slices.ContainsFunc(siblings, shared)
}

// rewrite returns the source of a selected file for the portable build. Line numbers do not change.
func rewrite(path string) (source []byte, changed bool, err error) {
	if source, err = os.ReadFile(path); err != nil {
		return nil, false, err
	}

	files := token.NewFileSet()
	file, err := parser.ParseFile(files, path, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, false, err
	}

	insert := map[token.Pos]string{}
	if !matches("linux", path) {
		for _, group := range file.Comments {
			for _, c := range group.List {
				if constraint.IsGoBuild(c.Text) {
					insert[c.Pos()] = "// "
				}
			}
		}
	}

	if standsIn(path) {
		for _, spec := range file.Imports {
			if strings.HasSuffix(spec.Path.Value, procfs+`"`) {
				insert[spec.Path.End()-1] = procfsCopy
			}
		}
	} else {
		hideLinux(file, insert)
	}

	var result []byte
	for offset, b := range source {
		result = append(append(result, insert[file.FileStart+token.Pos(offset)]...), b)
	}
	return result, len(insert) > 0, nil
}

// hideLinux adds the insertions that turn off a file's branches for Linux and its use of /proc and /sys.
func hideLinux(file *ast.File, insert map[token.Pos]string) {
	isGOOS := func(e ast.Expr) bool { return e != nil && types.ExprString(e) == "runtime.GOOS" }
	rename := func(values ...ast.Expr) {
		for _, e := range values {
			if literal, ok := e.(*ast.BasicLit); ok && literal.Value == `"linux"` {
				insert[literal.Pos()+1] = "hidden-"
			}
		}
	}

	ast.Inspect(file, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.BinaryExpr:
			if isGOOS(n.X) || isGOOS(n.Y) {
				rename(n.X, n.Y)
			}
		case *ast.SwitchStmt:
			for _, statement := range n.Body.List {
				if clause, ok := statement.(*ast.CaseClause); ok && isGOOS(n.Tag) {
					rename(clause.List...)
				}
			}
		case *ast.BasicLit:
			if kernelPath.MatchString(n.Value) {
				insert[n.Pos()+1] = "/proc/hidden" // not even root can create it
			}
		}

		return true
	})
}
