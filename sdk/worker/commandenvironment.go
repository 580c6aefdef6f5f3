package worker

import (
	"context"
	"fmt"
	osexec "os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
)

// prepare sets the command's environment and applies the class's ProgramCommand.
func (c *commands) prepare(ctx context.Context, run *exec.Run, cmd *command.Command) error {
	dir, err := filepath.Abs(cmd.Dir)
	if err != nil {
		return fmt.Errorf("the worker's directory: %w", err)
	}

	var submitted []byte
	taskEnv := map[string]string{"PWD": dir, "GDASK_THREADS": strconv.Itoa(run.ThreadCount())}
	if item := run.Item(); item != nil {
		submitted = item.Environment
		taskEnv["GDASK_BATCH"] = strconv.FormatInt(item.Task.Batch, 10)
		taskEnv["GDASK_INDEX"] = strconv.Itoa(item.Task.Index)
		taskEnv["GDASK_ITEM"] = strings.Join(item.Fields, ",")
		taskEnv["GDASK_ATTEMPT"] = strconv.Itoa(item.Attempt)
	}

	cmd.Environment, err = c.environments.Build(submitted, run.ThreadCount(), cmd.Env, taskEnv, exec.AssignedFrom(ctx))
	if err != nil {
		return err
	}
	if c.wrapper == nil || len(cmd.Args) == 0 {
		return nil
	}

	program := cmd.Args[0] // not looked up, since it may exist only in a container
	wrapped := &osexec.Cmd{Path: program, Args: cmd.Args, Env: cmd.Environment, Dir: dir}
	if err := parent.ApplyProgramCommand(wrapped, c.wrapper.ProgramCommand); err != nil {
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
