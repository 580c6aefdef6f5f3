package worker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	osexec "os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
)

// takeOrigin removes the origin from a worker's options, so that tasks do not inherit it.
func takeOrigin(o *StartOptions) *command.Origin {
	text, ok := o.Environment[command.OriginEnv]
	if !ok {
		return nil
	}

	o.Environment = maps.Clone(o.Environment)
	delete(o.Environment, command.OriginEnv)
	return new(command.ParseOrigin(text))
}

// prepare gives the command its environment, limits and GPUs. Call release once its processes are gone.
func (c *commands) prepare(ctx context.Context, run *exec.Run, cmd *command.Command) (release func(), err error) {
	dir, err := filepath.Abs(cmd.Dir)
	if err != nil {
		return nil, fmt.Errorf("the worker's directory: %w", err)
	}

	var submitted []byte
	taskEnv := map[string]string{"PWD": dir, "GDASK_THREADS": strconv.Itoa(run.ThreadCount())}
	taskEnv["GDASK_RESERVED_MEMORY"] = strconv.FormatInt(Task{run: run}.Memory(), 10)
	if item := run.Item(); item != nil {
		submitted = item.Environment
		taskEnv["GDASK_BATCH"] = strconv.FormatInt(item.Task.Batch, 10)
		taskEnv["GDASK_INDEX"] = strconv.Itoa(item.Task.Index)
		taskEnv["GDASK_ITEM"] = strings.Join(item.Fields, ",")
		taskEnv["GDASK_ATTEMPT"] = strconv.Itoa(item.Attempt)
		cmd.Attempt = item.Attempt

		// The client sets the other variables of a job array. Batches of earlier releases have no ID.
		if cmd.Env["SLURM_ARRAY_TASK_COUNT"] != "" && cmd.Script == "" {
			taskEnv["SLURM_ARRAY_JOB_ID"] = cmp.Or(cmd.Env["SLURM_ARRAY_JOB_ID"], taskEnv["GDASK_BATCH"])

			const cpus = "SLURM_CPUS_PER_TASK" // srun fails if this contradicts the job's request
			taskEnv[cpus] = cmp.Or(cmd.Env[cpus], os.Getenv(cpus), taskEnv["GDASK_THREADS"])
		}
	}

	err = c.environments.Apply(cmd, submitted, run.ThreadCount(), jobVariables(run, cmd), cmd.Env, taskEnv, exec.AssignedFrom(ctx))
	if err != nil {
		return nil, err
	}

	if cmd.Script != "" { // Slurm sets it in every job
		cmd.Environment = process.WithDefaults(cmd.Environment, map[string]string{"TMPDIR": "/tmp"})
	}

	releaseGPUs, err := c.assignGPUs(ctx, run, cmd)
	if err != nil {
		return nil, err
	}

	removeScript, err := cmd.UseStoredScript()
	if err != nil {
		releaseGPUs()
		return nil, err
	}

	release = func() {
		removeScript()
		releaseGPUs()
	}
	if err := c.wrap(cmd, dir); err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// wrap applies the class's ProgramCommand.
func (c *commands) wrap(cmd *command.Command, dir string) (err error) {
	if c.wrapper == nil || len(cmd.Args) == 0 {
		return nil
	}

	program := cmd.Args[0] // not looked up, since it may exist only in a container
	wrapped := &osexec.Cmd{Path: program, Args: cmd.Args, Env: cmd.Environment, Dir: dir}
	err = parent.ApplyProgramCommand(wrapped, func(wrapped *osexec.Cmd) error {
		var warning strings.Builder
		wrapped.Stderr = &warning
		err := c.wrapper(wrapped)

		if wrapped.Stderr == &warning { // another writer is refused
			wrapped.Stderr = nil
		}
		if text := strings.TrimSpace(warning.String()); text != "" && cmd.Err != nil {
			cmd.Warn(text)
		}
		return err
	})
	if err != nil {
		return err
	}

	cmd.Args = wrapped.Args
	cmd.Environment = wrapped.Env

	programChanged := wrapped.Path != program || (len(cmd.Args) > 0 && cmd.Args[0] != program)
	if !programChanged {
		return nil
	}

	// The submitter's PATH and directory must not decide which wrapper runs.
	cmd.Path, err = osexec.LookPath(wrapped.Path)
	if err != nil {
		return err
	}
	cmd.Path, err = filepath.Abs(cmd.Path)
	return err
}
