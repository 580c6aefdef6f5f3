package gdask_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/otherbuild"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// strictPlugin is the name of a copy of this test binary that acts as a worker plugin.
const strictPlugin = "gdask-plugin-worker-strict"

// strict is a third-party worker class. It defines no functions and wraps those of other
// programs.
type strict struct{}

func (strict) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	if strings.Contains(t.Key().String(), "forbidden") {
		return worker.Result{}, errors.New("the class forbids this task")
	}
	return t.RunWith(ctx, map[string]string{"for": t.String()})
}

// assigned appends the worker class's assignment for this task to another task's result.
var assigned = gdask.Func[[]string]("assigned", func(ctx context.Context, before []string) ([]string, error) {
	t, err := gdask.CurrentTask(ctx)
	return append(before, t.Assigned["for"]), err
})

// serveStrictClass is the plugin's main function. It does nothing in other processes.
func serveStrictClass() {
	if filepath.Base(os.Args[0]) == strictPlugin && !hosting.ProgramHostRequested() {
		sdk.Serve(worker.New("strict", func(*struct{}) (worker.Executor, error) { return strict{}, nil }))
	}
}

// copyOfThisProgram creates a copy of this test binary that counts as a different build.
func copyOfThisProgram(t *testing.T, name string) string {
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	path := filepath.Join(t.TempDir(), name)
	must(t, otherbuild.Copy(self, path, "test"))
	return path
}

func TestFunctions_ExternalClass(t *testing.T) {
	ctx := testContext(t, 90*time.Second)
	c := newClient(t, ctx, cluster.LocalOptions{
		Workers:     2,
		Threads:     1,
		WorkerClass: "strict",
		Plugins:     plugins.Settings{Classes: map[string]plugins.ClassSettings{"strict": {Command: copyOfThisProgram(t, strictPlugin)}}},
	})

	squares := make([]*gdask.Future[int], 100)
	for i := range squares {
		squares[i] = inc.Submit(c, inc.Submit(c, i)) // depends on another task's result
	}

	got, err := gdask.Gather(ctx, squares)
	must(t, err)

	for i, n := range got {
		if n != i+2 {
			t.Fatalf("result %d is %d, want %d", i, n, i+2)
		}
	}

	err = inc.With(gdask.Options{Key: "forbidden"}).Submit(c, 1).Exception(ctx)
	if err == nil || !strings.Contains(err.Error(), "the class forbids this task") {
		t.Errorf("error %v, want that of the class", err)
	}

	pids, err := gdask.Run(ctx, c, ownPid, gdask.RunOptions{})
	must(t, err)

	for _, w := range c.Cluster().(*cluster.LocalCluster).Workers() {
		if pid, ok := pids[w.Address]; !ok || pid == w.Pid || pid == os.Getpid() {
			t.Errorf("Run's function ran in process %d, not in a program host of worker %d", pid, w.Pid)
		}
	}
}

func TestFunctions_ReceiveClassValues(t *testing.T) {
	ctx := testContext(t, 90*time.Second)
	c := newClient(t, ctx, cluster.LocalOptions{
		Workers:     1,
		Threads:     2,
		WorkerClass: "strict",
		Plugins:     plugins.Settings{Classes: map[string]plugins.ClassSettings{"strict": {Command: copyOfThisProgram(t, strictPlugin)}}},
	})

	futures := make([]*gdask.Future[[]string], 100) // chains of two tasks
	var keys []string
	for i := range futures {
		var before any = []string(nil)
		if i%2 == 1 {
			before = futures[i-1]
		}
		futures[i] = assigned.Submit(c, before)
		keys = append(keys, futures[i].Key())
	}

	got, err := gdask.Gather(ctx, futures)
	must(t, err)

	for i, names := range got {
		if want := keys[i-i%2 : i+1]; !slices.Equal(names, want) {
			t.Errorf("task %d got %v, want %v", i, names, want)
		}
	}
}

// After a rebuild, the same call is a different task and runs in the new program.
func TestFunctions_RebuiltProgram(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	rebuilt := gdask.FuncOf[int](gdask.ProgramFile(copyOfThisProgram(t, "rebuilt")), "own-pid")
	old, changed := ownPid.Submit(c), rebuilt.Submit(c)
	pids, err := gdask.Gather(ctx, []*gdask.Future[int]{old, changed})
	must(t, err)

	var workers []int
	for _, w := range c.Cluster().(*cluster.LocalCluster).Workers() {
		workers = append(workers, w.Pid)
	}
	if !slices.Contains(workers, pids[0]) || slices.Contains(workers, pids[1]) || pids[1] == os.Getpid() {
		t.Errorf("the functions ran in the processes %v; the workers are %v", pids, workers)
	}
	if old.Key() == changed.Key() {
		t.Errorf("both are task %s", old.Key())
	}

	// A subprocess that inherited this environment variable would close one of its own files.
	variable, err := gdask.FuncOf[string](gdask.ProgramFile(copyOfThisProgram(t, "rebuilt")), "getenv").Submit(c, process.ExecFDEnv).Result(ctx)
	if err != nil || variable != "" {
		t.Errorf("functions see %s=%q, %v", process.ExecFDEnv, variable, err)
	}
}
