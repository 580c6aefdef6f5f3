package command

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/shellquote"
	"github.com/gdask/gdask/sdk/task"
)

// scontrolWrapper takes the requests of a task to requeue itself, which Slurm would refuse, since a task is not a job.
// Like Slurm, it terminates the caller soon afterward. Its argument is the task's IDs, each between commas.
const scontrolWrapper = `#!/bin/sh
for id; do :; done
case $#:$id in 1:*) id= ;; esac
case ${1-}:%s in
requeue:*",${id#*=},"*)
	if mkdir "${0%%/*}/requested" 2>/dev/null; then (sleep 1; kill -TERM 0) >/dev/null 2>&1 & fi
	exit 0 ;;
requeuehold:*",${id#*=},"*)
	echo "gdask cannot hold a task; use gdask retry to continue it" >&2
	kill -KILL 0 ;;
esac
PATH=$(printf '%%s\n' "$PATH" | tr : '\n' | grep -vxF "${0%%/*}" | paste -sd: -)
exec scontrol "$@"
`

// scontrolFunction reaches the wrapper after a login shell has reset PATH. Jobs that the task submits inherit it, but not the wrapper.
const scontrolFunction = `BASH_FUNC_scontrol%%%%=() { if [ -e %[1]s ]; then /bin/sh %[1]s "$@"; else command scontrol "$@"; fi; }`

// errRequeued is not an ErrInterrupted, after which the scheduler waits for the worker to leave.
var errRequeued = fmt.Errorf("the command asked to be requeued: %w", task.ErrReschedule)

// requeueWatch finds out whether a command has asked to run again.
type requeueWatch struct {
	dir string   // has the wrapper; empty if the command is not watched
	ids []string // by which the task knows itself
}

// WatchRequeue makes scontrol requeue run the command again, if it has [RequeuesEnv]. Call remove after the command.
// submitted is the result of [EncodeSubmitter]. A request to requeue the submitter's own job goes to Slurm.
func (c *Command) WatchRequeue(submitted []byte) (remove func(), err error) {
	if c.Env[RequeuesEnv] == "" {
		return func() {}, nil
	}

	env := toMap(c.Environment)
	submitter := ParseSubmitter(submitted).Session
	ids := []string{""} // from an unset variable
	if id := env["SLURM_JOB_ID"]; id != submitter["SLURM_JOB_ID"] {
		ids = append(ids, id)
	}
	if id := env["SLURM_ARRAY_JOB_ID"]; id != submitter["SLURM_ARRAY_JOB_ID"] {
		ids = append(ids, id, id+"_"+env["SLURM_ARRAY_TASK_ID"])
	}

	dir, err := os.MkdirTemp("", "gdask-requeue-")
	if err != nil {
		return nil, err
	}
	remove = func() { _ = os.RemoveAll(dir) } // it is in the temporary directory

	wrapper := filepath.Join(dir, "scontrol")
	text := fmt.Sprintf(scontrolWrapper, shellquote.Quote(","+strings.Join(ids, ",")+","))
	if err := os.WriteFile(wrapper, []byte(text), 0o700); err != nil {
		remove()
		return nil, err
	}

	c.requeue = requeueWatch{dir: dir, ids: ids}
	c.Environment = slices.DeleteFunc(c.Environment, func(entry string) bool {
		return strings.HasPrefix(entry, "PATH=") || strings.HasPrefix(entry, "BASH_FUNC_scontrol%%=")
	})
	c.Environment = append(c.Environment,
		"PATH="+dir+":"+cmp.Or(env["PATH"], defaultPath), fmt.Sprintf(scontrolFunction, shellquote.Quote(wrapper)))
	return remove, nil
}

// check returns errRequeued if the command has asked to run again. If it has bypassed the wrapper, only Slurm's
// refusal in stderr shows that, and the command fails.
func (w requeueWatch) check(stderr func() []byte) error {
	if w.dir == "" {
		return nil
	}
	if _, err := os.Stat(filepath.Join(w.dir, "requested")); err == nil {
		return errRequeued
	}

	for line := range strings.Lines(string(stderr())) {
		line = strings.TrimSpace(line)
		refusal, id, _ := strings.Cut(line, " for job ")
		isRefused := strings.HasSuffix(refusal, "Invalid job id specified") || strings.HasSuffix(refusal, "presently disabled")
		if isRefused && id != "" && slices.Contains(w.ids, id) {
			return &Error{ExitCode: 1, Status: "unfinished", Detail: shorten(line + "; to requeue a task, call scontrol without a path")}
		}
	}
	return nil
}
