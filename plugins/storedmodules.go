package plugins

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/process"
)

// Python finds a class's modules by itself, on the worker's host. If the files there have an edit that must not run,
// an import hook (findclass.py) loads the stored source instead. Other contents are left alone, since a host's own copy
// may differ on purpose.

// storedModulesEnv names the file that has a storedModule for each such module, by name. It is empty if there is none.
const storedModulesEnv = "GDASK_PYTHON_WORKER_HELD_MODULES"

// anyEdit stands for all checksums.
const anyEdit = "*"

// storedModule is a module of the version that a worker should run.
type storedModule struct {
	File      string   `json:"file"`
	Source    []byte   `json:"source"`
	InsteadOf []string `json:"instead_of"` // the checksums of the edits; "" stands for a missing file

	Class   string `json:"class"`
	Version string `json:"version"` // of that class
}

// storedModules returns the modules of a Python class that may have to be loaded from the store.
func (c *WorkerClasses) storedModules(class string) map[string]storedModule {
	if f := c.fetched[class]; f != nil {
		return f.modules()
	}
	if !c.ownFile(class).IsPython() {
		return nil
	}

	chosen := c.toStart(class)
	isKept := c.keptFile(class) != nil
	rejected := c.files.versionStore().rejectedFiles(chosen.entry)
	modules := map[string]storedModule{}
	for name, found := range chosen.modules() {
		module := found.file
		if module == nil {
			continue
		}

		var edits []string
		switch {
		case !isKept || found.isUnmodified():
		case found.isMissing() && !chosen.mayBeTemporary(name, found.path): // it may have moved, and been edited there
			edits = append(edits, anyEdit)
		default:
			edits = append(edits, checksumAt(found.path))
		}
		for _, other := range rejected { // a host's copy can have an edit that this machine no longer has
			if edit, ok := other.Modules[name]; ok {
				edits = append(edits, edit.Checksum)
			}
		}

		edits = slices.DeleteFunc(edits, func(checksum string) bool { return checksum == module.Checksum() })
		if len(edits) > 0 {
			source, _ := io.ReadAll(module.reader()) // it is in memory
			modules[name] = storedModule{File: module.entry.Path, Source: source, InsteadOf: edits, Class: class, Version: chosen.Version()}
		}
	}
	return modules
}

// checksumAt returns the checksum of a file, or "" if it cannot be read.
func checksumAt(path string) string {
	checksum, _ := process.Checksum(path)
	return checksum
}

func encodeModules(modules map[string]storedModule) string {
	if len(modules) == 0 {
		return ""
	}

	text, _ := json.Marshal(modules) // it has only strings and bytes
	return string(text)
}

// withStoredModules tells a process that imports Python classes which of their modules to take from the store.
func (c *WorkerClasses) withStoredModules(env []string, classes ...string) ([]string, error) {
	modules := map[string]storedModule{}
	for _, class := range classes {
		maps.Copy(modules, c.storedModules(class))
	}
	if len(modules) == 0 {
		return process.WithOverrides(env, map[string]string{storedModulesEnv: ""}), nil
	}

	dir, err := c.runDir.get(c.environ)
	if err != nil {
		return nil, err
	}

	text := []byte(encodeModules(modules))
	path := filepath.Join(dir.Path(), fmt.Sprintf("modules-%.8x.json", sha256.Sum256(text)))
	err = fsutil.WriteAtomic(path, fsutil.WriteOptions{}, fsutil.Content(text))
	return process.WithOverrides(env, map[string]string{storedModulesEnv: path}), err
}
