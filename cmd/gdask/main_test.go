package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/clusterconfig"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/helper/testing/testdirs"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/worker"
)

// commandEnv makes the test binary act as the gdask command.
const commandEnv = "CMD_TEST_MAIN"

// selfEnv holds the test binary's program ID and path. Each test has an empty cache directory, so its processes would hash the file again.
const selfEnv = "CMD_TEST_SELF"

// pluginEnv makes the test binary act as the demo plugin. Its value is the plugin's version.
const pluginEnv = "CMD_TEST_PLUGIN"

// greeterEnv makes the test binary act as a plugin that defines the runtime "greet".
const greeterEnv = "CMD_TEST_GREETER"

type greeting struct {
	Name string `json:"name" doc:"who to greet"`
}

func greet(_ context.Context, _ worker.Task, g greeting) ([]string, error) {
	return []string{"hello", g.Name}, nil
}

// clientEnv makes the test binary act as a client that runs a function. Its value is the
// scheduler address.
const clientEnv = "CMD_TEST_CLIENT"

// userEnv makes the test binary act as a user program that finds its cluster through the
// environment and runs a task. Its value is the exit code.
const userEnv = "CMD_TEST_USER"

// markEnv makes the test binary act as the worker class "mark", whose setup creates the named file.
const markEnv = "CMD_TEST_MARK"

type mark struct {
	Hangs bool `json:"hangs"`
}

func (m *mark) Setup(ctx context.Context) error {
	if m.Hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	return errors.Join(os.Setenv("MARKED", "yes"), os.WriteFile(os.Getenv(markEnv), nil, 0o600))
}

func (*mark) Execute(ctx context.Context, t worker.Task) (worker.Result, error) { return t.Run(ctx) }

// constructorEnv makes the test binary start and close a cluster with the named function of
// package cluster. Its arguments are the worker class and any admission plugins.
const constructorEnv = "CMD_TEST_CONSTRUCTOR"

func startOwnCluster(ctx context.Context) (err error) {
	o := cluster.LocalOptions{Workers: 1, WorkerClass: os.Args[1]}
	o.Scheduler.DashboardAddress = "none"
	if len(os.Args) > 2 {
		o.Admission = os.Args[2:]
	}

	var c io.Closer
	if os.Getenv(constructorEnv) == "Local" {
		c, err = cluster.Local(ctx, o)
	} else {
		c, err = cluster.Subprocess(ctx, o)
	}
	if err != nil {
		return err
	}
	return c.Close()
}

// configFileEnv makes the test binary start the cluster in the named file, and run its arguments as
// a command, with the scheduler's address added.
const configFileEnv = "CMD_TEST_CONFIG_FILE"

func runOnFile(ctx context.Context, file string) error {
	client, err := gdask.NewClient(ctx, clusterconfig.File(file))
	if err != nil {
		return err
	}

	cmd := exec.CommandContext(ctx, os.Args[1], append(os.Args[2:], client.SchedulerAddress())...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	return errors.Join(cmd.Run(), client.Close())
}

// gateEnv makes the test binary act as the admission plugin "gate", which creates the named file when it is asked.
const gateEnv = "CMD_TEST_GATE"

type gate struct {
	Batches string `json:"batches" doc:"reject or fail"`
}

func serveGate() { sdk.Serve(admission.New("gate", func(g *gate) (*gate, error) { return g, nil })) }

func (g *gate) Admit(_ context.Context, r *admission.Request) error {
	switch {
	case r.Kind == admission.Batch && g.Batches == "reject":
		return admission.Reject("no %s here", r.Command[0])
	case r.Kind == admission.Batch && g.Batches == "fail":
		return errors.New("the ledger is down")
	}
	return os.WriteFile(os.Getenv(gateEnv), nil, 0o600)
}

type pluginConfig struct {
	Model  string        `json:"model"`
	Buffer sdk.Bytes     `json:"buffer" default:"64KiB" doc:"memory for values that wait"`
	Wait   time.Duration `json:"idle_wait"`
	CPUs   []int         `json:"cpus"`
	Files  int64         `json:"files"`
	Names  map[string]string
}

// newExecutor performs the validation that field types cannot express.
func (c *pluginConfig) newExecutor() (worker.Executor, error) {
	if c.Model != "" && c.Model != "small" {
		return nil, sdk.FieldErrorf("model", "there is no model %q", c.Model)
	}
	return nil, nil
}

// testTimeout is the timeout for every wait in these tests.
var testTimeout = testprofile.WaitTimeout()

// TestMain is also the entry point for worker processes, which re-execute the test binary.
func TestMain(m *testing.M) {
	id, path, _ := strings.Cut(os.Getenv(selfEnv), " ")
	if self, err := os.Executable(); err == nil && self == path {
		program.SetSelf(id)
	}

	if os.Getenv(commandEnv) != "" {
		main()
		return
	}

	if version := os.Getenv(pluginEnv); version != "" {
		sdk.Serve(worker.New("demo", (*pluginConfig).newExecutor, worker.Version(version)))
	}
	if os.Getenv(greeterEnv) != "" {
		sdk.Serve(worker.New("greeter", (*pluginConfig).newExecutor, worker.Runtime("greet", greet)))
	}

	if os.Getenv(markEnv) != "" {
		sdk.Serve(worker.New("mark", func(m *mark) (worker.Executor, error) { return m, nil }))
	}
	if os.Getenv(gateEnv) != "" {
		serveGate()
	}
	if os.Getenv(labelEnv) != "" {
		serveLabel()
	}
	if os.Getenv(constructorEnv) != "" {
		cluster.Main(startOwnCluster)
		return
	}

	removeDirs := testdirs.Use()
	registerFunctions()

	if address := os.Getenv(clientEnv); address != "" {
		cluster.Main(func(ctx context.Context) error { return printProgram(ctx, address) })
		return
	}
	if code := os.Getenv(userEnv); code != "" {
		cluster.Main(func(ctx context.Context) error { return computeAndExit(ctx, code) })
		return
	}

	if file := os.Getenv(configFileEnv); file != "" {
		cluster.Main(func(ctx context.Context) error { return runOnFile(ctx, file) })
		return
	}

	cluster.Main(func(context.Context) error {
		testprofile.Use()

		waiting := goleak.IgnoreCurrent() // Main waits for signals
		code := m.Run()
		if code == 0 {
			// The process's shared memory may start a garbage collection at any time, even after its last user has closed.
			collecting := goleak.IgnoreAnyFunction("github.com/gdask/gdask/sdk/helper/sharedmemory.(*pool).collect")
			if err := goleak.Find(waiting, collecting); err != nil {
				fmt.Fprintln(os.Stderr, err)
				code = 1
			}
		}

		removeDirs()
		os.Exit(code)
		return nil
	})
}

// environ returns an isolated environment with an empty home directory and the test profile.
func environ(t *testing.T, more ...string) []string {
	t.Helper()
	home := testdirs.Resolved(t)
	id, idErr := program.Self()
	self, err := os.Executable()
	if err := errors.Join(idErr, err); err != nil {
		t.Fatal(err)
	}

	isolated := []string{
		"HOME=" + home, "PATH=" + os.Getenv("PATH"), "DASK_ROOT_CONFIG=" + home + "/none",
		"GOGC=" + os.Getenv("GOGC"), selfEnv + "=" + id + " " + self,
	}
	return slices.Concat(isolated, testprofile.Environ(), more)
}

// result holds a command's exit code and output.
type result struct {
	code     int
	out, err string
}

// command runs a command line to completion.
func command(t *testing.T, env []string, args ...string) result {
	t.Helper()
	r := begin(t, env, args...)
	r.waitForExit(t)
	return result{r.code, r.out.String(), r.err.String()}
}

// unfolded returns the output with each error's hints back on its first line, for tests of its content.
func unfolded(output string) string {
	return strings.NewReplacer("?\n  ", "? ", "\n  ", "; ").Replace(output)
}

// want checks the exit code and that the output contains all parts.
func (r result) want(t *testing.T, code int, parts ...string) {
	t.Helper()

	if r.code != code {
		t.Errorf("exit code %d, want %d", r.code, code)
	}

	for _, part := range parts {
		if !strings.Contains(r.out+r.err+unfolded(r.err), part) {
			t.Errorf("nothing said %q", part)
		}
	}
	if t.Failed() {
		t.Fatalf("standard output:\n%s\nstandard error:\n%s", r.out, r.err)
	}
}

// buildTimeout is the timeout for builds, allowing for a busy machine with an empty cache.
var buildTimeout = testprofile.Scale(10 * time.Minute)

// offlineBuild returns the environment variables for building a module without downloads.
// It keeps the caller's build flags, so that the packages compiled for the tests are reused.
func offlineBuild() []string {
	return []string{"GOFLAGS=" + os.Getenv("GOFLAGS") + " -mod=readonly", "CGO_ENABLED=" + os.Getenv("CGO_ENABLED"), "GOPROXY=off", "GOWORK=off"}
}

// programWithin returns a command that is killed after limit. It does not wait for
// processes that the command leaves behind, even if they hold its output open.
func programWithin(t *testing.T, limit time.Duration, name string, args ...string) *exec.Cmd {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)

	cmd := exec.CommandContext(ctx, name, args...)
	cmd.WaitDelay = time.Second
	return cmd
}

// transcript collects a running command's output and lets readers wait for a string.
type transcript struct {
	mu      sync.Mutex
	data    bytes.Buffer
	changed wait.Notifier
}

func (w *transcript) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.data.Write(p)
	w.changed.Notify()
	return len(p), nil
}

func (w *transcript) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.data.String()
}

// await returns the rest of the first line containing text. It fails the test if the
// command exits first or the wait times out.
func (w *transcript) await(t *testing.T, text string, done <-chan struct{}) string {
	t.Helper()

	limit := time.After(testTimeout)
	for over := false; ; {
		w.mu.Lock()
		all := w.data.String()
		changed := w.changed.Next()
		w.mu.Unlock()

		if _, rest, ok := strings.Cut(all, text); ok && strings.Contains(rest, "\n") {
			line, _, _ := strings.Cut(rest, "\n")
			return strings.TrimSpace(line)
		}
		if over {
			t.Fatalf("the command ended without %q:\n%s", text, all)
		}

		select {
		case <-changed:
		case <-done:
			over = true
		case <-limit:
			t.Fatalf("%q did not come:\n%s", text, all)
		}
	}
}

// running is a command that runs until it is cancelled.
type running struct {
	out, err *transcript
	cancel   context.CancelFunc
	done     chan struct{}
	code     int
}

// begin starts a command in this process.
func begin(t *testing.T, env []string, args ...string) *running {
	t.Helper()

	ctx, cancel := context.WithCancel(context.Background())
	r := &running{out: new(transcript), err: new(transcript), cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(r.done)
		r.code = run(ctx, args, env, io.Writer(r.out), io.Writer(r.err))
	}()
	t.Cleanup(func() {
		cancel()
		r.waitForExit(t)
	})
	return r
}

// waitForExit waits for the command to exit. On timeout, it fails the test with a goroutine dump.
func (r *running) waitForExit(t *testing.T) {
	t.Helper()

	select {
	case <-r.done:
	case <-time.After(testTimeout):
		stacks := make([]byte, 1<<20)
		stacks = stacks[:runtime.Stack(stacks, true)]
		t.Fatalf("the command did not end:\n%s\n%s\n%s", r.out, r.err, stacks)
	}
}

// waitForOutput waits for text on stdout and returns the rest of its line.
func (r *running) waitForOutput(t *testing.T, text string) string {
	t.Helper()
	return r.out.await(t, text, r.done)
}

// dashboardLink waits for the dashboard, and returns a link that opens it. The printed one lacks any key.
func (r *running) dashboardLink(t *testing.T) string {
	t.Helper()
	link := r.waitForOutput(t, "Dashboard at:")
	if peeruid.IdentifiesTCP() {
		return link
	}

	if strings.Contains(link, "/key-") {
		t.Errorf("the link %s was printed to a pipe", link)
	}
	status := command(t, environ(t), "status", r.waitForOutput(t, "Scheduler at:"))
	return regexp.MustCompile(`https?://\S+/status`).FindString(status.out)
}

// expectExit waits for the command and checks that it exited cleanly.
func (r *running) expectExit(t *testing.T) {
	t.Helper()
	r.waitForExit(t)
	if r.code != exitOK || strings.Contains(r.err.String(), "Error") || strings.Contains(r.err.String(), "[ERROR]") {
		t.Fatalf("exit code %d; standard error:\n%s", r.code, r.err)
	}
}

func (r *running) close(t *testing.T) {
	t.Helper()
	r.cancel()
	r.expectExit(t)
}
