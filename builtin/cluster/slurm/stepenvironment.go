package slurm

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/processlimits"
	"github.com/gdask/gdask/sdk/helper/shellquote"
	"github.com/gdask/gdask/sdk/helper/userdirs"
)

// setupEnv holds the commands that a worker's step runs first. On the command line, other users could read them.
const setupEnv = "_GDASK_STEP_SETUP"

var shellName = lazyregexp.New(`^[A-Za-z_]\w*$`)

// stepEnvironment returns the variables to hide from a worker's srun, and those to add. srun would take the job's
// requests, such as SLURM_GPUS_PER_TASK, as options for the step, so the step gets them back once it has started.
// wrappers is the result of installWrappers.
func stepEnvironment(job []string, wrappers string) (hidden []string, added map[string]string) {
	var setup strings.Builder
	inherited := command.NewFingerprint(process.WithDefaults(job, map[string]string{"TMPDIR": "/tmp"})) // Slurm's default

	added = map[string]string{}
	for i, entry := range job {
		name, value, _ := strings.Cut(entry, "=")
		if name != "" && !shellName().MatchString(name) { // the step's shell may drop it
			added[process.JobVariablePrefix+strconv.Itoa(i)] = entry
			continue
		}

		isOption := (strings.HasPrefix(name, "SLURM") && isLocalVariable(name)) || name == "SRUN_CPUS_PER_TASK"
		if !isOption {
			continue
		}

		hidden = append(hidden, name)
		delete(inherited, name)
		if !strings.HasPrefix(name, "SLURM_JOB_") {
			fmt.Fprintf(&setup, `[ "${%s+set}" ] || `, name)
		}
		fmt.Fprintf(&setup, "export %s=%s\n", name, shellquote.Quote(value))
	}

	if wrappers != "" {
		fmt.Fprintf(&setup, `export SLURM_GDASK_JOB="$SLURM_JOB_ID" SLURM_GDASK_SRUN=%s PATH=%[1]s:"$PATH"`, shellquote.Quote(wrappers))
	}

	origin := command.Origin{Kind: command.FromJob, IsStep: true, Inherited: inherited, Limits: processlimits.Current()}
	added[setupEnv] = setup.String()
	return hidden, origin.AddTo(added)
}

// SrunFunction is an exported Bash function that finds an allocation's srun, even after a login shell has replaced PATH.
const SrunFunction = `() { PATH=${SLURM_GDASK_SRUN:+$SLURM_GDASK_SRUN:}$PATH command srun "$@"; }`

// srunWrapper makes a task's node the default for its steps, which Slurm would all put on the job's first node. No
// variable does that: SLURM_HOSTFILE would also override --nodes, and apply to the jobs that the task submits.
// Under the name swait, it stops the task, which would otherwise never finish.
//
// Other shells than Bash would drop exported functions. Bash imports and exports the caller's options if SHELLOPTS is
// exported, so the script changes none, and works under set -eu. Its variables have a prefix, since
// an assignment to one that the task has exported would reach the step.
const srunWrapper = `#!/bin/bash
gdask_name=${0##*/}
gdask_dirs=${PATH##*"${0%/*}":}:
gdask_dir=/usr/bin
while [ -n "$gdask_dirs" ]; do
	if [ -x "${gdask_dirs%%:*}/$gdask_name" ] && [ ! "${gdask_dirs%%:*}/$gdask_name" -ef "$0" ]; then
		gdask_dir=${gdask_dirs%%:*}
		break
	fi
	gdask_dirs=${gdask_dirs#*:}
done
[ "${SLURM_GDASK_JOB-}" = "${SLURM_JOB_ID-}" ] || exec "$gdask_dir/$gdask_name" "$@"

if [ "$gdask_name" = swait ]; then
	echo "gdask: swait would wait forever for the steps of the workers; call srun without --async" >&2
	kill -s KILL 0
fi
[ -z "${SLURM_HOSTFILE-}" ] || exec "$gdask_dir/srun" "$@"

for gdask_word; do
	case $gdask_word in
	-[wxr]* | --nodelist* | --exclude* | --relative* | --jobid* | --het-group*) exec "$gdask_dir/srun" "$@" ;;
	-* | [0-9]*) ;;
	*) break ;;
	esac
done

unset SLURM_JOB_NUM_NODES SLURM_NTASKS_PER_NODE
exec "$gdask_dir/srun" --nodelist="$SLURMD_NODENAME" "$@"
`

// installWrappers returns a directory that has srunWrapper under the names that an allocation needs, or "" if it needs none.
// The directory is in the cache that the nodes share.
func installWrappers(nodes int) (string, error) {
	var names []string
	if nodes > 1 {
		names = append(names, "srun")
	}
	if _, err := exec.LookPath("swait"); err == nil { // since Slurm 26.05
		names = append(names, "swait")
	}
	if names == nil {
		return "", nil
	}

	if _, err := os.Stat("/bin/bash"); err != nil {
		return "", err
	}
	dir, err := userdirs.Cache("slurm-steps-v3-" + strings.Join(names, "-"))
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}

	for _, name := range names {
		path := filepath.Join(dir, name)
		if _, err := os.Stat(path); err == nil { // on a network file system, replacing it would break those that are running
			continue
		}
		if err := fsutil.WriteAtomic(path, fsutil.WriteOptions{Mode: 0o700}, fsutil.Content(srunWrapper)); err != nil {
			return "", err
		}
	}
	return dir, nil
}
