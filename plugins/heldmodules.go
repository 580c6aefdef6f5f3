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
// with their earlier sources instead (findclass.py), which exists from the start of a reload until one succeeds, or the
// modules are edited again.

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

// HoldModules is like Hold, but for the modules of Python classes.
func (c *WorkerClasses) HoldModules(isHeld bool) {
	c.holding.Lock()
	defer c.holding.Unlock()
	c.setHeldModules(isHeld)
}

// releaseEditedModules lets a restart load the repair of a version that a reload has rejected, like any other edit.
func (c *WorkerClasses) releaseEditedModules() {
	c.holding.Lock()
	defer c.holding.Unlock()

	for f, rejected := range c.files.heldClasses() {
		if !c.Latest(f).Equal(rejected) {
			c.setHeldModules(false)
			return
		}
	}
}

func (h *fileHistory) heldClasses() map[*File]*File {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.heldInsteadOf
}

func (c *WorkerClasses) setHeldModules(isHeld bool) {
	classes := c.files.latestClasses()
	held := map[*File]*File{}
	for _, f := range classes {
		if isHeld {
			held[f] = c.Latest(f)
		}
	}

	c.files.mu.Lock()
	c.files.heldInsteadOf = held
	c.files.mu.Unlock()

	if err := c.updateHeldModules(classes, isHeld); err != nil {
		c.settings.Logger.Warn("a rollback cannot restore the modules of Python classes", "error", err)
	}
}

func (c *WorkerClasses) updateHeldModules(classes []*File, isHeld bool) error {
	modules, err := readModules(classes)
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

// latestClasses returns the Python classes, as of the latest start of each.
func (h *fileHistory) latestClasses() (classes []*File) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for key, f := range h.started {
		if worker := key[0]; worker == "" && f.IsPython() {
			classes = append(classes, f)
		}
	}
	return classes
}

func readModules(classes []*File) (map[string]heldModule, error) {
	modules := map[string]heldModule{}
	for _, f := range classes {
		for name, module := range f.modules() {
			if module == nil {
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
