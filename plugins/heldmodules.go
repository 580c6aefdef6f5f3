package plugins

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/process"
)

// An edit overwrites a Python class's modules, so a held class cannot start from its files. Its process looks for a file
// with their earlier sources instead (findclass.py), which exists while the classes are held.

const heldModulesEnv = "GDASK_PYTHON_WORKER_HELD_MODULES"

// heldModule is an entry of that file.
type heldModule struct {
	File   string `json:"file"`
	Source []byte `json:"source"`
}

func (c *WorkerClasses) heldModulesPath() (string, error) {
	dir, err := c.runDir.get(c.environ)
	if err != nil {
		return "", err
	}
	return filepath.Join(dir.Path(), "held-modules.json"), nil
}

// withHeldModules tells a process of Python classes where to look.
func (c *WorkerClasses) withHeldModules(env []string) ([]string, error) {
	path, err := c.heldModulesPath()
	return process.WithOverrides(env, map[string]string{heldModulesEnv: path}), err
}

// Hold sets whether workers start from the executables and Python modules that they last started from, instead of the
// installed ones. A reload holds the old configuration's classes, since the installed version may turn out to be broken.
func (c *WorkerClasses) Hold(isHeld bool) {
	c.launcher.Hold(isHeld)
	if err := c.updateHeldModules(isHeld); err != nil {
		c.settings.Logger.Warn("a rollback cannot restore the modules of Python classes", "error", err)
	}
}

func (c *WorkerClasses) updateHeldModules(isHeld bool) error {
	modules, err := c.files.latestModules()
	if len(modules) == 0 || err != nil {
		return err
	}

	path, err := c.heldModulesPath()
	if err != nil {
		return err
	}
	if !isHeld {
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}

	text, _ := json.Marshal(modules) // it has only strings and bytes
	return fsutil.WriteAtomic(path, fsutil.WriteOptions{Mode: 0o600}, fsutil.Content(text))
}

// latestModules returns the modules of the Python classes, as of the latest start of each.
func (h *fileHistory) latestModules() (map[string]heldModule, error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	modules := map[string]heldModule{}
	for key, f := range h.started {
		for name, module := range f.modules() {
			if worker := key[0]; worker != "" || module == nil {
				continue
			}

			source, err := module.read()
			if err != nil {
				return nil, err
			}
			modules[name] = heldModule{File: module.entry.Path, Source: source}
		}
	}
	return modules, nil
}
