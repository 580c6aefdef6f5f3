package interpreter

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	gdaskclient "github.com/gdask/gdask/sdk/python/gdask"
	gdaskpickle "github.com/gdask/gdask/sdk/python/gdask_pickle"
)

// bundledName is the Python package that holds a worker's own copy of the client. Under their
// real names, its packages would hide the installed ones, which may be from another release.
// gdask_worker/taskclient.py chooses between the two.
const bundledName = "gdask_bundled"

// installBundled writes the client's packages under dir, changed to import each other.
func installBundled(dir string) error {
	var renames []string
	for _, indent := range []string{"\n", "    "} {
		for _, name := range []string{gdaskclient.Name + " ", gdaskclient.Name + ".", gdaskpickle.Name} {
			renames = append(renames, indent+"from "+name, indent+"from "+bundledName+"."+name)
		}
	}
	rename := strings.NewReplacer(renames...)

	for name, source := range map[string]fs.FS{gdaskclient.Name: gdaskclient.Source, gdaskpickle.Name: gdaskpickle.Source} {
		if err := installPackage(filepath.Join(dir, bundledName, name), source, rename); err != nil {
			return fmt.Errorf("install Python package %s.%s: %w", bundledName, name, err)
		}
	}
	return nil
}
