package main

import (
	"context"
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/security"
)

// double is a test task.
var double = gdask.Func[int]("cmdtest.double", func(n int) int { return 2 * n })

// connect returns a client of the scheduler at address.
func connect(t *testing.T, ctx context.Context, address string) *gdask.Client {
	t.Helper()
	c, err := gdask.NewClient(ctx, address)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// compute runs a task on the cluster at address.
func compute(t *testing.T, address string, workers int) {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	c := connect(t, ctx, address)
	if err := c.WaitForWorkers(ctx, workers); err != nil {
		t.Error(err)
	}
	if got, err := double.Submit(c, 21).Result(ctx); err != nil || got != 42 {
		t.Errorf("result %d, %v", got, err)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

func TestCluster_RunsUntilInterrupt(t *testing.T) {
	for name, flags := range map[string][]string{
		"threads":   {"--no-processes"},
		"processes": {"--processes"},
	} {
		t.Run(name, func(t *testing.T) {
			args := append(slices.Clone(flags), "--n-workers=2", "--threads-per-worker=1",
				"--dashboard-address=127.0.0.1:0", "--name=mine", "--memory-limit=0", "--log-level=error")
			r := begin(t, environ(t), args...)
			address := r.waitForOutput(t, "Scheduler at:")
			if link := r.waitForOutput(t, "Dashboard at:"); !strings.HasPrefix(link, "http://127.0.0.1:") {
				t.Errorf("the dashboard is at %q, which is not loopback", link)
			}

			r.waitForOutput(t, "Interrupt (Ctrl-C)")
			if !strings.HasPrefix(address, "tcp://127.0.0.1:") || !strings.Contains(r.out.String(), "mine") ||
				strings.Count(r.out.String(), "  Worker ") != 2 {
				t.Errorf("it says\n%s", r.out)
			}

			compute(t, address, 2)
			r.close(t)
			if got := r.err.String(); got != "gdask: shutting down; interrupt again to kill\n" {
				t.Errorf("standard error has %q", got)
			}
		})
	}
}

func TestCluster_StartError(t *testing.T) {
	for says, flags := range map[string][]string{
		`did you mean "threadpool"?`:    {"--worker-class=treadpool"},
		`--no-processes conflicts with`: {"--worker-class=mycustom", "--no-processes"},
		`did you mean "tcp`:             {"--protocol=tpc"},
		`lots`:                          {"--memory-limit=lots"},
		`did you mean "1.5GiB"?`:        {"--memory-limit=1.5"},
	} {
		command(t, environ(t), append(flags, "--dashboard-address=none", "--n-workers=1")...).want(t, exitFailed, says)
	}
}

func TestWorker_JoinsSeparateScheduler(t *testing.T) {
	s := begin(t, environ(t), "scheduler", "--port=0", "--dashboard-address=none")
	address := s.waitForOutput(t, "Scheduler at:")
	w := begin(t, environ(t), "worker", address, "--nworkers=2", "--nthreads=1", "--name=two", "--memory-limit=0")
	if at := w.waitForOutput(t, "Worker at:"); !strings.HasPrefix(at, "tcp://127.0.0.1:") {
		t.Errorf("the worker is at %q, which is not loopback", at)
	}

	compute(t, address, 2)
	w.close(t)
	s.close(t)
}

func TestWorker_InterruptWhileJoining(t *testing.T) {
	frozen, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = frozen.Close() }()

	w := begin(t, environ(t), "worker", "tcp://"+frozen.Addr().String(), "--nthreads=1", "--memory-limit=0")
	conn, err := frozen.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	w.close(t)
}

// The file of a killed or frozen scheduler remains until the next scheduler starts.
func TestWorker_FollowsSchedulerFile(t *testing.T) {
	frozen, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = frozen.Close() }()

	file := write(t, "scheduler.json", `{"address": "tcp://`+frozen.Addr().String()+`"}`)
	w := begin(t, environ(t), "worker", "--scheduler-file", file, "--nthreads=1", "--memory-limit=0")
	if _, err := frozen.Accept(); err != nil {
		t.Fatal(err)
	}

	s := begin(t, environ(t), "scheduler", "--port=0", "--dashboard-address=none", "--scheduler-file", file)
	w.waitForOutput(t, "Worker at:")
	compute(t, s.waitForOutput(t, "Scheduler at:"), 1)
	w.close(t)
	s.close(t)
}

func TestWorker_SchedulerFromFile(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "scheduler.json")
	pid := filepath.Join(dir, "pid")
	w := begin(t, environ(t), "worker", "--scheduler-file", file, "--nthreads=1", "--memory-limit=0") // waits for the file
	s := begin(t, environ(t), "scheduler", "--port=0", "--dashboard-address=none", "--scheduler-file", file, "--pid-file", pid)
	address := s.waitForOutput(t, "Scheduler at:")

	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	var id struct{ Address, Type string }
	if err := json.Unmarshal(b, &id); err != nil || id.Address != address || id.Type != "Scheduler" {
		t.Fatalf("%s holds %s", file, b)
	}
	if b, err := os.ReadFile(pid); err != nil || strings.TrimSpace(string(b)) != strconv.Itoa(os.Getpid()) {
		t.Errorf("the pid file has %q, %v", b, err)
	}

	w.waitForOutput(t, "Worker at:")
	compute(t, address, 1)
	w.close(t)
	s.close(t)

	for _, left := range []string{file, pid} {
		if _, err := os.Stat(left); !os.IsNotExist(err) {
			t.Errorf("%s is still there: %v", left, err)
		}
	}
	command(t, environ(t), "worker", "--scheduler-file", file, "--death-timeout=20ms").want(t, exitFailed, file, "has no address")
	command(t, environ(t), "worker", "--scheduler-file", write(t, "s.json", "{}"), "--death-timeout=20ms").want(t,
		exitFailed, "invalid or incomplete scheduler file")
	command(t, environ(t), "worker", "tcp://127.0.0.1:1", "--pid-file", dir).want(t, exitFailed, "pid file")
}

func TestWorker_SchedulerFromEnvironment(t *testing.T) {
	s := begin(t, environ(t), "scheduler", "--port=0", "--dashboard-address=none")
	address := s.waitForOutput(t, "Scheduler at:")
	w := begin(t, environ(t, "DASK_SCHEDULER_ADDRESS="+address), "worker", "--worker-class=threadpool", "--nthreads=1")
	w.waitForOutput(t, "Worker at:")
	w.close(t)
	s.close(t)
}

// Shutting down a cluster must not leave workers to clean up.
func TestWorker_ExitsWithCluster(t *testing.T) {
	s := begin(t, environ(t), "scheduler", "--port=0", "--dashboard-address=none")
	address := s.waitForOutput(t, "Scheduler at:")
	w := begin(t, environ(t), "worker", address, "--worker-class=threadpool", "--nthreads=1")
	w.waitForOutput(t, "Worker at:")
	command(t, environ(t), "stop", address).want(t, exitOK, "stopped "+address+" with 1 worker")
	s.expectExit(t)
	w.expectExit(t)
}

func TestWorker_FailsWithoutScheduler(t *testing.T) {
	for _, class := range []string{"threadpool", "subprocess"} {
		command(t, environ(t), "worker", "tcp://127.0.0.1:1", "--worker-class", class, "--death-timeout=200ms").
			want(t, exitFailed, class+" worker failed to join scheduler tcp://127.0.0.1:1 within 200ms")
	}
	command(t, environ(t), "worker", "tcp://127.0.0.1:1", "--worker-class=treadpool").want(t,
		exitFailed, `did you mean "threadpool"?`)
}

func TestWorker_ReportsWaitForScheduler(t *testing.T) {
	var workers []*running
	for _, class := range []string{"threadpool", "subprocess"} {
		workers = append(workers, begin(t, environ(t),
			"worker", "tcp://127.0.0.1:1", "--worker-class", class, "--death-timeout=1h"))
	}

	for _, w := range workers {
		w.err.await(t, "yet; retrying for up to 1h0m0s", w.done)
	}
}

func TestWorker_InterruptDuringStart(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	out := new(transcript)
	code := run(ctx, []string{"--no-processes", "--dashboard-address=none"}, environ(t), out, out)
	result{code, out.String(), ""}.want(t, exitFailed, "Error: interrupted during cluster startup\n")
}

func TestScheduler_RejectsInproc(t *testing.T) {
	command(t, environ(t), "scheduler", "--protocol=inproc").want(t, exitFailed, "only works within one process")
}

func TestScheduler_PortInUse(t *testing.T) {
	s := begin(t, environ(t), "scheduler", "--port=0", "--dashboard-address=none")
	address := s.waitForOutput(t, "Scheduler at:")
	port := address[strings.LastIndex(address, ":")+1:]
	command(t, environ(t), "scheduler", "--port", port, "--dashboard-address=none").want(t, exitFailed, port, "in use")
	s.close(t)
}

// The scheduler is stopped by a client request.
func TestCluster_ExitsWithScheduler(t *testing.T) {
	r := begin(t, environ(t), "--no-processes", "--n-workers=1", "--dashboard-address=none", "--log-level=error")
	address := r.waitForOutput(t, "Scheduler at:")
	r.waitForOutput(t, "Interrupt (Ctrl-C)")
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	if err := connect(t, ctx, address).Admin().Shutdown(ctx); err != nil {
		t.Error(err)
	}

	r.expectExit(t)
	if got := r.err.String(); got != "gdask: shutting down because the scheduler stopped\n" {
		t.Errorf("standard error has %q", got)
	}
}

// A task that no worker can satisfy fails with an explanation, or waits if so configured.
func TestCluster_UnsatisfiableTasks(t *testing.T) {
	for name, c := range map[string]struct {
		choice string
		waits  bool
	}{
		"fail": {"fail", false},
		"wait": {"wait", true},
	} {
		t.Run(name, func(t *testing.T) {
			r := begin(t, environ(t, "GDASK_SCHEDULER__UNSATISFIABLE="+c.choice),
				"--no-processes", "--n-workers=1", "--dashboard-address=none")
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			defer cancel()

			cl := connect(t, ctx, r.waitForOutput(t, "Scheduler at:"))
			defer func() { _ = cl.Close() }()

			f := double.With(gdask.Options{Resources: map[string]float64{"GPU": 1}}).Submit(cl, 1)
			if !c.waits {
				if err := f.Exception(ctx); err == nil || !strings.Contains(err.Error(), "GPU") {
					t.Errorf("it ends with %v", err)
				}
				return
			}

			long, stop := context.WithTimeout(ctx, 2500*time.Millisecond) // the task would fail after one second
			defer stop()

			if err := f.Exception(long); long.Err() == nil || f.Done() {
				t.Errorf("it does not wait, it is %v: %v", f.Status(), err)
			}
		})
	}
}

func TestConnectHint_Printed(t *testing.T) {
	protocols, err := comm.NewSet(comm.TCP())
	if err != nil {
		t.Fatal(err)
	}

	const want = `from a shell on any machine:

  GDASK_TOKEN=t GDASK_SCHEDULER_ADDRESS=tcp://10.0.0.7:8786 go run .
  GDASK_TOKEN=t gdask worker --worker-class=gpu tcp://10.0.0.7:8786  # adds a worker

or from Python (on other machines, set the same GDASK_TOKEN):

  from gdask import Client; client = Client("tcp://10.0.0.7:8786")
`
	if got := connectInstructions(protocols, "tcp://10.0.0.7:8786", security.Options{Token: "t"}, "gpu", true); got != want {
		t.Errorf("it says\n%s, want\n%s", got, want)
	}
}

func TestConnectHint_KeepsTokenOutOfLogs(t *testing.T) {
	const token = "the-token-of-this-test-cluster"
	for _, args := range [][]string{{"scheduler", "--port=0"}, {"--no-processes", "--n-workers=1"}} {
		r := begin(t, environ(t, security.TokenEnv+"="+token), append(args, "--host=0.0.0.0", "--no-dashboard")...)
		address := r.waitForOutput(t, "Scheduler at:")
		if !comm.IsLoopback(address) { // otherwise this machine has no network, and nobody needs the token
			r.waitForOutput(t, "gdask token "+address)
		}

		r.close(t)
		if printed := r.out.String() + r.err.String(); strings.Contains(printed, token) {
			t.Errorf("%v printed the token:\n%s", args, printed)
		}
	}

	protocols, err := comm.NewSet(comm.TCP())
	if err != nil {
		t.Fatal(err)
	}
	got := connectInstructions(protocols, "tcp://10.0.0.7:8786", security.Options{Token: token}, "", false)
	if strings.Contains(got, token) || !strings.Contains(got, "gdask token tcp://10.0.0.7:8786") {
		t.Errorf("it says\n%s", got)
	}
}

func TestConnectHint_MatchesSecurity(t *testing.T) {
	protocols, err := comm.NewSet(comm.TCP(), comm.TLS(), comm.Unix(),
		comm.NewTransport("plugin", comm.TCP()), comm.NewTransport("secure", comm.TLS()))
	if err != nil {
		t.Fatal(err)
	}

	withToken := security.Options{Token: "t"}
	certificates := security.Options{Token: "t", CAFile: "ca.pem"}
	for _, c := range []struct {
		address       string
		security      security.Options
		python, token bool
	}{
		{"tcp://127.0.0.1:8786", withToken, true, false},
		{"unix:///tmp/s", withToken, false, false},
		{"tcp://10.0.0.7:8786", withToken, true, true},
		{"tcp://10.0.0.7:8786", certificates, true, true},
		{"tls://10.0.0.7:8786", certificates, false, false},
		{"plugin://10.0.0.7:8786", withToken, false, true},
		{"secure://10.0.0.7:8786", withToken, false, true},
		{"secure://10.0.0.7:8786", certificates, false, false},
	} {
		got := connectInstructions(protocols, c.address, c.security, "", true)
		shell := "  GDASK_SCHEDULER_ADDRESS=" + c.address + " go run .\n"
		if c.token {
			shell = "  GDASK_TOKEN=t" + shell[1:]
		}
		if !strings.Contains(got, "\n"+shell) || strings.Contains(got, "Client(") != c.python {
			t.Errorf("%s: %s", c.address, got)
		}
		if c.python && !strings.Contains(got, "from gdask import Client") {
			t.Errorf("%s: the instructions do not import gdask's client: %s", c.address, got)
		}
	}
}

// A `dask scheduler` command line from a unit file or image must also work with `gdask
// scheduler`.
func TestScheduler_DaskFlags(t *testing.T) {
	s := begin(t, environ(t), "scheduler", "--port=0", "--no-dashboard", "--no-show", "--use-xheaders", "true",
		"--no-jupyter", "--preload=true", "--preload-argv=x")
	s.waitForOutput(t, "Scheduler at:")
	s.cancel()

	s.waitForExit(t)
	if out := s.out.String(); strings.Contains(out, "Dashboard") {
		t.Errorf("a dashboard in spite of --no-dashboard:\n%s", out)
	}
	command(t, environ(t), "scheduler", "--port=0", "--preload=/no/setup.py").want(t, exitFailed,
		"--preload: /no/setup.py: no such file")
	command(t, environ(t), "scheduler", "--port=0", "--jupyter").want(t, exitUsage, "run `jupyter server`")
	command(t, environ(t), "scheduler", "--no-dashboard", "--dashboard-address=:1").want(t, exitUsage, "remove one of them")
	command(t, environ(t), "scheduler", "--version").want(t, exitOK, "gdask ")
	command(t, environ(t), "worker", "--version").want(t, exitOK, "gdask ")
}

// burst prevents the compiler from optimizing away the allocation.
var burst []byte

func TestCommands_ReleaseMemory(t *testing.T) {
	for name, args := range map[string][]string{
		"scheduler": {"scheduler", "--port=0", "--dashboard-address=none"},
		"cluster":   {"--no-processes", "--n-workers=1", "--dashboard-address=none", "--memory-limit=0"},
	} {
		t.Run(name, func(t *testing.T) {
			r := begin(t, environ(t), args...)
			r.waitForOutput(t, "Scheduler at:")
			before := forcedCollections()
			burst = make([]byte, 64<<20)
			burst = nil

			deadline := time.After(testTimeout)
			tick := time.NewTicker(100 * time.Millisecond)
			defer tick.Stop()

			for forcedCollections() == before {
				select {
				case <-deadline:
					t.Fatal("memory was not given back to the system")
				case <-tick.C:
				}
			}
			r.close(t)
		})
	}
}

func forcedCollections() uint32 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.NumForcedGC
}
