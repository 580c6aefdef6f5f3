package slurm

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/processlimits"
	"github.com/gdask/gdask/sdk/helper/userdirs"
)

// ownDirectory returns a working directory that does not disappear with one of the user's projects.
func ownDirectory() string {
	dir, err := userdirs.Cache("slurm")
	if err != nil || os.MkdirAll(dir, 0o700) != nil {
		return string(filepath.Separator)
	}
	return dir
}

// jobDirectory returns the directory in which sbatch runs and jobs start. That is the user's for as long as it exists,
// because sbatch resolves relative paths in its options from there, and reports it as SLURM_SUBMIT_DIR.
func (r *Request) jobDirectory() string {
	dir := r.Directory
	if dir == "" {
		dir, _ = os.Getwd() // fails if it has been removed
	}

	info, err := os.Stat(dir)
	if err != nil || !info.IsDir() {
		return ownDirectory()
	}
	return dir
}

// run runs a Slurm command that queries or cancels jobs, and returns its output.
func run(ctx context.Context, env []string, name string, args ...string) (string, error) {
	return runIn(ctx, ownDirectory(), env, "", name, args...)
}

func runIn(ctx context.Context, dir string, env []string, input, name string, args ...string) (string, error) {
	cmd := newCommand(dir, env, name, args...)
	cmd.Stdin = strings.NewReader(input)

	out, err := output(ctx, name, cmd)
	if failure, ok := errors.AsType[commandError](err); ok {
		return "", fmt.Errorf("%w%s", err, hintFor(string(failure)))
	}
	return out, err
}

func newCommand(dir string, env []string, name string, args ...string) *exec.Cmd {
	cmd := exec.Command(findCommand(env, name), args...) //nolint:noctx // process.Output kills more thoroughly than CommandContext
	cmd.Dir = dir
	cmd.Env = env
	return cmd
}

// commandError is what a Slurm command has said about its failure.
type commandError string

func (e commandError) Error() string { return string(e) }

func output(ctx context.Context, name string, cmd *exec.Cmd) (string, error) {
	out, err := process.Output(ctx, cmd)
	if errors.Is(err, exec.ErrNotFound) {
		return "", commandError(name + " not found; start the cluster on a host with the Slurm commands, such as a login node, or " +
			"add their directory to PATH")
	}
	if _, ok := errors.AsType[*exec.ExitError](err); ok {
		return "", commandError(name + ": " + plainError(name, err))
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", name, err)
	}
	return string(out), nil
}

// findCommand looks for a command in the PATH of env. If it is not there, it returns name.
func findCommand(env []string, name string) string {
	for _, dir := range filepath.SplitList(lookup(env, "PATH")) {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil && filepath.IsAbs(dir) {
			return path
		}
	}
	return name
}

// plainError returns an error's message without the prefix that Slurm adds to each line.
func plainError(name string, err error) string {
	var lines []string
	for line := range strings.Lines(err.Error()) {
		text := strings.TrimPrefix(line, "exit status 1: ")
		for _, level := range []string{": error: ", ": fatal: "} {
			if _, after, found := strings.Cut(text, name+level); found {
				text = after
			}
		}
		lines = append(lines, strings.TrimSpace(text))
	}
	return strings.Join(lines, "; ")
}

// hintFor returns a hint for errors where Slurm gives none.
func hintFor(text string) string {
	hints := []struct{ match, hint string }{
		{"Invalid partition", "run sinfo to list partitions, and set partition in the slurm manager's configuration"},
		{"Invalid account", "set account in the slurm manager's configuration"},
		{"Invalid qos", "set qos in the slurm manager's configuration"},
		{"MaxSubmit", "the limit on submitted jobs is reached; wait for other jobs to finish, or cancel some"},
		{"ime limit", "set the pool's time-limit to a value that the partition allows"}, // missing or too long
		{"Invalid feature", "run \"sinfo --Format=nodelist,features\" to list features, " +
			"and set constraint in the slurm manager's configuration"},
		{"node configuration is not available", "no node has enough CPUs or memory; reduce the workers' threads or memory " +
			"limit, or choose another partition"},
		{"Socket timed out", "the Slurm controller is not responding; running workers are not affected"},
		{"Unable to contact slurm controller", "the Slurm controller is down or unreachable from this machine; " +
			"running workers are not affected"},
	}
	for _, hint := range hints {
		if strings.Contains(text, hint.match) {
			return "; " + hint.hint
		}
	}

	return ""
}

// queryEnvironment returns the environment for commands that query or cancel jobs. It
// drops variables that set the user's own filters and formats. clusters selects the Slurm
// clusters, with "" meaning the default. It is passed as SLURM_CLUSTERS, the only
// selection method that every command supports.
func (c *config) queryEnvironment(clusters string) []string {
	env := slices.DeleteFunc(c.environ(), func(kv string) bool {
		return strings.HasPrefix(kv, "SQUEUE_") || strings.HasPrefix(kv, "SINFO_") ||
			strings.HasPrefix(kv, "SCANCEL_") || strings.HasPrefix(kv, "SLURM_CLUSTERS=")
	})
	if clusters != "" {
		env = append(env, "SLURM_CLUSTERS="+clusters)
	}
	return append(env, "SLURM_TIME_FORMAT=%s") // Unix time
}

// jobEnvironment returns the environment for sbatch, which the job inherits. As usual
// with Slurm, this is the user's environment, minus variables that are meaningful only on
// this machine.
func jobEnvironment(parent []string, extra map[string]string) []string {
	kept := slices.DeleteFunc(slices.Clone(parent), func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return isLocalVariable(name)
	})
	environ := process.FullEnvironment(kept, maps.Clone(extra))

	origin := command.Origin{
		Kind:      command.FromJob,
		Inherited: command.NewFingerprint(environ),
		Limits:    processlimits.Current(),
	}
	return process.WithOverrides(environ, origin.AddTo(nil))
}

func isLocalVariable(name string) bool {
	switch name {
	case "SLURM_CONF", "SLURM_CONF_SERVER", "SLURM_CLUSTERS", "SLURM_JWT": // needed by sbatch to reach the controller
		return false
	// These are intended for the user's other jobs.
	case "SBATCH_ARRAY_INX", "SBATCH_ERROR", "SBATCH_GET_USER_ENV", "SBATCH_INPUT", "SBATCH_SIGNAL", "SBATCH_WAIT":
		return true
	}

	// If this program itself runs in a job, that job's variables would affect the new ones.
	return process.IsLocalVariable(name)
}
