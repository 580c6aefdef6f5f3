// Command gdask-plugin-worker-container is a worker class that runs the functions of Go
// programs in Docker containers. Like every class with a ProgramCommand, it does not accept
// Python tasks, which would otherwise run outside the container.
package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/worker"
)

// container holds the configuration of one worker. Each program runs in a separate container.
type container struct {
	Image   string   `json:"image" default:"debian:stable-slim" doc:"container image with the program's runtime dependencies"`
	Options []string `json:"options" doc:"additional options for docker run, such as --memory=8g"`
}

// Execute runs one task.
func (c *container) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	return t.Run(ctx)
}

// ProgramCommand wraps a program's command in docker run. It mounts the program's
// executable and the directory of the socket on which the program receives tasks.
func (c *container) ProgramCommand(cmd *exec.Cmd) error {
	docker, err := exec.LookPath("docker")
	if err != nil {
		return err
	}
	args := []string{"docker", "run", "--rm", "--network=host", fmt.Sprintf("--user=%d:%d", os.Getuid(), os.Getgid())}
	for _, variable := range cmd.Env {
		name, value, _ := strings.Cut(variable, "=")
		if !strings.HasPrefix(name, "GDASK_PROGRAM_") {
			continue
		}
		args = append(args, "--env="+name) // docker reads the value from its environment
		if filepath.IsAbs(value) {
			args = append(args, "--volume="+filepath.Dir(value)+":"+filepath.Dir(value))
		}
	}
	args = append(args, "--volume="+cmd.Path+":"+cmd.Path+":ro")
	args = append(append(args, c.Options...), c.Image)
	cmd.Path, cmd.Args = docker, append(args, cmd.Args...)
	return nil
}

func main() {
	sdk.Serve(worker.New("container", func(c *container) (worker.Executor, error) { return c, nil }, worker.Version("0.1.0")))
}
