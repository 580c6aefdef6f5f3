//go:build python

package gdaskprogram_test

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testdirs"
	"github.com/gdask/gdask/sdk/worker"
)

// TestMain calls cluster.Main because the worker processes re-execute this test binary.
func TestMain(m *testing.M) {
	remove := testdirs.Use()
	cluster.Main(func(context.Context) error {
		code := m.Run()
		remove()
		os.Exit(code)
		return nil
	})
}

var (
	onCluster = gdask.PythonProgram("cluster.py", gdask.PythonOptions{Files: os.DirFS("testdata")})
	process   = gdask.FuncOf[int](onCluster, "process")
	ramp      = gdask.FuncOf[[]float64](onCluster, "ramp")
	join      = gdask.FuncOf[[]float64](onCluster, "join")
	total     = gdask.FuncOf[float64](onCluster, "total")
	revenue   = gdask.FuncOf[map[string]float64](onCluster, "revenue")
	fail      = gdask.FuncOf[any](onCluster, "fail")
	die       = gdask.FuncOf[any](onCluster, "die")
	sleep     = gdask.FuncOf[any](onCluster, "sleep")

	table = gdask.FuncOf[any](onCluster, "table")
	sumOf = gdask.FuncOf[int](onCluster, "sum_of")
	read  = gdask.FuncOf[string](onCluster, "read")

	totalOfCutFile = gdask.FuncOf[float64](onCluster, "total_of_cut_file")

	countForEver = gdask.FuncOf[int](onCluster, "count_for_ever")
	openAllFiles = gdask.FuncOf[int](onCluster, "open_all_files")
	processAfter = gdask.FuncOf[int](onCluster, "process_after")

	errValue = gdask.RegisterError("ValueError", errors.New("a ValueError in Python"))

	half = gdask.Func[[]float64]("half", func(x []float64) []float64 { return x[:len(x)/2] })
)

// noPrices corresponds to the exception of the same name in cluster.py.
type noPrices struct {
	Day string `msgpack:"day"`
}

func (e *noPrices) Error() string { return "no prices for " + e.Day }

func init() { gdask.RegisterErrorType[*noPrices]("cluster.NoPrices") }

func newCluster(t *testing.T, workers, threads int) (context.Context, *gdask.Client) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*testTimeout)
	t.Cleanup(cancel)
	c, err := gdask.NewClient(ctx, cluster.LocalOptions{Workers: workers, Threads: threads, Scheduler: scheduler.Options{DashboardAddress: "none"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return ctx, c
}

// A Python interpreter can use only one core, so each worker thread gets its own process.
func TestEachThreadOfAWorkerHasAProcess(t *testing.T) {
	ctx, c := newCluster(t, 1, 3)
	seen := map[int]bool{}
	for calls := 0; len(seen) < 3; calls += 100 { // keep going while the other two processes start
		pids, err := gdask.Gather(ctx, process.With(gdask.Options{Impure: true}).Map(c, make([]int, 100)))
		if err != nil {
			t.Fatalf("after %d calls in %d processes: %v", calls, len(seen), err)
		}
		for _, pid := range pids {
			seen[pid] = true
		}
	}
	if len(seen) != 3 {
		t.Errorf("the tasks ran in %d processes", len(seen))
	}
}

func TestValuesGoFromPythonToGoAndBack(t *testing.T) {
	ctx, c := newCluster(t, 2, 1)
	parts := []*gdask.Future[[]float64]{ramp.Submit(c, 100_000), ramp.Submit(c, 10), ramp.Submit(c, 200_000)}
	all := join.Submit(c, parts) // some parts must be fetched from the other worker
	sum, err := total.Submit(c, half.Submit(c, all)).Result(ctx)
	if want := 100_000.0*99_999/2 + 45 + 49_995.0*49_994/2; err != nil || sum != want {
		t.Errorf("got %v, %v, want %v", sum, err, want)
	}
	type order struct {
		Country string
		Price   float64
		Pieces  int
	}
	got, err := revenue.Submit(c, []order{{"fr", 1.5, 2}, {"de", 10, 1}, {"fr", 1, 1}}).Result(ctx)
	if want := map[string]float64{"fr": 4, "de": 10}; err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}

func TestTablesAndArraysGoFromPythonToGoAndBack(t *testing.T) {
	ctx, c := newCluster(t, 1, 1)
	type sales struct {
		Orders gdask.Table          `msgpack:"orders"`
		Grid   gdask.Array[float64] `msgpack:"grid"`
	}
	got, err := gdask.FuncOf[sales](onCluster, "sales").Submit(c).Result(ctx)
	if err != nil || !slices.Equal(got.Grid.Shape, []int{3, 2}) || !slices.Equal(got.Grid.Data, []float64{0, 3, 1, 4, 2, 5}) {
		t.Fatalf("got %v, %v", got.Grid, err)
	}
	byCountry, err := revenue.Submit(c, got.Orders).Result(ctx)
	if want := map[string]float64{"fr": 4, "de": 10}; err != nil || !maps.Equal(byCountry, want) {
		t.Errorf("got %v, %v, want %v", byCountry, err, want)
	}
	text, err := gdask.FuncOf[string](onCluster, "describe").Submit(c, got.Orders, got.Grid).Result(ctx)
	if want := "Table 3 ndarray [[0.0, 3.0], [1.0, 4.0], [2.0, 5.0]]"; err != nil || text != want {
		t.Errorf("got %q, %v, want %q", text, err, want)
	}
}

// newSpillingCluster starts a worker that spills results beyond 10 MB, and returns its
// directory.
func newSpillingCluster(t *testing.T) (context.Context, *gdask.Client, string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*testTimeout)
	t.Cleanup(cancel)
	memory := worker.DefaultMemory()
	memory.Target, memory.Compression = 0.01, "none"
	o := cluster.LocalOptions{Workers: 1, Threads: 1, MemoryLimit: "1GiB", Scheduler: scheduler.Options{DashboardAddress: "none"}}
	o.Worker.Memory, o.Worker.LocalDirectory = &memory, t.TempDir()
	c, err := gdask.NewClient(ctx, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return ctx, c, o.Worker.LocalDirectory
}

// waitForFiles polls until a worker has spilled n results to disk. There is no event to
// wait for.
func waitForFiles(t *testing.T, ctx context.Context, directory string, n int) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		files, err := filepath.Glob(filepath.Join(directory, "worker-*", "dask-scratch-space", "worker-*", "storage", "*"))
		if len(files) >= n {
			return
		}
		if err != nil || ctx.Err() != nil {
			t.Fatalf("%d of %d results are on disk, %v", len(files), n, err)
		}
		<-tick.C
	}
}

// Reading a truncated part of a mapped file kills the Python process, just as a disk
// error would.
func TestValuesWhoseDiskFailsUnderPythonAreComputedAgain(t *testing.T) {
	ctx, c, directory := newSpillingCluster(t)
	const n = 2_000_000
	numbers := ramp.Submit(c, n)
	if err := numbers.Exception(ctx); err != nil {
		t.Fatal(err)
	}
	waitForFiles(t, ctx, directory, 1)
	pid := process.With(gdask.Options{Impure: true}).Submit(c, 1)
	cut := filepath.Join(t.TempDir(), "cut")
	if sum, err := totalOfCutFile.Submit(c, numbers, cut).Result(ctx); sum != n*(n-1)/2 || err != nil {
		t.Errorf("the sum is %v, %v", sum, err)
	}
	before, err := pid.Result(ctx)
	if err != nil {
		t.Fatal(err)
	}
	after, err := process.With(gdask.Options{Impure: true}).Submit(c, 1).Result(ctx)
	if after == before || err != nil {
		t.Errorf("the process %d goes on, %v; was the file read?", after, err)
	}
}

// Objects that only Python can decode are spilled too.
func TestMoreObjectsThanMemory(t *testing.T) {
	ctx, c, directory := newSpillingCluster(t)
	const tables, rows = 30, 100_000 // 24 MB in total; 10 tables fit in memory
	all := table.Map(c, slices.Repeat([]int{rows}, tables), numbers(tables))
	sums, err := gdask.Gather(ctx, sumOf.Map(c, all))
	if err != nil {
		t.Fatal(err)
	}
	waitForFiles(t, ctx, directory, tables/2)
	again, err := gdask.Gather(ctx, sumOf.With(gdask.Options{Impure: true}).Map(c, all))
	if err != nil || !slices.Equal(sums, again) || sums[3] != 3*rows {
		t.Errorf("got %v and then %v, %v", sums, again, err)
	}
}

func numbers(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}

// A function that runs out of file descriptors must not crash the program and lose its results.
func TestAProgramWithoutFreeFilesGoesOn(t *testing.T) {
	ctx, c := newCluster(t, 1, 1)
	const n = 100_000
	kept := ramp.Submit(c, n)
	pid, err := openAllFiles.Submit(c, 100).Result(ctx)
	if err != nil {
		t.Fatal(err)
	}
	busy := processAfter.Submit(c, 0.3) // occupies the only connection, so sending the result needs a new one
	if x, err := kept.Result(ctx); len(x) != n || err != nil {
		t.Errorf("got %d numbers, %v", len(x), err)
	}
	if sum, err := total.Submit(c, make([]float64, n)).Result(ctx); sum != 0 || err != nil {
		t.Errorf("the sum is %v, %v", sum, err)
	}
	if last, err := busy.Result(ctx); last != pid || err != nil {
		t.Errorf("the last function ran in process %d, %v; the one that has opened files in %d", last, err, pid)
	}
}

func TestRunCallsFunctionsInPythonOnAllWorkers(t *testing.T) {
	ctx, c := newCluster(t, 2, 1)
	pids, err := gdask.Run(ctx, c, process, gdask.RunOptions{}, 0)
	if len(pids) != 2 || err != nil {
		t.Errorf("got %v, %v", pids, err)
	}
	if _, err = gdask.Run(ctx, c, fail, gdask.RunOptions{}); !errors.Is(err, errValue) || !strings.Contains(err.Error(), "NoPrices: no prices for monday") {
		t.Errorf("got %v", err)
	}
}

func TestFailuresInPythonReachTheClient(t *testing.T) {
	ctx, c := newCluster(t, 1, 1)
	_, err := fail.Submit(c).Result(ctx)
	failed, ok := errors.AsType[*gdask.TaskError](err)
	if !ok || !strings.HasSuffix(failed.Message, "NoPrices: no prices for monday") || !strings.Contains(failed.Stack, `raise NoPrices("monday")`) {
		t.Errorf("got %v, %+v", err, failed)
	}
	if missing, ok := errors.AsType[*noPrices](err); !ok || missing.Day != "monday" || !errors.Is(err, errValue) {
		t.Errorf("got %v with %+v", err, missing)
	}
	if _, err = read.Submit(c, "/does/not/exist").Result(ctx); !errors.Is(err, fs.ErrNotExist) || errors.Is(err, errValue) {
		t.Errorf("got %v", err)
	}
	_, err = sleep.With(gdask.Options{Timeout: 50 * time.Millisecond}).Submit(c).Result(ctx)
	if err == nil || !strings.Contains(err.Error(), "timeout of 0.05 s exceeded") || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
	_, err = die.Submit(c).Result(ctx)
	if killed, ok := errors.AsType[*gdask.KilledWorkerError](err); !ok ||
		!strings.Contains(killed.Error(), "exit code 3") || !strings.Contains(killed.Error(), "about to leave") {
		t.Errorf("got %v", err)
	}
	waits := sleep.Submit(c)
	waits.Cancel()
	if pids, err := gdask.Gather(ctx, process.Map(c, []int{1, 2})); err != nil || slices.Contains(pids, 0) {
		t.Errorf("after all this: %v, %v", pids, err)
	}
}

// The function cannot be interrupted from Python, and blocks everything else in its process.
func TestATimeoutEndsAFunctionThatPythonCannotInterrupt(t *testing.T) {
	ctx, c := newCluster(t, 1, 1)
	held := ramp.Submit(c, 10_000) // held by the process that will be killed
	if _, err := held.Result(ctx); err != nil {
		t.Fatal(err)
	}
	if err := countForEver.With(gdask.Options{Timeout: 50 * time.Millisecond}).Submit(c).Exception(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
	if sum, err := total.Submit(c, held).Result(ctx); err != nil || sum != 49_995_000 {
		t.Errorf("after that: %v, %v", sum, err)
	}
}
