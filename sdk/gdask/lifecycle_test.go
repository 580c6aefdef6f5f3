//go:build unix

package gdask_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/hook"
)

// Functions and plugins that the tests run in workers, nannies and the scheduler.
var (
	whoami    = gdask.Func[string]("whoami", currentLocation)
	ownPid    = gdask.Func[int]("own-pid", os.Getpid)
	parentPid = gdask.Func[int]("parent-pid", os.Getppid)
	getenv    = gdask.Func[string]("getenv", os.Getenv)
	refuse    = gdask.Func[int]("refuse", func(ctx context.Context, name string) (int, error) { return 1, rejectOn(ctx, name) })
	notePlug  = gdask.Func[gdask.WorkerPlugin]("note-plugin", func(text string) gdask.WorkerPlugin { return &notePlugin{text} })
	envPlug   = gdask.Func[gdask.NannyPlugin]("env-plugin", func(name, value string) gdask.NannyPlugin {
		return &envPlugin{name, value}
	})
	countPlug = gdask.Func[gdask.SchedulerPlugin]("count-plugin", func(start string) (gdask.SchedulerPlugin, error) {
		return &counter{start: start}, nil
	})
	noted = gdask.Func[string]("noted", func() string {
		s, _ := note.Load().(string)
		return s
	})
)

func init() {
	gdask.MetricFunc("answer", func() int { return 42 })
	gdask.InfoFunc("colour", func() string { return "green" })
}

func currentLocation(ctx context.Context) string {
	if w, err := gdask.CurrentWorker(ctx); err == nil {
		return "worker " + w.Address()
	}
	if n, err := gdask.CurrentNanny(ctx); err == nil {
		return "nanny of " + n.Worker()
	}

	s, err := gdask.CurrentScheduler(ctx)
	if err != nil {
		return err.Error()
	}
	return "scheduler " + s.Address()
}

func rejectOn(ctx context.Context, name string) error {
	w, err := gdask.CurrentWorker(ctx)
	if err == nil && w.Name() == name {
		err = errors.New("not on " + name)
	}
	return err
}

var note atomic.Value // set by the worker plugin in this process

type notePlugin struct{ text string }

func (p *notePlugin) Setup(_ context.Context, w hook.Worker) error {
	if p.text == "bad" && w.Name() == "1" {
		return errors.New("no notes here")
	}
	note.Store(p.text)
	return nil
}

func (p *notePlugin) Teardown(context.Context, hook.Worker) error {
	note.Store("torn down " + p.text)
	return nil
}

// envPlugin sets an environment variable in worker processes, which requires a restart.
type envPlugin struct{ name, value string }

func (p *envPlugin) Setup(_ context.Context, n hook.Nanny) error {
	n.Setenv(p.name, p.value)
	return nil
}

func (p *envPlugin) Teardown(_ context.Context, n hook.Nanny) error {
	n.Unsetenv(p.name)
	return nil
}

func (p *envPlugin) Restart() bool { return true }

// pluginCalls counts calls to the scheduler plugin in this process.
var pluginCalls struct{ transitions, workers, restarts, closed atomic.Int64 }

type counter struct{ start string }

func (p *counter) Start(context.Context, hook.Scheduler) error {
	if p.start == "bad" {
		return errors.New("no counting today")
	}
	return nil
}

func (p *counter) Close(context.Context) error {
	pluginCalls.closed.Add(1)
	return nil
}

func (p *counter) Restart() {
	if p.start == "good" {
		pluginCalls.restarts.Add(1)
	}
}

func (p *counter) AddWorker(string) { pluginCalls.workers.Add(1) }

func (p *counter) Transition(t hook.Transition) {
	if p.start == "panic" {
		panic("cannot count")
	}
	if t.To == "memory" {
		pluginCalls.transitions.Add(1)
	}
}

func TestRun_WorkersNanniesAndScheduler(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	got, err := gdask.Run(ctx, c, whoami, gdask.RunOptions{})
	if err != nil || len(got) != 2 {
		t.Fatalf("workers: %v, %v", got, err)
	}

	for address, response := range got {
		if response != "worker "+address {
			t.Errorf("worker %s answers %q", address, response)
		}
	}
	if got, err = gdask.Run(ctx, c, whoami, gdask.RunOptions{Nanny: true, Workers: []string{"0"}}); err != nil || len(got) != 1 {
		t.Fatalf("nannies: %v, %v", got, err)
	}

	for address, response := range got {
		if response != "nanny of "+address {
			t.Errorf("nanny of %s answers %q", address, response)
		}
	}

	response, err := gdask.RunOnScheduler(ctx, c, whoami)
	if err != nil || response != "scheduler "+c.SchedulerAddress() {
		t.Errorf("the scheduler answers %q, %v", response, err)
	}
	if response, err = whoami.Submit(c).Result(ctx); err != nil || !strings.HasPrefix(response, "worker tcp://") {
		t.Errorf("a task returns %q, %v", response, err)
	}
}

func TestRun_ResultsAndErrors(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	got, err := gdask.Run(ctx, c, refuse, gdask.RunOptions{}, "1")
	failed, ok := errors.AsType[*gdask.RunErrors](err)
	if len(got) != 1 || !ok || len(failed.Errors) != 1 || !strings.Contains(err.Error(), "not on 1") {
		t.Errorf("one of two workers fails: %v, %v", got, err)
	}
	if got, err = gdask.Run(ctx, c, refuse, gdask.RunOptions{NoWait: true}, "1"); len(got) != 0 || err != nil {
		t.Errorf("without waiting: %v, %v", got, err)
	}
	if _, err := gdask.Run(ctx, c, refuse, gdask.RunOptions{Workers: []string{"nobody"}}, "1"); err == nil ||
		!strings.Contains(err.Error(), `"nobody"`) {
		t.Errorf("unknown worker: %v", err)
	}

	//lint:ignore gdask the mistakes are what is tested
	if _, err := gdask.Run(ctx, c, inc, gdask.RunOptions{}, inc.Submit(c, 1)); err == nil ||
		!strings.Contains(err.Error(), "cannot take futures") {
		t.Errorf("a future: %v", err)
	}
}

func TestRestart(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	before, err := gdask.Run(ctx, c, ownPid, gdask.RunOptions{})
	if err != nil {
		t.Fatal(err)
	}

	f := inc.Submit(c, 1)
	if _, err := f.Result(ctx); err != nil {
		t.Fatal(err)
	}

	if err := c.Admin().Restart(ctx, gdask.RestartOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Result(ctx); err == nil {
		t.Error("a future has a result after the restart")
	}

	after, err := gdask.Run(ctx, c, ownPid, gdask.RunOptions{})
	if err != nil || len(after) != 2 {
		t.Fatalf("after: %v, %v", after, err)
	}

	for _, p := range before {
		if syscall.Kill(p, 0) == nil {
			t.Errorf("process %d is still there", p)
		}
	}
	if got, err := inc.Submit(c, 1).Result(ctx); err != nil || got != 2 {
		t.Errorf("got %d, %v", got, err)
	}
}

func TestRestartWorkers_KillsFrozen(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	pids, err := gdask.Run(ctx, c, ownPid, gdask.RunOptions{})
	if err != nil {
		t.Fatal(err)
	}

	frozen, err := gdask.Run(ctx, c, ownPid, gdask.RunOptions{Workers: []string{"0"}})
	if err != nil {
		t.Fatal(err)
	}

	for _, p := range frozen {
		if err := syscall.Kill(p, syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
	}

	got, err := c.Admin().RestartWorkers(ctx, []string{"0"}, 0)
	if err != nil || got["0"] != gdask.RestartOK {
		t.Fatalf("restart: %v, %v", got, err)
	}

	after, err := gdask.Run(ctx, c, ownPid, gdask.RunOptions{})
	if err != nil || len(after) != 2 {
		t.Fatalf("after: %v, %v", after, err)
	}

	same := 0
	for address, p := range pids {
		if after[address] == p {
			same++
		}
	}
	if same != 1 {
		t.Errorf("before %v, after %v: only worker 0 was to be replaced", pids, after)
	}
	if _, err := c.Admin().RestartWorkers(ctx, []string{"7"}, 0); err == nil || !strings.Contains(err.Error(), `"7"`) {
		t.Errorf("unknown worker: %v", err)
	}
}

func TestRestart_WithoutNannies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := testContext(t, 30*time.Second)
		c := newClient(t, ctx, clusterKinds["threads"])
		got, err := c.Admin().RestartWorkers(ctx, []string{"0"}, time.Second)
		if err != nil || got["0"] != gdask.RestartRemoved {
			t.Errorf("got %v, %v", got, err)
		}
	})
}

func TestWorkerPlugins(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	check := func(want string, n int) {
		t.Helper()

		got, err := gdask.Run(ctx, c, noted, gdask.RunOptions{})
		if err != nil || len(got) != n {
			t.Fatalf("%v, %v", got, err)
		}

		for address, response := range got {
			if response != want {
				t.Errorf("worker %s has %q, want %q", address, response, want)
			}
		}
	}

	if err := c.Admin().RegisterWorkerPlugin(ctx, notePlug, gdask.PluginOptions{}, "one"); err != nil {
		t.Fatal(err)
	}
	check("one", 2)

	if err := c.Admin().RegisterWorkerPlugin(ctx, notePlug, gdask.PluginOptions{Idempotent: true}, "two"); err != nil {
		t.Fatal(err)
	}
	check("one", 2)

	if err := c.Admin().RegisterWorkerPlugin(ctx, notePlug, gdask.PluginOptions{}, "three"); err != nil {
		t.Fatal(err)
	}
	if err := c.Cluster().(*cluster.LocalCluster).Scale(3); err != nil {
		t.Fatal(err)
	}
	if err := c.WaitForWorkers(ctx, 3); err != nil {
		t.Fatal(err)
	}

	check("three", 3) // includes the worker that joined later
	if err := c.Admin().UnregisterWorkerPlugin(ctx, "note-plugin"); err != nil {
		t.Fatal(err)
	}
	check("torn down three", 3)

	err := c.Admin().RegisterWorkerPlugin(ctx, notePlug, gdask.PluginOptions{Name: "bad"}, "bad")
	if err == nil || !strings.Contains(err.Error(), "no notes here") || !strings.Contains(err.Error(), "tcp://") {
		t.Errorf("a setup that fails: %v", err)
	}
	if err := c.Admin().UnregisterWorkerPlugin(ctx, "nothing"); err == nil || !strings.Contains(err.Error(), `"nothing"`) {
		t.Errorf("unknown plugin: %v", err)
	}
}

func TestNannyPlugin_RestartsWorker(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	if err := c.Admin().RegisterNannyPlugin(ctx, envPlug, gdask.PluginOptions{}, "GDASK_TEST_COLOUR", "blue"); err != nil {
		t.Fatal(err)
	}

	if err := c.WaitForWorkers(ctx, 2); err != nil {
		t.Fatal(err)
	}
	if err := c.Cluster().(*cluster.LocalCluster).Scale(3); err != nil {
		t.Fatal(err)
	}
	if err := c.WaitForWorkers(ctx, 3); err != nil {
		t.Fatal(err)
	}

	got, err := gdask.Run(ctx, c, getenv, gdask.RunOptions{}, "GDASK_TEST_COLOUR")
	if err != nil || len(got) != 3 {
		t.Fatalf("%v, %v", got, err)
	}

	for address, v := range got {
		if v != "blue" {
			t.Errorf("worker %s has %q", address, v)
		}
	}
}

func TestSchedulerPlugins(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	pluginCalls.transitions.Store(0)
	pluginCalls.restarts.Store(0)
	pluginCalls.closed.Store(0)

	if err := c.Admin().RegisterSchedulerPlugin(ctx, countPlug, gdask.PluginOptions{}, "good"); err != nil {
		t.Fatal(err)
	}
	if err := c.Admin().RegisterSchedulerPlugin(ctx, countPlug, gdask.PluginOptions{Name: "panics"}, "panic"); err != nil {
		t.Fatal(err)
	}
	if _, err := gdask.Gather(ctx, inc.Map(c, []int{1, 2, 3})); err != nil {
		t.Fatal(err)
	}
	if err := c.Admin().Restart(ctx, gdask.RestartOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := c.Admin().UnregisterSchedulerPlugin(ctx, "count-plugin"); err != nil { // waits for pending plugin calls
		t.Fatal(err)
	}

	if n := pluginCalls.transitions.Load(); n != 3 {
		t.Errorf("%d transitions to memory", n)
	}
	if pluginCalls.restarts.Load() != 1 || pluginCalls.closed.Load() != 1 {
		t.Errorf("%d restarts, closed %d times", pluginCalls.restarts.Load(), pluginCalls.closed.Load())
	}

	err := c.Admin().RegisterSchedulerPlugin(ctx, countPlug, gdask.PluginOptions{}, "bad")
	if err == nil || !strings.Contains(err.Error(), "no counting today") {
		t.Errorf("a start that fails: %v", err)
	}
}

// Only workers that run this executable report its metrics.
func TestMetrics_InSchedulerInfo(t *testing.T) {
	for _, name := range []string{"threads", "processes"} {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 60*time.Second)
			c := newClient(t, ctx, clusterKinds[name])
			info, err := c.Admin().SchedulerInfo(ctx)
			if err != nil {
				t.Fatal(err)
			}

			workers, _ := info["workers"].(map[string]any)
			for address, w := range workers {
				m, _ := w.(map[string]any)
				metrics, _ := m["metrics"].(map[string]any)
				if m["colour"] != "green" || metrics["answer"] != int64(42) {
					t.Errorf("worker %s: colour %v, metrics %v", address, m["colour"], metrics)
				}
			}
		})
	}
}

func TestShutdown_AffectsAllClients(t *testing.T) {
	for name, o := range clusterKinds {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 60*time.Second)
			owner := newClient(t, ctx, o)
			lc, ok := owner.Cluster().(*cluster.LocalCluster)
			if !ok {
				t.Fatalf("the client's cluster is a %T", owner.Cluster())
			}

			guest, err := gdask.NewClient(ctx, lc)
			if err != nil {
				t.Fatal(err)
			}

			f := untilCancelled.With(gdask.Options{Impure: true}).Submit(owner, 1)
			if err := guest.Admin().Shutdown(ctx); err != nil {
				t.Fatal(err)
			}

			select {
			case <-lc.Done():
			case <-ctx.Done():
				t.Fatal("the scheduler has not ended")
			}
			if err := f.Exception(ctx); !errors.As(err, new(*gdask.ConnectionError)) {
				t.Errorf("the future of another client: %v", err)
			}
			if err := guest.Admin().Shutdown(ctx); err == nil {
				t.Error("a closed client can shut down the cluster")
			}
		})
	}
}
