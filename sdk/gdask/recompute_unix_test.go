//go:build unix

package gdask_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

type dealtRow struct {
	Batch, Number, Count int
	MadeAt               time.Time
}

const dealtRows = 2000

var (
	// deal returns the same numbers in each run. Its argument says what else differs, apart from their order.
	deal = gdask.Define("deal", func(_ context.Context, differs string) (rows []dealtRow, _ error) {
		for i, number := range rand.Perm(dealtRows) {
			r := dealtRow{Batch: number % 16, Number: number, Count: 1}
			switch differs {
			case "keys":
				r.Batch = rand.IntN(16)
			case "batches": // each gets as many rows as before
				r.Batch = i % 16
			case "times":
				r.MadeAt = time.Now()
			}
			rows = append(rows, r)
		}
		return rows, nil
	})
	byBatch  = gdask.DefineKey("by-batch", func(r dealtRow) int { return r.Batch })
	addDealt = gdask.Define("add-dealt", func(_ context.Context, rows []dealtRow) (dealtRow, error) {
		for _, r := range rows[1:] {
			rows[0].Count += r.Count // the other fields depend on the order
		}
		return rows[0], nil
	})
	countDealt = gdask.Define("count-dealt", func(ctx context.Context, rows []dealtRow) (dealtRow, error) {
		sum, err := addDealt.Call(ctx, rows)
		return dealtRow{Batch: sum.Batch, Count: sum.Count}, err
	})
	matchDealt = gdask.Define("match-dealt", func(_ context.Context, p gdask.Pair[int, dealtRow]) (dealtRow, error) { return p.Second, nil })
	pidOfTask  = gdask.Define("pid-of-task", func(context.Context, int) (int, error) { return os.Getpid(), nil })
)

// loseWorker waits for futures, and kills the only worker.
func loseWorker(t *testing.T, ctx context.Context, c *gdask.Client, futures []*gdask.Future[[]dealtRow]) {
	t.Helper()
	must(t, gdask.Wait(ctx, futures...))

	victim := c.Cluster().(*cluster.LocalCluster).Workers()[0].Pid
	must(t, syscall.Kill(victim, syscall.SIGKILL))
	pid, err := pidOfTask.Do(ctx, c, 0)
	must(t, err)
	checkEqual(t, "the worker was replaced", pid != victim, true)
}

func TestShuffle_RecomputedPartIsExactOrFails(t *testing.T) {
	for name, o := range map[string]cluster.LocalOptions{"processes": clusterKinds["processes"], "other program": clusterKinds["other program"]} {
		t.Run(name, func(t *testing.T) {
			o.Workers = 1
			testRecomputedParts(t, o)
		})
	}
}

func testRecomputedParts(t *testing.T, o cluster.LocalOptions) {
	t.Helper()
	ctx, c, stderr := clientWithStderr(t, o)
	batches := hundredFrom.Map(ctx, c, []int{0})

	type job struct{ operation, differs string }
	results := map[job][]*gdask.Future[[]dealtRow]{}
	var all []*gdask.Future[[]dealtRow]
	for _, differs := range []string{"nothing", "keys", "batches", "times"} {
		parts := deal.Map(ctx, c, []string{differs})
		results[job{"Shuffle", differs}] = gdask.Shuffle(ctx, c, byBatch, parts, 4)
		results[job{"ReduceByKey", differs}] = gdask.ReduceByKey(ctx, c, byBatch, addDealt, parts, 4)
		if differs != "batches" { // a broadcast has only one partition
			results[job{"Join", differs}] = gdask.Join(ctx, c, matchDealt, byRemainder, batches, byBatch, parts)
		}
	}

	// What the merge drops does not matter.
	results[job{"ReduceByKey", "dropped numbers"}] = gdask.ReduceByKey(ctx, c, byBatch, countDealt, deal.Map(ctx, c, []string{"batches"}), 4)

	for _, futures := range results {
		all = append(all, futures...)
	}
	loseWorker(t, ctx, c, all)

	for j, futures := range results {
		if j.differs == "keys" || j.differs == "batches" {
			text := fmt.Sprint(errorOf(gdask.Gather(ctx, futures)))
			if !strings.Contains(text, `a part of "deal" was computed again`) || !strings.Contains(text, "must be deterministic") {
				t.Errorf("%v: got %s", j, text)
			}
			continue
		}

		count := 0
		for _, r := range rowsIn(t, ctx, futures) {
			count += r.Count
		}
		checkEqual(t, fmt.Sprint("rows of ", j), count, dealtRows)
	}

	stderr.wait(t, ctx, `same "by-batch" keys but other values in MadeAt,`)
	checkEqual(t, "warnings of other fields", strings.Count(stderr.String(), "other values in"), 1)
}

func TestShuffle_RecordsLastAsLongAsItsTasks(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	recorded := func() int {
		tree, err := gdask.Metadata[map[string]any](ctx, c)
		must(t, err)
		return strings.Count(fmt.Sprint(tree), "gdask_splits")
	}

	parts := deal.Map(ctx, c, []string{"nothing", "nothing"})
	partitions := gdask.Shuffle(ctx, c, byBatch, parts, 2)
	must(t, gdask.Wait(ctx, partitions...))
	checkEqual(t, "records", recorded(), 2)

	gdask.Release(partitions...)
	must(t, errorOf(pidOfTask.Do(ctx, c, 0)))
	must(t, c.SetMetadata(ctx, "late", "forgotten-task", "gdask_splits", "id"))
	checkEqual(t, "records afterward", recorded(), 0)
}

func TestShuffle_WarnsIfItCannotRecord(t *testing.T) {
	o := oneWorkerProcess()
	o.Scheduler.BlockedHandlers = []string{"set_metadata"}
	ctx, c, stderr := clientWithStderr(t, o)

	checkEqual(t, "rows", len(rowsIn(t, ctx, gdask.Shuffle(ctx, c, byBatch, deal.Map(ctx, c, []string{"nothing"}), 2))), dealtRows)
	stderr.wait(t, ctx, "cannot check")
}

var keepDealt = gdask.Define("keep-dealt", func(_ context.Context, rows []dealtRow) ([]dealtRow, error) { return rows, nil })

// This is the manual's recipe for loops.
func TestLoop_DropsItsHistoryAtACheckpoint(t *testing.T) {
	ctx := testContext(t, 90*time.Second)
	c := newClient(t, ctx, oneWorkerProcess())

	parts := deal.Map(ctx, c, []string{"nothing"})
	for range 5 {
		next := gdask.ReduceByKey(ctx, c, byBatch, addDealt, parts, 4)
		gdask.Release(parts...)
		parts = next
	}

	rows, err := gdask.Gather(ctx, parts)
	must(t, err)
	gdask.Release(parts...)
	parts = keepDealt.Map(ctx, c, rows)

	loseWorker(t, ctx, c, parts)
	checkEqual(t, "rows", len(rowsIn(t, ctx, parts)), 16)
	s, err := c.Admin().Status(ctx)
	must(t, err)
	checkEqual(t, "tasks", s.Tasks.Total(), len(parts))
	gdask.Release(parts...)
}

var chooseAtRandom = gdask.Define("choose-at-random", func(ctx context.Context, _ int) ([]dealtRow, error) {
	hash, err := gdask.KeepFirstChoice(ctx, rand.Uint64())
	return []dealtRow{{Number: int(hash >> 1), Batch: os.Getpid()}}, err
})

func TestJoin_KeepsItsFrequentKeysWhenTheyAreComputedAgain(t *testing.T) {
	ctx := testContext(t, 90*time.Second)
	c := newClient(t, ctx, oneWorkerProcess())
	chosen := chooseAtRandom.Map(ctx, c, []int{0})
	first := rowsIn(t, ctx, keepDealt.AfterEach(ctx, c, chosen))[0]

	loseWorker(t, ctx, c, chosen)
	second := rowsIn(t, ctx, chosen)[0]
	checkEqual(t, "computed again", second.Batch != first.Batch, true)
	checkEqual(t, "choice", second.Number, first.Number)
}
