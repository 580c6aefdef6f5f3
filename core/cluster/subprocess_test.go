//go:build unix

package cluster

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/worker"
)

// startedSubprocess starts a cluster that is closed when the test finishes.
func startedSubprocess(ctx context.Context, t *testing.T, o LocalOptions, frozenAfter time.Duration) (*SubprocessCluster, *gdask.Client) {
	t.Helper()

	withMain(t)
	o.Threads = 1
	o.Scheduler.DashboardAddress = ":0"

	c, err := startSubprocess(ctx, withProfile(o), frozenAfter)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // passing tests check the error themselves

	client, err := gdask.NewClient(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return c, client
}

func TestSubprocessCluster(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testprofile.WaitTimeout())
	defer cancel()

	c, client := startedSubprocess(ctx, t, LocalOptions{Name: "mine", Workers: 3}, 0)
	if got := c.String(); !strings.HasPrefix(got, "SubprocessCluster(mine, 'tcp://127.0.0.1:") ||
		!strings.Contains(got, "workers=3, threads=3, memory=") {
		t.Error(got)
	}
	if c.Status() != running || c.Name() != "mine" || !strings.HasPrefix(c.DashboardLink(), "http://127.0.0.1:") {
		t.Errorf("%s is %s, and its dashboard is at %q", c.Name(), c.Status(), c.DashboardLink())
	}

	pids := []int{os.Getpid(), c.supervisor.Snapshot().Pid}
	for i, w := range c.Workers() {
		if w.Name != strconv.Itoa(i) || slices.Contains(pids, w.Pid) {
			t.Errorf("worker %d is %+v; processes so far: %d", i, w, pids)
		}
		pids = append(pids, w.Pid)
	}

	var results []*gdask.Future[string]
	for i := range 30 {
		results = append(results, stamp.Submit(client, i))
	}

	before, err := gdask.Gather(ctx, results)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Scale(1); err != nil {
		t.Fatal(err)
	}
	if err := c.Settled(ctx); err != nil || len(c.Workers()) != 1 {
		t.Errorf("%d workers, %v", len(c.Workers()), err)
	}
	if after, err := gdask.Gather(ctx, results); err != nil || !slices.Equal(before, after) {
		t.Errorf("results have changed: %v\n%q\n%q", err, before, after)
	}

	testChangingSubprocess(ctx, t, c)
	if err := c.Close(); err != nil || c.Status() != closed || c.SchedulerAddress() != "" {
		t.Errorf("%v, the cluster is %s", err, c.Status())
	}
	waitForStop(ctx, t, pids[1:])
}

func testChangingSubprocess(ctx context.Context, t *testing.T, c *SubprocessCluster) {
	if err := c.Adapt("", &scaling.Adaptive{Minimum: 5, Maximum: 2}); err == nil ||
		!strings.Contains(err.Error(), "minimum of 5 workers") {
		t.Errorf("adapt: %v", err)
	}
	if err := c.Adapt("", &scaling.Adaptive{Minimum: 2}); err != nil {
		t.Error(err)
	}
	if err := c.WaitForWorkers(ctx, 2); err != nil {
		t.Error(err)
	}
	if err := c.ScaleTo("gpu", scaling.Target{Workers: 1}); err == nil || !strings.Contains(err.Error(), `no pool "gpu"`) {
		t.Errorf("scale: %v", err)
	}

	logs := c.Logs()
	for _, w := range c.Workers() {
		if len(logs[w.Address]) == 0 {
			t.Errorf("no log of worker %s", w.Name)
		}
	}
	if text := strings.Join(logs["Cluster"], "\n"); !strings.Contains(text, "worker 0 joined") || len(logs["Scheduler"]) == 0 {
		t.Errorf("logs: %q", logs)
	}
}

// waitForStop waits for the processes to exit.
func waitForStop(ctx context.Context, t *testing.T, pids []int) {
	t.Helper()

	for _, pid := range pids {
		for syscall.Kill(pid, 0) == nil {
			if wait.Sleep(ctx, 10*time.Millisecond) != nil {
				t.Fatalf("process %d has not ended", pid)
			}
		}
	}
}

func TestSubprocessCluster_SchedulerDies(t *testing.T) {
	for name, c := range map[string]struct {
		signal syscall.Signal
		want   string
	}{
		"killed": {syscall.SIGKILL, "exited unexpectedly: signal: killed; last output:"},
		"frozen": {syscall.SIGSTOP, "exited unexpectedly: process was frozen: process "},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), testprofile.WaitTimeout())
			defer cancel()

			cluster, _ := startedSubprocess(ctx, t, LocalOptions{
				Workers: 2,
				Logger:  hclog.New(&hclog.LoggerOptions{Level: hclog.Info, Output: io.Discard}),
			},
				300*time.Millisecond)

			pid := cluster.supervisor.Snapshot().Pid
			pids := []int{pid}
			for _, w := range cluster.Workers() {
				pids = append(pids, w.Pid)
			}

			if err := syscall.Kill(pid, c.signal); err != nil {
				t.Fatal(err)
			}

			select {
			case <-cluster.Done():
			case <-ctx.Done():
				t.Fatal("the cluster is not done")
			}
			if err := cluster.Err(); err == nil || !strings.Contains(err.Error(), c.want) || cluster.Status() != failed {
				t.Errorf("%v; the cluster is %s", err, cluster.Status())
			}
			if err := cluster.Scale(3); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("scale: %v", err)
			}
			if err := cluster.Close(); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("close: %v", err)
			}
			waitForStop(ctx, t, pids)
		})
	}
}

// freeze suspends the calling process, like a debugger.
var freeze = gdask.Func[any]("clustertest.freeze", func() error { return syscall.Kill(os.Getpid(), syscall.SIGSTOP) })

func TestSubprocessCluster_FreezeAtStart(t *testing.T) {
	withMain(t)
	_, err := startSubprocess(t.Context(),
		LocalOptions{Scheduler: scheduler.Options{Preload: hook.Preload{Names: []string{freeze.Name()}}}},
		300*time.Millisecond)
	if err == nil || !strings.Contains(err.Error(), "has been suspended for") {
		t.Errorf("got %v", err)
	}
}

// parentEnv makes the test binary start a cluster with the given options and print its
// process IDs.
const parentEnv = "GDASK_TEST_PARENT"

func runParent() {
	mainCalled.Store(true)
	o, err := decodeOptions([]byte(os.Getenv(parentEnv)))
	if err != nil {
		fmt.Println(err)
		return
	}

	c, err := Subprocess(context.Background(), o)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Print(c.supervisor.Snapshot().Pid)

	for _, w := range c.Workers() {
		fmt.Print(" ", w.Pid)
	}

	fmt.Println()
	select {}
}

func TestSubprocessCluster_KillLeaksNothing(t *testing.T) {
	killProgram(t, LocalOptions{Workers: 2, Threads: 1})
}

// killProgram kills a program that started a two-worker cluster on this machine, and
// waits for the cluster's processes to exit.
func killProgram(t *testing.T, o LocalOptions) {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), testprofile.WaitTimeout())
	defer cancel()

	o.Scheduler.DashboardAddress = ":0"
	options, err := encodeOptions(o)
	if err != nil {
		t.Fatal(err)
	}

	parent := exec.CommandContext(ctx, os.Args[0])
	parent.Env = append(os.Environ(), parentEnv+"="+string(options))

	out, err := parent.StdoutPipe()
	if err == nil {
		err = parent.Start()
	}
	if err != nil {
		t.Fatal(err)
	}

	line, _ := bufio.NewReader(out).ReadString('\n')
	var pids []int
	for field := range strings.FieldsSeq(line) {
		pid, err := strconv.Atoi(field)
		if err != nil {
			t.Fatal(line)
		}
		pids = append(pids, pid)
	}

	if len(pids) != 3 {
		t.Errorf("processes %q", line)
	}

	_ = parent.Process.Kill()
	_ = parent.Wait() // killed above
	waitForStop(ctx, t, pids)
}

func TestSubprocessCluster_PassesAllOptions(t *testing.T) {
	var sent LocalOptions
	fillSent(t, "LocalOptions", reflect.ValueOf(&sent).Elem())
	sent.Plugins.Environ = nil // passed as the process's environment

	text, err := encodeOptions(sent)
	if err != nil {
		t.Fatal(err)
	}

	got, err := decodeOptions(text)
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, sent) {
		t.Errorf("arrived as\n%+v, sent\n%+v", got, sent)
	}
}

// fillSent sets every serializable option to a non-zero value.
func fillSent(t *testing.T, name string, v reflect.Value) {
	t.Helper()

	for field, value := range v.Fields() {
		name := name + "." + field.Name
		switch kind := value.Kind(); {
		case isOnlyHere(value.Type()):
			t.Log("not sent:", name)
		case kind == reflect.Struct:
			fillSent(t, name, value)
		default:
			fill(t, value)
		}
	}
}

// isOnlyHere reports whether values of type t cannot be sent to another process.
func isOnlyHere(t reflect.Type) bool {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		t = t.Elem()
	}

	if t.Kind() == reflect.Struct {
		for field := range t.Fields() {
			if !field.IsExported() {
				return true
			}
		}
	}
	return t.Kind() == reflect.Func || t.Kind() == reflect.Interface || t == reflect.TypeFor[admission.Stage]()
}

func TestSubprocessCluster_UnsendableOptions(t *testing.T) {
	withMain(t)

	for name, o := range map[string]LocalOptions{
		"LocalOptions.Scheduler.DashboardHandlers": {Scheduler: scheduler.Options{DashboardHandlers: map[string]http.Handler{"/x": http.NotFoundHandler()}}},
		"LocalOptions.Scheduler.Logger":            {Scheduler: scheduler.Options{Logger: hclog.NewNullLogger()}},
		"LocalOptions.Scheduler.Functions":         {Scheduler: scheduler.Options{Functions: gdask.Functions()}},
		"LocalOptions.Scheduler.Admission.Plugin":  {Scheduler: scheduler.Options{Admission: []admission.Stage{{Plugin: admission.Func(nil)}}}},
		"LocalOptions.Plugins.OnExit":              {Plugins: plugins.Settings{OnExit: func(worker.ExitReport) {}}},
	} {
		if _, err := Subprocess(t.Context(), o); err == nil || !strings.Contains(err.Error(), name+" cannot be serialized") {
			t.Errorf("%s: %v", name, err)
		}
	}

	rules := state.DefaultConfig()
	rules.WorkerSaturation = math.Inf(1)
	if _, err := encodeOptions(LocalOptions{Scheduler: scheduler.Options{State: &rules},
		Security: security.Options{Token: "x"}}); err != nil || !math.IsInf(rules.WorkerSaturation, 1) {
		t.Errorf("no limit for workers: %v", err)
	}
}
