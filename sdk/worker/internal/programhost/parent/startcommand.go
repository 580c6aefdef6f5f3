package parent

import (
	"fmt"
	"os/exec"
	"reflect"
	"slices"
	"strconv"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
)

// command returns the command that starts the program.
func (h *programHost) command(exe *program.Executable, token string) (process.Command, error) {
	variables := map[string]string{programhost.SocketEnv: h.programs.socket.path, programhost.TokenEnv: token}
	env := h.programs.settings.Environ()
	if adapt := h.programs.settings.OwnEnviron; exe.File == nil && adapt != nil {
		env = adapt(env)
	}

	c := process.Command{
		Name:         "program " + strconv.Quote(h.name),
		Path:         exe.Path,
		File:         exe.File,
		Logger:       h.logger,
		Env:          process.FullEnvironment(env, variables),
		EndDaemons:   true,
		EndWithGroup: true,
	}

	if exe.File != nil {
		c.Argv0 = exe.Name
	} else if args := h.programs.settings.Args; args != nil {
		c.Args = args(h.program.id)
	}

	if logger := h.programs.settings.OwnLogger; exe.File == nil && logger != nil {
		c.Logger = logger
	}
	if printLines := h.programs.settings.Print; printLines != nil {
		c.Print = func(lines []string) { printLines(h.program.id, lines) }
	}

	if h.programs.settings.Command == nil {
		return c, nil
	}

	err := change(&c, h.programs.settings.Command)
	return c, err
}

// change applies the worker class's ProgramCommand to c.
func change(c *process.Command, programCommand func(*exec.Cmd) error) error {
	cmd := &exec.Cmd{Path: c.Path, Args: append([]string{c.Path}, c.Args...), Env: slices.Clone(c.Env)}
	if err := ApplyProgramCommand(cmd, programCommand); err != nil {
		return err
	}

	c.Env = cmd.Env
	if len(cmd.Args) > 1 {
		c.Args = cmd.Args[1:]
	}

	if cmd.Path != c.Path { // a wrapper starts the program by path
		c.Path = cmd.Path
		c.File = nil
		c.Argv0 = ""
	}
	return nil
}

// ApplyProgramCommand is like [CallProgramCommand], with an error that tasks can report.
func ApplyProgramCommand(cmd *exec.Cmd, programCommand func(*exec.Cmd) error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = task.NewPanicError(p)
		}
	}()

	if err := CallProgramCommand(cmd, programCommand); err != nil {
		return fmt.Errorf("worker class rejected the command: %w", err)
	}
	return nil
}

// CallProgramCommand calls a worker class's ProgramCommand and checks its changes.
func CallProgramCommand(cmd *exec.Cmd, programCommand func(*exec.Cmd) error) error {
	dir := cmd.Dir
	if err := programCommand(cmd); err != nil {
		return err
	}

	// A directory that the worker set itself is not a change.
	if cmd.Dir == dir {
		cmd.Dir = ""
	}
	return checkCommand(cmd)
}

// checkCommand returns an error if cmd sets a field that would be ignored.
func checkCommand(cmd *exec.Cmd) error {
	if cmd.Err != nil { // exec.Command did not find the file
		return cmd.Err
	}

	for field, value := range reflect.ValueOf(cmd).Elem().Fields() {
		mayChange := field.Name == "Path" || field.Name == "Args" || field.Name == "Env"
		if !mayChange && field.IsExported() && !value.IsZero() {
			return fmt.Errorf("ProgramCommand set cmd.%s; only Path, Args and Env may be changed", field.Name)
		}
	}
	return nil
}
