// Package container is a worker class that runs commands and the functions of Go programs in
// Docker containers. It does not list Python among its runtimes, since those tasks would run
// outside the container.
//
//	worker-class: container
//	plugins:
//	  worker:
//	    container:
//	      config: {image: "debian:stable-slim", directories: [/data, /scratch]}
//
// Tasks get the user's environment variables, except those that describe the host, such as
// PATH. A command sees only the configured directories, and its working directory and the
// files of its streams must be in one of them. A function sees none; mount others in options.
// Commands can change any file in those directories, so keep gdask's configuration, plugins and
// audit log elsewhere. The default is the worker's directory, unless that contains the home directory.
//
// The class does not confine the following:
//
//   - The network. Containers share the host's, and can reach the scheduler and local services.
//   - Secrets in environment variables. A command's variables also reach the Docker CLI, apart
//     from those that are known to control it.
//   - CPU and memory, unless options limit them.
//   - The worker, which opens the files of a command's streams on the host. A running command
//     can replace one with a symbolic link between the check and that moment.
//   - The containers of commands whose worker is killed with SIGKILL. They keep running, and
//     their names start with gdask-.
package container

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/worker"
)

// Class is the worker class "container".
var Class = worker.New("container", build, worker.Version("0.1.0"), worker.Runtimes("go", "command"))

const (
	// nameVariable passes the name of a command's container from Execute to ProgramCommand.
	nameVariable = "GDASK_CONTAINER"

	removeTimeout = 30 * time.Second
)

// hostVariable matches the environment variables that describe the host or control the
// Docker CLI. The image has its own, and the CLI gets the worker's.
var hostVariable = regexp.MustCompile(`^(PATH|HOME|TMPDIR|BASH_ENV|GCONV_PATH|(LD|DYLD|DOCKER|CONTAINERS?|XDG)_\w*)=`)

// container holds the configuration and state of one worker. Each program and command runs in a separate container.
type container struct {
	Image       string   `json:"image" default:"debian:stable-slim" doc:"container image with the program's runtime dependencies"`
	Directories []string `json:"directories" default:"[\".\"]" doc:"directories that commands may use; by default the worker's working directory"`
	Options     []string `json:"options" doc:"additional options for docker run, such as --memory=8g"`

	info    worker.Info
	mounts  mounts
	hostEnv []string // the worker's values of the host variables
}

func build(c *container) (worker.Executor, error) { return c, nil }

// Setup finds the directories on this host.
func (c *container) Setup(ctx context.Context) (err error) {
	c.info = worker.InfoFrom(ctx)

	var environ []string
	for name, value := range c.info.Environment {
		environ = append(environ, name+"="+value)
	}
	environ = append(environ, os.Environ()...)
	c.hostEnv = slices.DeleteFunc(environ, func(variable string) bool { return !hostVariable.MatchString(variable) })

	directories := c.Directories
	if slices.Equal(directories, []string{"."}) && containsHome(".") { // it has the cluster's token
		directories = nil
	}

	c.mounts, err = newMounts(directories)
	return err
}

// Filter selects commands. Functions need only ProgramCommand.
func (*container) Filter() worker.TaskFilter { return worker.TaskFilter{Runtimes: []string{"command"}} }

// Execute runs a command that stays within the directories.
func (c *container) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	if err := c.mounts.checkStreams(t); err != nil {
		return worker.Result{}, err
	}

	name := "gdask-" + rand.Text()
	result, err := t.RunWith(ctx, map[string]string{nameVariable: name})
	if err != nil {
		c.remove(name)
	}
	return result, err
}

// remove kills a container that may have outlived the Docker CLI, which is all that the worker can signal.
func (c *container) remove(name string) {
	ctx, cancel := context.WithTimeout(context.Background(), removeTimeout)
	defer cancel()

	cmd := exec.CommandContext(ctx, "docker", "rm", "--force", name)
	cmd.Env = append(os.Environ(), c.hostEnv...)
	cmd.WaitDelay = time.Second

	out, err := cmd.CombinedOutput()
	if err != nil && !strings.Contains(string(out), "No such container") {
		c.info.Logger.Warn("failed to remove container", "name", name, "error", err, "output", string(out))
	}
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
		options, err := c.commandOptions(cmd)
		if err != nil {
			return err
		}
		args = append(args, options...)
	}

	cmd.Env = slices.DeleteFunc(cmd.Env, hostVariable.MatchString)
	for _, variable := range cmd.Env {
		name, _, _ := strings.Cut(variable, "=")
		args = append(args, "--env="+name) // docker reads the value from its environment, which other users cannot
	}
	cmd.Env = append(cmd.Env, c.hostEnv...)

	cmd.Path = docker
	cmd.Args = slices.Concat(args, c.Options, []string{c.Image}, cmd.Args)
	return nil
}

// programOptions mounts a program's executable and the directory of the socket on which the
// program receives tasks.
func programOptions(cmd *exec.Cmd) (options []string) {
	for _, variable := range cmd.Env {
		name, value, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "GDASK_PROGRAM_") && filepath.IsAbs(value) {
			options = append(options, "--volume="+filepath.Dir(value)+":"+filepath.Dir(value))
		}
	}
	return append(options, "--volume="+cmd.Path+":"+cmd.Path+":ro")
}

// commandOptions mounts the configured directories, never a path that the submitter chose. The
// container's init process forwards SIGTERM to the command.
func (c *container) commandOptions(cmd *exec.Cmd) ([]string, error) {
	dir, err := c.mounts.resolve("directory", cmd.Dir)
	if err != nil {
		return nil, err
	}

	for _, variable := range cmd.Env {
		if name, ok := strings.CutPrefix(variable, nameVariable+"="); ok {
			options := []string{"--name=" + name, "--init", "--interactive", "--workdir=" + dir}
			return append(options, c.mounts.options()...), nil
		}
	}
	return nil, errors.New("another class removed " + nameVariable + " from the command's environment; list it before container")
}
