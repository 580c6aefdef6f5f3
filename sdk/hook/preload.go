package hook

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/task"
)

// Preload lists functions and executables to run when a worker, nanny or scheduler
// starts, and again when it stops.
//
// A function must be registered. It may take a context for [HostFrom], the phase ("setup"
// or "teardown"), and the arguments as a []string, or fewer parameters. An executable
// receives the phase and the arguments on its command line, and the role and addresses in
// GDASK_PRELOAD_* environment variables.
//
// A preload that fails or times out is logged, but does not prevent startup.
type Preload struct {
	Names []string `json:"names,omitempty"`
	Args  []string `json:"args,omitempty"`

	// Limit is the timeout for each preload during setup. Zero means 30 seconds.
	Limit time.Duration `json:"limit,omitempty"`
}

const (
	defaultPreloadLimit = 30 * time.Second
	teardownLimit       = 5 * time.Second // total for all preloads
)

// Setup runs all preloads in order.
func (p Preload) Setup(ctx context.Context, role string, h Host, reg *task.Registry) {
	for _, name := range p.Names {
		run := preloadRun{name: name, phase: "setup", role: role, server: h, reg: reg}
		p.runOne(ctx, run, p.SetupLimit())
	}
}

// SetupLimit returns Limit, or the default if Limit is zero.
func (p Preload) SetupLimit() time.Duration {
	if p.Limit <= 0 {
		return defaultPreloadLimit
	}
	return p.Limit
}

// Teardown runs all preloads in reverse order.
func (p Preload) Teardown(role string, h Host, reg *task.Registry) {
	ctx, cancel := context.WithTimeout(context.Background(), teardownLimit)
	defer cancel()

	for _, name := range slices.Backward(p.Names) {
		run := preloadRun{name: name, phase: "teardown", role: role, server: h, reg: reg}
		p.runOne(ctx, run, teardownLimit)
	}
}

// preloadRun is a single invocation of a preload function or executable.
type preloadRun struct {
	name   string
	phase  string
	role   string
	server Host
	reg    *task.Registry
}

// pythonToken is the module that the gdask Python package adds to the preloads in Dask's
// configuration. Go processes skip it, because they can present the cluster's token
// without it.
const pythonToken = "gdask_token"

func (p Preload) runOne(ctx context.Context, r preloadRun, limit time.Duration) {
	if r.name == pythonToken {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	run := r.program
	if r.reg != nil && r.reg.Lookup(r.name) != nil {
		run = r.function
	}

	err := Guard(WithHost(ctx, r.server), "preload "+r.name+": "+r.phase, func(ctx context.Context) error {
		return run(ctx, p.Args)
	})
	if err != nil {
		r.server.Logger().Error("preload failed", "preload", r.name, "phase", r.phase, "error", err)
	}
}

// function calls a registered preload function with as many arguments as it accepts.
func (r preloadRun) function(ctx context.Context, argv []string) error {
	f := r.reg.Lookup(r.name)
	args := []any{r.phase, argv}
	matches := f.NumIn() <= len(args) && !f.Variadic()
	for i := 0; matches && i < f.NumIn(); i++ {
		matches = f.In(i) == reflect.TypeOf(args[i])
	}

	if !matches {
		return fmt.Errorf("invalid preload signature %s: "+
			"must be func([context.Context][, phase string][, args []string]) [error]", f.Signature())
	}

	_, err := f.Invoke(ctx, args[:f.NumIn()])
	return err
}

// Check returns an error if any preload is neither a registered function nor an executable.
func (p Preload) Check(reg *task.Registry) error {
	for _, name := range p.Names {
		if name == pythonToken || (reg != nil && reg.Lookup(name) != nil) {
			continue
		}
		if _, err := findProgram(name); err != nil {
			return err
		}
	}
	return nil
}

func findProgram(name string) (path string, err error) {
	if path, err = exec.LookPath(name); err != nil {
		err = fmt.Errorf("%q is neither a registered function nor an executable (Python modules are supported only on "+
			"Python workers and the scheduler): %w", name, errors.Unwrap(err))
	}
	return path, err
}

// program runs a preload executable and logs its output.
func (r preloadRun) program(ctx context.Context, argv []string) error {
	path, err := findProgram(r.name)
	if err != nil {
		return err
	}

	cmd := exec.CommandContext(ctx, path, append([]string{r.phase}, argv...)...)
	cmd.WaitDelay = time.Second
	cmd.Env = append(process.FullEnvironment(os.Environ(), nil),
		"GDASK_PRELOAD_PHASE="+r.phase, "GDASK_PRELOAD_ROLE="+r.role, "GDASK_PRELOAD_ADDRESS="+r.server.Address())

	if s, ok := r.server.(interface{ Scheduler() string }); ok {
		cmd.Env = append(cmd.Env, "GDASK_PRELOAD_SCHEDULER="+s.Scheduler())
	}

	var out tail
	cmd.Stdout = &out
	cmd.Stderr = &out
	err = cmd.Run()

	for line := range strings.Lines(out.text()) {
		r.server.Logger().Info("preload output", "preload", r.name, "line", strings.TrimRight(line, "\r\n"))
	}
	return err
}

// tail is a writer that keeps the last maxOutput bytes written to it.
type tail struct {
	last []byte
	cut  bool
}

// maxOutput is the number of bytes of a program's output that are kept.
const maxOutput = 16 << 10

// Write implements io.Writer. It never returns an error.
func (t *tail) Write(p []byte) (int, error) {
	t.last = append(t.last, p...)
	if n := len(t.last) - maxOutput; n > 0 {
		t.last = append(t.last[:0], t.last[n:]...)
		t.cut = true
	}
	return len(p), nil
}

// text returns the retained output, dropping the first line if it was truncated.
func (t *tail) text() string {
	i := bytes.IndexByte(t.last, '\n')
	if t.cut && i >= 0 {
		return string(t.last[i+1:])
	}
	return string(t.last)
}
