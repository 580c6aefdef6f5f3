package compatibility_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const modulePath = "github.com/gdask/gdask"

// goAPI lists the exported API of the public packages in a source tree. Types are listed
// under their released names, which differ from the current ones if a type has moved and
// left an alias behind.
func goAPI(t *testing.T, tree string, against release) list {
	t.Helper()

	packages := loadPackages(t, tree)
	released := against.list
	names := releasedNames(packages, released)
	for {
		api := &apiPrinter{names: names, entries: list{}, described: map[*types.TypeName]bool{}}
		for _, p := range packages.public {
			api.describePackage(p)
		}
		if !findRenamed(t, released, api) {
			return api.entries
		}
	}
}

type loadedPackages struct {
	public []*types.Package
	load   func(path string) (*types.Package, error)
}

// loadPackages loads types from the compiler's export data, so the result does not depend
// on the Go version used by an earlier run.
func loadPackages(t *testing.T, tree string) loadedPackages {
	t.Helper()

	args := []string{"list", "-trimpath", "-export", "-deps", "-json=ImportPath,Export,DepOnly"}
	out := run(t, tree, nil, "go", append(args, publicPackages(t, tree)...)...)
	exports := map[string]string{}
	var public []string
	for dec := json.NewDecoder(bytes.NewReader(out)); ; {
		var p struct {
			ImportPath, Export string
			DepOnly            bool
		}
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}

		exports[p.ImportPath] = p.Export
		if !p.DepOnly {
			public = append(public, p.ImportPath)
		}
	}

	imports := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		if exports[path] == "" {
			return nil, fmt.Errorf("package %s not found", path)
		}
		return os.Open(exports[path])
	})

	loaded := loadedPackages{load: imports.Import}
	for _, path := range public {
		p, err := imports.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		loaded.public = append(loaded.public, p)
	}
	return loaded
}

func shortPath(importPath string) string {
	return strings.TrimPrefix(strings.TrimPrefix(importPath, modulePath), "/")
}

func ours(p *types.Package) bool {
	return p != nil && (p.Path() == modulePath || strings.HasPrefix(p.Path(), modulePath+"/"))
}

// releasedNames maps types to their names in the released list. A type that has moved is
// found through the alias at its old location.
func releasedNames(packages loadedPackages, released list) map[*types.TypeName]string {
	names := map[*types.TypeName]string{}
	for name, is := range released {
		dir, ident, _ := strings.Cut(path.Base(name), ".")
		if !strings.HasPrefix(is, "type ") || strings.HasPrefix(is, "type = ") {
			continue
		}

		p, err := packages.load(path.Join(modulePath, path.Dir(name), dir))
		if err != nil {
			continue
		}

		obj, ok := p.Scope().Lookup(ident).(*types.TypeName)
		if !ok {
			continue
		}

		if n, ok := types.Unalias(obj.Type()).(*types.Named); ok {
			moved := n.Origin().Obj()
			if names[moved] == "" || !obj.IsAlias() {
				names[moved] = name
			}
		}
	}

	return names
}

var typeName = regexp.MustCompile(`\w[\w./-]*\.\w+`)

// findRenamed detects renames of types that user code cannot refer to by name: unexported
// types and types in non-public packages. It infers the new name from the declarations
// that use the type, and reports whether it added anything to api.names.
func findRenamed(t *testing.T, released list, api *apiPrinter) (found bool) {
	t.Helper()

	known := map[string]bool{}
	for _, name := range api.names {
		known[name] = true
	}

	byName := map[string]*types.TypeName{}
	for obj := range api.described {
		byName[api.name(obj)] = obj
	}

	for key, was := range released {
		is, ok := api.entries[key]
		if !ok || is == was || typeName.ReplaceAllString(is, "") != typeName.ReplaceAllString(was, "") {
			continue
		}

		old := typeName.FindAllString(was, -1)
		now := typeName.FindAllString(is, -1)
		for i := range old {
			if obj := byName[now[i]]; obj != nil && old[i] != now[i] && !known[old[i]] && api.names[obj] == "" &&
				released[old[i]] != "" && !nameable(t, old[i]) {
				api.names[obj] = old[i]
				known[old[i]] = true
				found = true
			}
		}
	}

	return found
}

// apiPrinter lists packages and every gdask type reachable from them.
type apiPrinter struct {
	names     map[*types.TypeName]string
	entries   list
	described map[*types.TypeName]bool
}

func (a *apiPrinter) name(obj *types.TypeName) string {
	if obj.Pkg() == nil {
		return obj.Name()
	}

	current := shortPath(obj.Pkg().Path()) + "." + obj.Name()
	return cmp.Or(a.names[obj], standardAliases[current], current)
}

// standardAliases has the released names of standard types that Go has since moved.
var standardAliases = map[string]string{"encoding/json/jsontext.Value": "encoding/json.RawMessage"}

func (a *apiPrinter) describePackage(p *types.Package) {
	for _, ident := range p.Scope().Names() {
		obj := p.Scope().Lookup(ident)
		key := shortPath(p.Path()) + "." + ident
		if !obj.Exported() {
			continue
		}

		switch obj := obj.(type) {
		case *types.Const:
			a.entries[key] = "const " + a.typ(obj.Type())
			if ident != "Version" { // changes with every release
				a.entries[key] += " = " + obj.Val().ExactString()
			}
		case *types.Var:
			a.entries[key] = "var " + a.typ(obj.Type())
		case *types.Func:
			a.entries[key] = a.typ(obj.Type())
		case *types.TypeName:
			if text := a.typ(obj.Type()); text != key && !strings.HasPrefix(text, key+"[") {
				a.entries[key] = "type = " + text
			}
		}
	}
}

// describe lists a type with its exported fields and methods.
func (a *apiPrinter) describe(t *types.Named) {
	if a.described[t.Obj()] {
		return
	}

	a.described[t.Obj()] = true

	key := a.name(t.Obj())
	var kind string
	switch u := t.Underlying().(type) {
	case *types.Struct:
		kind = "struct"
		for f := range u.Fields() {
			if f.Exported() {
				a.entries[key+"."+f.Name()] = a.field(u, f)
			}
		}
	case *types.Interface:
		kind = a.interfaceKind(u)
	default:
		kind = a.typ(u)
	}

	a.entries[key] = "type " + a.typeParams(t.TypeParams()) + kind
	if types.Comparable(t) && !types.IsInterface(t) {
		a.entries[key+"=="] = "comparable"
	}
	a.describeMethods(key, t)
}

// interfaceKind lists all methods, because adding one breaks existing implementations. An
// interface with an unexported method cannot be implemented outside its package.
func (a *apiPrinter) interfaceKind(u *types.Interface) string {
	var names []string
	for m := range u.Methods() {
		if !m.Exported() {
			return "interface that others cannot implement"
		}
		names = append(names, m.Name())
	}
	slices.Sort(names)

	if !u.IsMethodSet() {
		return a.typ(u)
	}
	return "interface{" + strings.Join(names, ", ") + "}"
}

func (a *apiPrinter) describeMethods(key string, t *types.Named) {
	value := types.NewMethodSet(t)
	all := value
	if !types.IsInterface(t) {
		all = types.NewMethodSet(types.NewPointer(t))
	}

	for m := range all.Methods() {
		if m.Obj().Exported() {
			text := "method " + a.typ(m.Type())
			if value.Lookup(m.Obj().Pkg(), m.Obj().Name()) == nil {
				text = "pointer " + text
			}
			a.entries[key+"."+m.Obj().Name()] = text
		}
	}
}

func (a *apiPrinter) field(s *types.Struct, f *types.Var) string {
	text := a.typ(f.Type())
	if f.Embedded() {
		text = "embedded " + text
	}

	for i := range s.NumFields() {
		if s.Field(i) == f && s.Tag(i) != "" {
			text += " `" + s.Tag(i) + "`"
		}
	}
	return text
}
