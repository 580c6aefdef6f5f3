package command

import (
	"cmp"
	"crypto/sha256"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/gdask/gdask/sdk/helper/userdirs"
)

// SlurmPrograms lists the commands that pass a job ID to Slurm. A task finds a wrapper for each that is installed.
var SlurmPrograms = strings.Fields("srun sbatch salloc scancel scontrol squeue sacct sstat sattach sbcast sgather seff")

var (
	//go:embed slurmwrapper.sh
	wrapperScript string

	//go:embed slurmprolog.sh
	prologScript string
)

// prologName also marks a directory of wrappers, so that a wrapper never calls another.
const prologName = "gdask-task-prolog"

// wrappers is a directory with wrappers of Slurm's commands, and the task prolog.
type wrappers struct {
	dir      string // empty if there is nothing to wrap
	programs []string
}

// wrapperCache installs wrappers. The tasks of a batch have one PATH, so it remembers only the latest.
type wrapperCache struct {
	mu        sync.Mutex
	path      string   // that was searched last
	found     []string // the SlurmPrograms in it
	installed wrappers
	temporary string // holds the wrappers if the user's cache cannot; removed by close
}

// get returns the wrappers for the programs in a PATH, and for scontrol if it is needed without Slurm. It wraps
// no others, since scripts look for srun to find out whether they can use it.
// A sandbox need not show the user's cache, but must share the temporary directory.
func (w *wrapperCache) get(path string, needsScontrol, isSandboxed bool) (wrappers, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if path != w.path {
		w.path = path
		w.found = findPrograms(path)
	}

	programs := w.found
	if needsScontrol && !slices.Contains(programs, "scontrol") {
		programs = append(slices.Clip(programs), "scontrol")
	}
	if len(programs) == 0 {
		return wrappers{}, nil
	}
	if slices.Equal(programs, w.installed.programs) && canRun(w.installed.dir) { // a cleanup may have removed them
		return w.installed, nil
	}

	// The cache comes first, because the nodes of a job usually share it.
	parent, err := userdirs.Cache("slurm")
	dir := ""
	if err == nil && !isSandboxed {
		dir, err = installWrappers(parent, programs)
	}
	if dir == "" {
		dir, err = w.installTemporarily(programs)
	}
	if err != nil {
		return wrappers{}, err
	}

	w.installed = wrappers{dir: dir, programs: programs}
	return w.installed, nil
}

func (w *wrapperCache) installTemporarily(programs []string) (dir string, err error) {
	if _, err := os.Stat(w.temporary); err != nil {
		if w.temporary, err = os.MkdirTemp("", "gdask-slurm-"); err != nil {
			return "", err
		}
	}
	return installWrappers(w.temporary, programs)
}

func (w *wrapperCache) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	_ = os.RemoveAll(w.temporary) // it is in the temporary directory, or does not exist
}

func findPrograms(path string) []string {
	dirs := filepath.SplitList(path)
	return slices.DeleteFunc(slices.Clone(SlurmPrograms), func(name string) bool {
		return !slices.ContainsFunc(dirs, func(dir string) bool {
			_, err := os.Stat(filepath.Join(dir, name))
			return err == nil
		})
	})
}

// canRun reports whether a directory has wrappers, on a file system that is not mounted with noexec.
func canRun(dir string) bool {
	_, err := exec.LookPath(filepath.Join(dir, prologName))
	return err == nil
}

// installWrappers returns a subdirectory of parent that is named after its content. It never replaces a file, which
// would break the scripts that other nodes are reading from it.
func installWrappers(parent string, programs []string) (string, error) {
	shell := "/bin/bash" // other shells drop exported functions, such as module
	if _, err := os.Stat(shell); err != nil {
		shell = "/bin/sh"
	}

	files := map[string]string{prologName: prologScript}
	for _, name := range programs {
		files[name] = "#!" + shell + "\n" + wrapperScript
	}

	sum := sha256.Sum256(fmt.Append(nil, files)) // maps are printed in order
	dir := filepath.Join(parent, fmt.Sprintf("commands-%x", sum[:6]))
	if canRun(dir) {
		return dir, nil
	}

	if err := os.MkdirAll(parent, 0o700); err != nil {
		return "", err
	}
	draft, err := os.MkdirTemp(parent, ".commands-")
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(draft) }() // it is gone if it was renamed

	for name, text := range files {
		if err := os.WriteFile(filepath.Join(draft, name), []byte(text), 0o700); err != nil {
			return "", err
		}
	}

	err = os.Rename(draft, dir) // fails if another worker was faster
	if !canRun(dir) {
		return "", cmp.Or(err, fmt.Errorf("the programs in %s cannot be executed", dir))
	}
	return dir, nil
}
