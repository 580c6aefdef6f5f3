package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/gdask/gdask/cmd/gdask-vet/internal/check"
)

// unit is the configuration file that go vet writes for one package. The fields are
// documented in package unitchecker of golang.org/x/tools.
type unit struct {
	Dir         string
	ImportPath  string
	GoVersion   string
	GoFiles     []string
	ImportMap   map[string]string // import path to package path
	PackageFile map[string]string // compiled packages
	PackageVetx map[string]string // this tool's facts about each package
	VetxOnly    bool              // compute facts only; do not report diagnostics
	VetxOutput  string            // where to write facts for importing packages
}

// answerGoVet implements the vet tool protocol. It returns false if the program was not
// invoked by go vet.
func answerGoVet(args []string) (done bool, err error) {
	if len(args) == 0 {
		return false, nil
	}
	switch last := args[len(args)-1]; {
	case last == "-V=full":
		return true, printVersion()
	case last == "-flags":
		fmt.Println("[]")
		return true, nil
	case strings.HasSuffix(last, ".cfg"):
		text, err := os.ReadFile(last)
		if err != nil {
			return true, err
		}
		var u unit
		if err := json.Unmarshal(text, &u); err != nil {
			return true, fmt.Errorf("gdask-vet: %s: %w", last, err)
		}
		return true, u.vet()
	}
	return false, nil
}

// printVersion prints a hash of this executable. go vet discards cached results when it changes.
func printVersion() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	f, err := os.Open(self)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // opened read-only
	hash := sha256.New()
	if _, err := io.Copy(hash, f); err != nil {
		return err
	}
	fmt.Printf("%s version devel buildID=%x\n", filepath.Base(self), hash.Sum(nil))
	return nil
}

// vet checks the package. Most dependencies do not use gdask and are skipped.
func (u *unit) vet() error {
	imported, err := u.importedFunctions()
	if err != nil {
		return err
	}
	_, usesGdask := u.PackageVetx[check.GdaskPath]
	if !usesGdask && len(imported) == 0 {
		return u.write(nil)
	}
	source, err := u.read()
	if err != nil {
		return err
	}
	source.Imported = imported
	mistakes, exported := source.Check()
	if err := u.write(exported); err != nil || u.VetxOnly {
		return err
	}
	lines := make([]error, len(mistakes))
	for i, m := range mistakes {
		lines[i] = fmt.Errorf("%s: %s", source.Fset.Position(m.Pos), m.Text)
	}
	return errors.Join(lines...)
}

// importedFunctions reads the facts recorded for imported packages.
func (u *unit) importedFunctions() (map[string]check.Functions, error) {
	all := map[string]check.Functions{}
	for path, file := range u.PackageVetx {
		content, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		if len(content) == 0 {
			continue
		}
		var functions check.Functions
		if err := gob.NewDecoder(bytes.NewReader(content)).Decode(&functions); err != nil {
			return nil, fmt.Errorf("gdask-vet: reading functions of %s: %w", path, err)
		}
		path, _, _ = strings.Cut(path, " ") // strip the test variant suffix
		all[path] = functions
	}
	return all, nil
}

// write records facts for the packages that import this one.
func (u *unit) write(functions check.Functions) error {
	if u.VetxOutput == "" {
		return nil
	}
	var content bytes.Buffer
	if len(functions) > 0 {
		if err := gob.NewEncoder(&content).Encode(functions); err != nil {
			return err
		}
	}
	return os.WriteFile(u.VetxOutput, content.Bytes(), 0o600)
}

// read parses and type-checks the package.
func (u *unit) read() (*check.Package, error) {
	p := &check.Package{Fset: token.NewFileSet(), Info: &types.Info{
		Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{},
		Instances: map[*ast.Ident]types.Instance{},
	}}
	for _, name := range u.GoFiles {
		f, err := parser.ParseFile(p.Fset, name, nil, parser.ParseComments)
		if err != nil {
			return nil, err
		}
		p.Files = append(p.Files, f)
	}
	config := types.Config{GoVersion: u.GoVersion, Sizes: types.SizesFor("gc", build.Default.GOARCH), Importer: importer.ForCompiler(p.Fset, "gc", u.compiled)}
	var err error
	p.Types, err = config.Check(u.ImportPath, p.Fset, p.Files, p.Info)
	return p, err
}

// compiled opens the export data of a package.
func (u *unit) compiled(path string) (io.ReadCloser, error) {
	if mapped, ok := u.ImportMap[path]; ok {
		path = mapped
	}
	file := u.PackageFile[path]
	if file == "" { // some Go releases do not provide it
		list := exec.Command("go", "list", "-export", "-f", "{{.Export}}", path)
		list.Dir, list.Stderr = u.Dir, os.Stderr
		out, err := list.Output()
		if err != nil {
			return nil, fmt.Errorf("gdask-vet: finding export data for %s: %w", path, err)
		}
		file = strings.TrimSpace(string(out))
	}
	return os.Open(file)
}
