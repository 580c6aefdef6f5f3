package compatibility_test

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const modulePath = "github.com/gdask/gdask"

// These mark the properties that isCompatible lets a definition change.
const (
	pointerReceiver = "pointer "
	isComparable    = ", comparable"
)

// A goAPI describes the exported names of a tree's public packages, with the fields and methods of their types.
type goAPI struct {
	names names

	// objects holds what the packages export, by names such as worker.Task.
	objects map[string]types.Object

	// typeNames holds the name under which signatures show a type. It is one that both trees export,
	// so that a type can move behind an alias, and an internal type can gain one.
	typeNames map[*types.TypeName]string

	// importable holds the types that this tree exports, directly or through an alias.
	importable map[*types.TypeName]bool

	// internalUses lists, for each name, the types in its definition that are not importable.
	internalUses map[string][]string

	// current is the name whose definition is being formatted.
	current string
}

// goAPIs describes the given packages in two trees, so that they can be compared.
func goAPIs(t *testing.T, baseline, tree string, packages []string) (was, is *goAPI) {
	t.Helper()

	// A package that became public after the baseline may be missing from it.
	existing := slices.DeleteFunc(slices.Clone(packages), func(dir string) bool {
		_, err := os.Stat(filepath.Join(baseline, dir))
		return err != nil
	})

	before := exportedObjects(t, baseline, existing)
	after := exportedObjects(t, tree, packages)
	return describeAPI(before, after), describeAPI(after, before)
}

// exportedObjects loads packages from the compiler's export data.
func exportedObjects(t *testing.T, tree string, packages []string) map[string]types.Object {
	t.Helper()

	args := []string{"list", "-trimpath", "-export", "-deps", "-f={{.ImportPath}} {{.Export}}"}
	for _, dir := range packages {
		args = append(args, "./"+dir)
	}

	exports := map[string]string{}
	for line := range strings.Lines(string(run(t, tree, nil, "go", args...))) {
		importPath, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[importPath] = file
	}

	imports := importer.ForCompiler(token.NewFileSet(), "gc", func(importPath string) (io.ReadCloser, error) {
		return os.Open(exports[importPath])
	})

	objects := map[string]types.Object{}
	for _, dir := range packages {
		p, err := imports.Import(path.Join(modulePath, dir))
		if err != nil {
			t.Fatal(err)
		}

		for _, name := range p.Scope().Names() {
			if token.IsExported(name) {
				objects[p.Name()+"."+name] = p.Scope().Lookup(name)
			}
		}
	}
	return objects
}

func describeAPI(objects, otherTree map[string]types.Object) *goAPI {
	a := &goAPI{
		names:        names{},
		objects:      objects,
		typeNames:    map[*types.TypeName]string{},
		importable:   map[*types.TypeName]bool{},
		internalUses: map[string][]string{},
	}

	for _, name := range slices.Sorted(maps.Keys(objects)) {
		named := namedType(objects[name])
		if named == nil {
			continue
		}

		a.importable[named.Obj()] = true
		if otherTree[name] != nil && a.typeNames[named.Obj()] == "" {
			a.typeNames[named.Obj()] = name
		}
	}

	for name, object := range objects {
		a.describe(name, object)
	}
	return a
}

// namedType returns the type of gdask that an object declares or aliases, or nil.
func namedType(object types.Object) *types.Named {
	_, isType := object.(*types.TypeName)
	named, isNamed := types.Unalias(object.Type()).(*types.Named)
	if !isType || !isNamed || !isOurs(named.Obj().Pkg()) {
		return nil
	}
	return named.Origin()
}

func isOurs(p *types.Package) bool {
	return p != nil && strings.HasPrefix(p.Path(), modulePath+"/")
}

func (a *goAPI) describe(name string, object types.Object) {
	a.current = name
	if named := namedType(object); named != nil {
		a.describeType(name, named)
		return
	}

	switch object := object.(type) {
	case *types.Const:
		a.names[name] = "const " + a.typ(object.Type())
		if object.Name() != "Version" { // changes with every release
			a.names[name] += " = " + object.Val().ExactString()
		}
	case *types.Var:
		a.names[name] = "var " + a.typ(object.Type())
	case *types.Func:
		a.names[name] = a.typ(object.Type())
	case *types.TypeName:
		a.names[name] = "type = " + a.typ(object.Type())
	}
}

func (a *goAPI) describeType(name string, t *types.Named) {
	var kind string
	switch u := t.Underlying().(type) {
	case *types.Struct:
		kind = "struct"
	case *types.Interface:
		kind = a.interfaceKind(u)
	default:
		kind = a.typ(u)
	}

	a.names[name] = "type " + a.typeParams(t.TypeParams()) + kind
	if types.Comparable(t) && !types.IsInterface(t) {
		a.names[name] += isComparable
	}

	a.describeFields(name, t)
	a.describeMethods(name, t)
}

// interfaceKind lists all methods, because adding one breaks existing implementations. An
// interface with an unexported method cannot be implemented outside its package.
func (a *goAPI) interfaceKind(u *types.Interface) string {
	var methods []string
	for m := range u.Methods() {
		if !m.Exported() {
			return "interface that others cannot implement"
		}
		methods = append(methods, m.Name())
	}
	slices.Sort(methods)

	if !u.IsMethodSet() {
		return a.typ(u)
	}
	return "interface{" + strings.Join(methods, ", ") + "}"
}

// describeFields lists the exported fields of a struct, including those of the structs that it embeds by value.
func (a *goAPI) describeFields(name string, t types.Type) {
	s, ok := t.Underlying().(*types.Struct)
	if !ok {
		return
	}

	// The struct's own fields come last, since they hide promoted ones.
	for f := range s.Fields() {
		if f.Embedded() {
			a.describeFields(name, f.Type())
		}
	}

	for i := range s.NumFields() {
		if f := s.Field(i); f.Exported() {
			a.current = name + "." + f.Name()
			a.names[a.current] = a.field(s, i)
		}
	}
}

func (a *goAPI) describeMethods(name string, t *types.Named) {
	value := types.NewMethodSet(t)
	all := value
	if !types.IsInterface(t) {
		all = types.NewMethodSet(types.NewPointer(t))
	}

	for m := range all.Methods() {
		if !m.Obj().Exported() {
			continue
		}

		a.current = name + "." + m.Obj().Name()
		text := "method " + a.typ(m.Type())
		if value.Lookup(m.Obj().Pkg(), m.Obj().Name()) == nil {
			text = pointerReceiver + text
		}
		a.names[a.current] = text
	}
}

// newInternalTypeUses describes the new names whose definitions have types that users cannot import.
// A new alias is exempt, because it only gives a name to a type that internal code has defined.
func newInternalTypeUses(was, is *goAPI) []string {
	isNewAlias := func(name string) bool {
		typeName, ok := is.objects[name].(*types.TypeName)
		return ok && typeName.IsAlias() && was.objects[name] == nil
	}

	var found []string
	for name, used := range is.internalUses {
		if _, existed := was.names[name]; existed || slices.ContainsFunc(withOwners(name), isNewAlias) {
			continue
		}
		for _, typ := range used {
			found = append(found, fmt.Sprintf("%s uses %s, which users cannot import", name, typ))
		}
	}

	slices.Sort(found)
	return slices.Compact(found)
}
