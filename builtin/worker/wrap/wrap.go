// Package wrap provides the built-in "wrap" worker class, which starts Go programs, Python and
// commands behind a configured command line, such as a sandbox's.
package wrap

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/worker"
)

// New returns the wrap class. It has no Go functions, because they would run outside the prefix.
func New() *worker.Class {
	return worker.New(worker.Wrap, build, worker.Version(sdk.Version), worker.NoExecute(), worker.Runtimes("go", "python", "command"))
}

// wrapper holds the configuration and state of one worker.
type wrapper struct {
	worker.Passthrough

	Prefix    []string `json:"prefix" doc:"command line to put before each program; {threads} and {memory} are a command's reservations"`
	SkipCheck bool     `json:"skip_check" doc:"do not run the commands true and echo behind the prefix when a worker starts"`

	// Setup sets these.
	path    string // of the prefix's executable
	threads int64  // the worker's
	warning string // set if the prefix changes arguments
}

func build(w *wrapper) (worker.Executor, error) {
	if len(w.Prefix) == 0 || w.Prefix[0] == "" {
		return nil, sdk.FieldErrorf("prefix", "must start with an executable, as in [nice, --]")
	}
	return w, nil
}

// Setup finds the executable and tries the prefix. Validation cannot, because it may run on another machine.
func (w *wrapper) Setup(ctx context.Context) error {
	path, err := exec.LookPath(w.Prefix[0])
	if err != nil {
		return fmt.Errorf("cannot run the prefix: %w; install it on the worker's machine, or change plugins.worker.wrap.config.prefix", err)
	}

	w.threads = int64(worker.InfoFrom(ctx).Threads)
	w.path, err = filepath.Abs(path)
	if err != nil || w.SkipCheck {
		return err
	}
	return w.check(ctx)
}

// probe has what a shell or systemd would expand, split or unquote.
const probe = `${HOME} $$  'a' "b" *`

// check keeps a worker from starting that would fail every task, and warns if it would run other commands than were submitted.
func (w *wrapper) check(ctx context.Context) error {
	if _, err := w.output(ctx, "true"); err != nil {
		return fmt.Errorf("the prefix failed to run the command true: %w; correct it, or set plugins.worker.wrap.config.skip-check", err)
	}

	// An image may lack echo, and a prefix may print something of its own.
	if got, err := w.output(ctx, "echo", probe); err == nil && got != "" && !strings.Contains(got, probe) {
		w.warning = "the prefix of worker class wrap changes arguments, so commands can go wrong and items can run as code; " +
			"correct plugins.worker.wrap.config.prefix (systemd-run needs --expand-environment=no)"
		worker.InfoFrom(ctx).Logger.Warn(w.warning, "sent", probe, "received", got)
	}
	return nil
}

func (w *wrapper) output(ctx context.Context, program string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, w.path, args...)
	cmd.Path = program // the prefix looks it up, perhaps in a container
	if err := w.ProgramCommand(cmd); err != nil {
		return "", err
	}

	output, err := process.Output(ctx, cmd)
	return strings.TrimSpace(string(output)), err
}

// ProgramCommand implements worker.ProgramCommand.
func (w *wrapper) ProgramCommand(cmd *exec.Cmd) error {
	if strings.HasPrefix(cmd.Path, "-") {
		return fmt.Errorf("%s would read the program %q as an option; start its name with ./", w.Prefix[0], cmd.Path)
	}

	if w.warning != "" && cmd.Stderr != nil { // few users read the log of a background cluster
		_, _ = fmt.Fprintln(cmd.Stderr, w.warning)
	}

	args := slices.Clone(w.Prefix[1:])
	if err := fill(args, "{threads}", cmd, "GDASK_THREADS", w.threads); err != nil {
		return err
	}
	if err := fill(args, "{memory}", cmd, "GDASK_RESERVED_MEMORY", math.MaxInt64); err != nil {
		return err
	}

	cmd.Args = slices.Concat([]string{w.path}, args, []string{cmd.Path}, cmd.Args[1:])
	cmd.Path = w.path
	return nil
}

// fill replaces a placeholder in args with the reservation in one of cmd's environment variables, or else with fallback.
func fill(args []string, placeholder string, cmd *exec.Cmd, variable string, fallback int64) error {
	for i, arg := range args {
		if !strings.Contains(arg, placeholder) {
			continue
		}

		amount, err := reservation(cmd, variable)
		if err != nil {
			return fmt.Errorf("no value for %s in the prefix: %w", placeholder, err)
		}
		args[i] = strings.ReplaceAll(arg, placeholder, strconv.FormatInt(cmp.Or(amount, fallback), 10))
	}
	return nil
}

// reservation returns the amount in an environment variable that the engine sets for commands, or 0 if there is none.
func reservation(cmd *exec.Cmd, variable string) (int64, error) {
	if cmd.Dir == "" { // a Go program or Python, which runs many tasks
		return 0, nil
	}

	for _, entry := range slices.Backward(cmd.Env) {
		if value, ok := strings.CutPrefix(entry, variable+"="); ok {
			return strconv.ParseInt(value, 10, 64)
		}
	}
	return 0, fmt.Errorf("%s is not set; rebuild the class that provides the worker's engine", variable)
}
