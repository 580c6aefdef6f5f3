package main

import (
	"cmp"
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/cmd/gdask/service"
	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/acceptedwork"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/progress"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/helper/shellquote"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

// Exit codes that shells use when a program cannot be started.
const (
	exitNotExecutable = 126
	exitNotFound      = 127
)

// outputDelay is how long to keep copying output after the program exits, in case
// processes it left behind hold the pipes open.
const outputDelay = time.Second

// programEnd is the error returned when the program of `gdask run` exits with a non-zero code.
type programEnd struct{ code int }

func (e *programEnd) Error() string {
	return fmt.Sprint("program exited with code ", e.code)
}

func (a *app) runCommand() *cobra.Command {
	r := programRun{app: a}
	var pidFile string
	cmd := &cobra.Command{
		Use:   "run [flags] -- PROGRAM [ARGUMENTS]",
		Short: "Run a program on a temporary cluster",
		Long: "Start a cluster with the same flags and configuration as `gdask`, run a program that connects to\n" +
			"it, and shut the cluster down when the program exits. The command exits with the program's code.\n" +
			"If that is 0, it first waits for unfinished batches and fire-and-forget tasks, and fails if they cannot run.\n" +
			"The cluster keeps no journal, even if the configuration names a state directory.\n\n" +
			"The scheduler address is passed in GDASK_SCHEDULER_ADDRESS and, for Python, DASK_SCHEDULER_ADDRESS.\n" +
			"Certificates are passed in Dask's environment variables. Signals are forwarded to the program.\n" +
			"Workers on this machine use a Python program's interpreter and sys.path.\n" +
			"Processes that the program leaves behind lose access to the cluster but are not terminated.",
		Example: "  gdask run --n-workers 4 -- go run .\n  gdask run --progress -- ./analysis",
		Args:    arguments(1, math.MaxInt, "a program"),
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := exec.LookPath(args[0])
			if err != nil {
				return cannotRun(args[0], err)
			}

			if err := operate.CheckOutput("--report", r.report); err != nil { // fail now, not after hours of work
				return err
			}

			a.noteUnreadFile()
			s, err := a.loadCluster(cmd.Flags(), settings.WithoutJournal)
			if err != nil {
				return err
			}

			r.path = path
			r.args = args
			r.showsOutput = showsOutput(&s.Options)
			if _, err := buildinfo.ReadFile(path); err != nil { // a Go program, or the go command, has no Python
				r.python.Store(r.expectedPython(cmd.Context()))
				a.program = &r
			}

			return service.WithPidFile(pidFile, func() error {
				return a.withCluster(cmd.Context(), s, false, func(lc *cluster.LocalCluster) error {
					return r.run(cmd.Context(), lc)
				})
			})
		},
	}

	f := cmd.Flags()
	f.SetInterspersed(false) // arguments after the program belong to it
	addClusterFlags(f, &pidFile)
	f.BoolVar(&r.progress, "progress", false, "show task progress; on a terminal, the program's output appears above it")
	f.StringVar(&r.report, "report", "", "write a performance report to this HTML `file`")
	return cmd
}

// cannotRun explains the error from looking up a program, and has a shell's exit code.
func cannotRun(program string, err error) error {
	code := exitNotExecutable
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) {
		code = exitNotFound
	}

	if lookup, ok := errors.AsType[*exec.Error](err); ok {
		err = fmt.Errorf("cannot run %q: %w", program, lookup.Err)
	}

	if info, statErr := os.Stat(program); statErr == nil && !info.IsDir() {
		advice := "to run the file of that name, use `gdask run -- " + fileCommand(program) + "`"
		if fileCommand(program) == shellquote.Argument(program) {
			advice = "make it executable with chmod +x, or name its interpreter first"
		}
		err = fmt.Errorf("%w; %s", err, advice)
	}
	return &operate.Error{Code: code, Err: err}
}

// fileCommand returns a command line that runs an existing file.
func fileCommand(path string) string {
	if interpreter := map[string]string{".py": "python", ".go": "go run", ".sh": "bash"}[filepath.Ext(path)]; interpreter != "" {
		return interpreter + " " + shellquote.Argument(path)
	}
	if !strings.Contains(path, "/") {
		path = "./" + path
	}
	return shellquote.Argument(path)
}

// programRun runs one program on a cluster.
type programRun struct {
	app      *app
	path     string
	args     []string // including the program name
	progress bool
	report   string

	cluster *cluster.ProgramCluster             // nil for a Go program
	options cluster.LocalOptions                // of cluster
	python  atomic.Pointer[interpreter.Program] // as reported, or else as expected; nil if unknown

	// showsOutput is true if the cluster already writes task output to this terminal, so
	// the program does not have to.
	showsOutput bool
}

// showsOutput reports whether task output appears on this terminal. The output of remote
// workers goes to their job logs instead.
func showsOutput(o *cluster.LocalOptions) bool {
	isRemote := func(manager string) bool { return !slices.Contains([]string{"", "local", "subprocess"}, manager) }
	return !o.Plugins.HideOutput && !isRemote(o.Manager) &&
		!slices.ContainsFunc(o.Pools, func(p cluster.PoolOptions) bool { return isRemote(p.Manager) })
}

func (r *programRun) startCluster(ctx context.Context, o cluster.LocalOptions) (_ *cluster.LocalCluster, err error) {
	r.options = o
	if r.cluster, err = cluster.LocalForProgram(ctx, o, r.python.Load()); err != nil {
		return nil, err
	}
	return r.cluster.LocalCluster, nil
}

func (r *programRun) run(ctx context.Context, lc *cluster.LocalCluster) error {
	address := lc.SchedulerAddress()
	cmd := &exec.Cmd{
		Path:      r.path,
		Args:      r.args,
		Stdin:     os.Stdin,
		Stdout:    textutil.RawWriter(r.app.out),
		Stderr:    textutil.RawWriter(r.app.err),
		WaitDelay: outputDelay,
	}

	finish, err := r.observe(ctx, lc, cmd)
	if err != nil {
		return err
	}

	programCtx, abort := context.WithCancel(ctx)
	defer abort()
	invitation, stopServing := r.servePython(ctx, abort)

	env := clientVariables(address, lc.Security())
	env[runEnv] = invitation
	for _, p := range slices.Backward(lc.Pools()) {
		if cluster.HasCustomClass(p.WorkerClass) {
			env[cluster.RunClassEnv] = p.WorkerClass
		}
	}
	if r.showsOutput {
		env[wire.OutputShownEnv] = address
	}
	cmd.Env = process.WithOverrides(r.app.environ, env)

	signals := catchSignals()
	startErr := cmd.Start()
	var droppedErr error
	if startErr == nil {
		workCtx, drop := context.WithCancelCause(programCtx)
		defer drop(nil)

		// A signal also ends the wait below, even if the program handles it and exits with 0.
		stop := signals.forwardTo(programCtx, cmd.Process, func() { drop(acceptedwork.ErrInterrupted) })
		_ = cmd.Wait() // ProcessState has the details
		if !cmd.ProcessState.Success() {
			drop(acceptedwork.ErrFailed)
		}

		droppedErr = acceptedwork.Wait(workCtx, acceptedwork.AskerOf(lc), cmd.Stderr)
		stop()
	}
	signals.release()
	workersErr := stopServing()

	if err := finish(); err != nil {
		_, _ = textutil.SafeFprintf(r.app.err, "gdask: %v\n", err)
	}

	if startErr != nil {
		_, _ = textutil.SafeFprintf(r.app.err, "gdask: %v\n", startErr)
		return &programEnd{exitNotExecutable}
	}
	if workersErr != nil {
		return fmt.Errorf("cluster %s failed to start: %w", lc.Name(), workersErr)
	}

	code := exitCode(cmd.ProcessState)
	if droppedErr != nil {
		_, _ = textutil.SafeFprintf(r.app.err, "gdask: %v\n", droppedErr)
		if errors.Is(droppedErr, acceptedwork.ErrInterrupted) {
			code = cmp.Or(code, operate.ExitInterrupted)
		}
		code = cmp.Or(code, exitFailed)
	}
	if code != exitOK {
		return &programEnd{code}
	}
	return nil
}

// clientVariables returns the environment variables that programs use to connect. The
// DASK_ variables are for Python, which cannot discover a cluster's address or
// certificates automatically.
func clientVariables(address string, o security.Options) map[string]string {
	o = o.WithAbsolutePaths() // the program may change directories
	env := map[string]string{"GDASK_SCHEDULER_ADDRESS": address, "DASK_SCHEDULER_ADDRESS": address}
	if value, ok := os.LookupEnv(sharedmemory.Env); ok { // may come from the configuration
		env[sharedmemory.Env] = value
	}

	tlsFiles := map[string]string{
		"CA_FILE":      o.CAFile,
		"CLIENT__CERT": o.Client.Cert,
		"CLIENT__KEY":  o.Client.Key,
	}
	for name, value := range tlsFiles {
		if value != "" {
			env["DASK_DISTRIBUTED__COMM__TLS__"+name] = value
		}
	}

	return env
}

// observe starts the progress display and the recording for the report. Calling end
// finishes both.
func (r *programRun) observe(ctx context.Context, lc *cluster.LocalCluster, cmd *exec.Cmd) (end func() error, err error) {
	if !r.progress && r.report == "" {
		return func() error { return nil }, nil
	}

	since := time.Now()
	ctx = context.WithoutCancel(ctx) // signals are meant for the program
	startCtx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	c, err := gdask.NewClient(startCtx, lc, gdask.ClientOptions{
		Name:       "run",
		NotDefault: true,
		Stdout:     io.Discard,
		Stderr:     io.Discard,
	})
	if err != nil {
		return nil, err
	}

	if r.cluster != nil {
		r.cluster.Observer = c.ID()
	}

	if r.report != "" {
		if _, err := c.Admin().StartTaskStream(startCtx); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}

	stopProgress := func() {}
	if r.progress {
		stopProgress = r.showProgress(ctx, c.Admin(), cmd)
	}

	return func() error {
		stopProgress()
		return errors.Join(r.writeReport(ctx, c.Admin(), since), c.Close())
	}, nil
}

// showProgress displays task progress until stop is called. Program output to the same
// terminal is routed through the display so that it is not overwritten.
func (r *programRun) showProgress(ctx context.Context, a gdask.Admin, cmd *exec.Cmd) (stop func()) {
	d := progress.New(r.app.err, time.Now())
	if d.IsTerminal() {
		cmd.Stderr = d
		if progress.New(r.app.out, time.Now()).IsTerminal() {
			cmd.Stdout = d
		}
	}

	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { _ = operate.ShowTasks(ctx, a, d, true) }) // fails if the program shuts down the cluster

	return func() {
		cancel()
		wg.Wait()
		d.Finish(time.Now())
	}
}

func (r *programRun) writeReport(ctx context.Context, a gdask.Admin, since time.Time) error {
	if r.report == "" {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()

	page, err := a.PerformancePage(ctx, since, strings.Join(r.args, " "))
	if err == nil {
		err = os.WriteFile(r.report, []byte(page), 0o644)
	}
	if err != nil {
		return fmt.Errorf("failed to write performance report: %w", err)
	}
	return nil
}
