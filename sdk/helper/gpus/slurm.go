package gpus

import (
	"cmp"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/userdirs"
)

// Allocated returns the node's numbers of the GPUs that Slurm has given to this process's job or step.
func Allocated() []string {
	devices, _ := Listed([]string{cuda + "=" + cmp.Or(os.Getenv("SLURM_STEP_GPUS"), os.Getenv("SLURM_JOB_GPUS"))})
	return devices
}

// NodeEnv lists all of a job's devices on the node, for a worker that sees only its share of them. Commands do not inherit it.
const NodeEnv = "_GDASK_NODE_GPUS"

// OfJob returns the devices of this process's Slurm job, given its environment. Unless Slurm hides the other jobs'
// devices, nvidia-smi lists those too.
func OfJob(environ []string) []string {
	for _, entry := range environ {
		if all, ok := strings.CutPrefix(entry, NodeEnv+"="); ok {
			return strings.Split(all, ",")
		}
	}

	_, variable := Listed(environ)
	devices := Visible(environ)
	allocated := Allocated()
	if variable != "" || len(devices) == len(allocated) {
		return devices
	}
	return allocated
}

// Intersect returns the devices that are also in allowed, under any of their names.
func Intersect(devices, allowed []string) []string {
	return slices.DeleteFunc(slices.Clone(devices), func(device string) bool {
		return !slices.ContainsFunc(allowed, func(other string) bool { return identity(other) == identity(device) })
	})
}

// stepProlog leaves other jobs and nodes alone, and steps for which Slurm has already chosen some of the devices.
// Its variable starts with SLURM_ so that srun --export=NONE keeps it.
const stepProlog = `#!/bin/sh
set -- $SLURM_GDASK_GPUS
[ "$1" = "$SLURM_JOB_ID/$SLURMD_NODENAME" ] || exit 0
all=$2 own=$3
shift 3
for name; do
	[ "$(printenv "$name")" != "$all" ] || echo "export $name=$own"
done
`

// BindSteps returns the variables that restrict the srun steps of a command to the selected devices, where selected
// is from [Select]. Slurm resets the lists for each step, and ignores --gpu-bind for a single rank, so this takes
// a task prolog.
func BindSteps(environ, ofJob []string, selected map[string]string) (map[string]string, error) {
	if slices.ContainsFunc(environ, func(entry string) bool { return strings.HasPrefix(entry, "SLURM_TASK_PROLOG=") }) {
		return nil, errors.New("SLURM_TASK_PROLOG is already set")
	}

	path, err := installProlog()
	if err != nil {
		return nil, err
	}

	names := slices.Sorted(maps.Keys(selected))
	words := []string{os.Getenv("SLURM_JOB_ID") + "/" + os.Getenv("SLURMD_NODENAME"), strings.Join(ofJob, ","), selected[names[0]]}
	return map[string]string{"SLURM_TASK_PROLOG": path, "SLURM_GDASK_GPUS": strings.Join(append(words, names...), " ")}, nil
}

// installProlog returns the path of stepProlog. Jobs that a command submits inherit the path, so the file must
// outlast the command, and be visible on other nodes.
func installProlog() (string, error) {
	dir, err := userdirs.Cache("slurm")
	if err != nil {
		return "", err
	}

	path := filepath.Join(dir, "bind-gpus-v1")
	if _, err := os.Stat(path); err != nil {
		dirErr := os.MkdirAll(dir, 0o700)
		writeErr := fsutil.WriteAtomic(path, fsutil.WriteOptions{Mode: 0o700}, fsutil.Content(stepProlog))
		if err := cmp.Or(dirErr, writeErr); err != nil {
			return "", err
		}
	}
	return exec.LookPath(path) // the file system may be mounted with noexec
}
