// Command gdask-plugin-worker-container is a worker class that runs commands and the
// functions of Go programs in Docker containers. It does not list Python among its runtimes,
// since those tasks would run outside the container.
//
// Commands are not confined: they choose the directory to mount, and the worker opens their
// output files. A command that ignores SIGTERM, or whose worker is killed, keeps its
// container running, because only the Docker CLI is in its process group.
package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/worker"
)

// container holds the configuration of one worker. Each program and command runs in a separate container.
type container struct {
	Image   string   `json:"image" default:"debian:stable-slim" doc:"container image with the program's runtime dependencies"`
	Options []string `json:"options" doc:"additional options for docker run, such as --memory=8g"`
}

// Execute runs one task.
func (c *container) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	return t.Run(ctx)
}

// ProgramCommand wraps a program or a command in docker run.
func (c *container) ProgramCommand(cmd *exec.Cmd) error {
	docker, err := exec.LookPath("docker")
	if err != nil {
		return err
	}

	args := []string{"docker", "run", "--rm", "--network=host", fmt.Sprintf("--user=%d:%d", os.Getuid(), os.Getgid())}
	if cmd.Dir == "" {
		args = append(args, programOptions(cmd)...)
	} else {
		args = append(args, commandOptions(cmd)...)
	}
	args = append(args, c.Options...)
	args = append(args, c.Image)

	cmd.Path = docker
	cmd.Args = append(args, cmd.Args...)
	return nil
}

// programOptions mounts a program's executable and the directory of the socket on which the
// program receives tasks.
func programOptions(cmd *exec.Cmd) (options []string) {
	for _, variable := range cmd.Env {
		name, value, _ := strings.Cut(variable, "=")
		if !strings.HasPrefix(name, "GDASK_PROGRAM_") {
			continue
		}

		options = append(options, "--env="+name) // docker reads the value from its environment
		if filepath.IsAbs(value) {
			options = append(options, "--volume="+filepath.Dir(value)+":"+filepath.Dir(value))
		}
	}
	return append(options, "--volume="+cmd.Path+":"+cmd.Path+":ro")
}

// hostVariable matches the environment variables that describe the host or control the
// Docker CLI. The image has its own, and the CLI gets the worker's.
var hostVariable = regexp.MustCompile(`^(PATH|HOME|TMPDIR|(LD|DYLD|DOCKER|XDG)_\w*)=`)

// commandOptions mounts a command's working directory, and passes on its stdin and
// environment. The container's init process forwards SIGTERM to the command.
func commandOptions(cmd *exec.Cmd) []string {
	options := []string{"--init", "--interactive", "--volume=" + cmd.Dir + ":" + cmd.Dir, "--workdir=" + cmd.Dir}

	cmd.Env = slices.DeleteFunc(cmd.Env, hostVariable.MatchString)
	for _, variable := range cmd.Env {
		name, _, _ := strings.Cut(variable, "=")
		options = append(options, "--env="+name)
	}

	for _, variable := range os.Environ() {
		if hostVariable.MatchString(variable) {
			cmd.Env = append(cmd.Env, variable)
		}
	}
	return options
}

func main() {
	build := func(c *container) (worker.Executor, error) { return c, nil }
	sdk.Serve(worker.New("container", build, worker.Version("0.1.0"), worker.Runtimes("go", "command")))
}
