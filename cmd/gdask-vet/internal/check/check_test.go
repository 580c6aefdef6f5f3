package check

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/task/conversion"
)

// sources type-checks packages from source.
type sources struct {
	t        *testing.T
	fset     *token.FileSet
	compiled types.Importer            // for gdask and the standard library
	own      map[string]*types.Package // testdata packages
	imported map[string]Functions
}

// newSources locates the export data for the given packages and their dependencies.
func newSources(t *testing.T, packages ...string) *sources {
	t.Helper()

	list := exec.Command("go", append([]string{"list", "-export", "-deps", "-f", "{{.ImportPath}}\t{{.Export}}"}, packages...)...)
	list.Stderr = os.Stderr

	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}

	files := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), "\t")
		files[path] = file
	}

	s := &sources{t: t, fset: token.NewFileSet(), own: map[string]*types.Package{}, imported: map[string]Functions{}}
	s.compiled = importer.ForCompiler(s.fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })
	return s
}

// Import implements types.Importer.
func (s *sources) Import(path string) (*types.Package, error) {
	if p := s.own[path]; p != nil {
		return p, nil
	}
	return s.compiled.Import(path)
}

func (s *sources) check(path string, files ...string) (*types.Package, []*ast.File, *types.Info) {
	s.t.Helper()

	var parsed []*ast.File
	for _, name := range files {
		f, err := parser.ParseFile(s.fset, name, nil, parser.ParseComments)
		if err != nil {
			s.t.Fatal(err)
		}
		parsed = append(parsed, f)
	}

	info := &types.Info{
		Types:      map[ast.Expr]types.TypeAndValue{},
		Defs:       map[*ast.Ident]types.Object{},
		Uses:       map[*ast.Ident]types.Object{},
		Instances:  map[*ast.Ident]types.Instance{},
		Selections: map[*ast.SelectorExpr]*types.Selection{},
	}

	p, err := (&types.Config{Importer: s}).Check(path, s.fset, parsed, info)
	if err != nil {
		s.t.Fatal(err)
	}

	s.own[path] = p
	return p, parsed, info
}

// find checks a testdata directory. Comments of the form want `regular expression` mark
// the expected reports.
func (s *sources) find(folder string) {
	s.t.Helper()

	files, err := filepath.Glob(filepath.Join("testdata", folder, "*.go"))
	if err != nil || len(files) == 0 {
		s.t.Fatalf("no files in %s: %v", folder, err)
	}

	p, parsed, info := s.check(reflect.TypeFor[Package]().PkgPath()+"/testdata/"+folder, files...)
	source := &Package{Fset: s.fset, Files: parsed, Types: p, Info: info, Imported: s.imported}
	errs, exported := source.Check()
	if len(exported) > 0 {
		s.imported[p.Path()] = exported
	}

	reported := map[string][]string{} // by line
	for _, m := range errs {
		at := s.fset.Position(m.Pos)
		line := filepath.Base(at.Filename) + ":" + strconv.Itoa(at.Line)
		reported[line] = append(reported[line], m.Text)
	}

	for line, wanted := range s.wanted(parsed) {
		if found := reported[line]; len(found) != 1 || !wanted.MatchString(found[0]) {
			s.t.Errorf("%s: reported %q, want %s", line, found, wanted)
		}
		delete(reported, line)
	}

	for line, found := range reported {
		s.t.Errorf("%s: reported %q, want nothing", line, found)
	}
}

var wantComment = regexp.MustCompile("// want `(.*)`")

func (s *sources) wanted(files []*ast.File) map[string]*regexp.Regexp {
	all := map[string]*regexp.Regexp{}
	for _, f := range files {
		for _, group := range f.Comments {
			for _, c := range group.List {
				if m := wantComment.FindStringSubmatch(c.Text); m != nil {
					at := s.fset.Position(c.Pos())
					all[filepath.Base(at.Filename)+":"+strconv.Itoa(at.Line)] = regexp.MustCompile(m[1])
				}
			}
		}
	}
	return all
}

func TestCheck_Diagnostics(t *testing.T) {
	s := newSources(t, GdaskPath, clusterPath)
	s.find("lib") // the program calls its functions
	s.find("program")
	s.find("nomain")
}

// TestCheck_MatchesRuntimeRules compares the analyzer's view of types with package
// reflect's.
func TestCheck_MatchesRuntimeRules(t *testing.T) {
	s := newSources(t, "errors", "fmt", "log/slog", "math/big", "net", "reflect", "time")
	_, files, info := s.check(reflect.TypeFor[count]().PkgPath(), "sampletypes_test.go")
	var infos []*typeInfo
	for n := range ast.Preorder(files[0]) {
		if name, ok := n.(*ast.Ident); ok && name.Name == "TypeFor" {
			infos = append(infos, infoOf(info.Instances[name].TypeArgs.At(0)))
		}
	}

	if len(infos) != len(sampleTypes) {
		t.Fatalf("found %d types in the source, want %d", len(infos), len(sampleTypes))
	}

	for i, from := range sampleTypes {
		for j, to := range sampleTypes {
			want := conversion.Between(from, to)
			got := conversion.Between(infos[i], infos[j])
			if got != want {
				t.Errorf("%s (%s) to %s (%s): the analyser says %v, reflect %v",
					from, infos[i].Text, to, infos[j].Text, got, want)
			}
		}
	}
}
