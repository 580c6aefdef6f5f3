package gdask_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

// A record has a key of three fields, which are easy to confuse.
type record struct {
	First, Second string
	Day           time.Time
	Numbers       []int
	Padding       string
}

type recordKey struct {
	first, second string
	day           time.Time
}

func (r record) key() recordKey { return recordKey{r.First, r.Second, r.Day.UTC()} }

type recordPart struct{ Seed, Rows, Keys, Padding int }

func makeRecords(_ context.Context, p recordPart) (records []record, _ error) {
	random := rand.New(rand.NewPCG(3, uint64(p.Seed)))
	zone := time.FixedZone("", 1800*(p.Seed%5))
	for i := range p.Rows {
		k := random.IntN(p.Keys)
		records = append(records, record{
			First:   "ab"[:k%3],
			Second:  "ab"[k%3:],
			Day:     time.Unix(int64(k/3), 0).In(zone),
			Numbers: []int{p.Seed*p.Rows + i},
			Padding: strings.Repeat("x", p.Padding),
		})
	}
	return records, nil
}

var (
	makeRecordsTask = gdask.Define("make-records", makeRecords)
	byRecordKey     = gdask.DefineKey("by-record-key", func(r record) recordKey { return recordKey{r.First, r.Second, r.Day} })

	// These modify their arguments, which must not affect other calls.
	concatNumbers = gdask.Define("concat-numbers", func(_ context.Context, records []record) (record, error) {
		merged := record{First: records[0].First, Second: records[0].Second, Day: records[0].Day}
		for _, r := range records {
			merged.Numbers = append(merged.Numbers, r.Numbers...)
			clear(r.Numbers)
		}
		return merged, nil
	})
	pairNumbers = gdask.Define("pair-numbers", func(_ context.Context, p gdask.Pair[record, record]) ([2]int, error) {
		defer clear(p.First.Numbers)
		defer clear(p.Second.Numbers)
		return [2]int{p.First.Numbers[0], p.Second.Numbers[0]}, nil
	})
	pairOptionalNumbers = gdask.Define("pair-optional-numbers", func(_ context.Context, p gdask.Pair[record, *record]) ([2]int, error) {
		if p.Second == nil {
			return [2]int{p.First.Numbers[0], -1}, nil
		}
		defer clear(p.Second.Numbers)
		return [2]int{p.First.Numbers[0], p.Second.Numbers[0]}, nil
	})
	dropKey = gdask.Define("drop-key", func(context.Context, []record) (record, error) { return record{}, nil })
)

// recordTable returns the futures of a table's parts, and all of its rows.
func recordTable(ctx context.Context, c *gdask.Client, count int, like recordPart) (parts []*gdask.Future[[]record], all []record) {
	for i := range count {
		p := like
		p.Seed += i
		parts = append(parts, makeRecordsTask.Submit(ctx, c, p))

		p.Padding = 0
		rows, _ := makeRecords(ctx, p)
		all = append(all, rows...)
	}
	return parts, all
}

func rowsIn[T any](t *testing.T, ctx context.Context, parts []*gdask.Future[[]T]) []T {
	t.Helper()
	all, err := gdask.Gather(ctx, parts)
	must(t, err)
	return slices.Concat(all...)
}

func checkReduceByKey(t *testing.T, ctx context.Context, c *gdask.Client, parts []*gdask.Future[[]record], all []record, n int) {
	t.Helper()
	want := map[recordKey][]int{}
	for _, r := range all {
		want[r.key()] = append(want[r.key()], r.Numbers...)
	}

	rows := rowsIn(t, ctx, gdask.ReduceByKey(ctx, c, byRecordKey, concatNumbers, parts, n))
	got := map[recordKey][]int{}
	for _, r := range rows {
		got[r.key()] = r.Numbers
	}
	checkEqual(t, "rows", len(rows), len(want))
	checkEqual(t, "numbers by key", got, want)
}

func TestReduceByKey_EqualsALoop(t *testing.T) {
	onEachKind(t, func(t *testing.T, ctx context.Context, c *gdask.Client) {
		parts, all := recordTable(ctx, c, 20, recordPart{Rows: 200, Keys: 300})
		for _, n := range []int{1, 3, 20} {
			checkReduceByKey(t, ctx, c, parts, all, n)
		}
		checkReduceByKey(t, ctx, c, nil, nil, 2)
		checkReduceByKey(t, ctx, c, nil, nil, 0)

		err := gdask.ReduceByKey(ctx, c, byRecordKey, dropKey, parts, 1)[0].Exception(ctx)
		checkEqual(t, "a changed key fails", strings.Contains(fmt.Sprint(err), `another "by-record-key" key`), true)
	})
}

// joinInLoop returns the results of a left join, and those of an inner one.
func joinInLoop(left, right []record) (outer, inner [][2]int) {
	byKey := map[recordKey][]record{}
	for _, r := range right {
		byKey[r.key()] = append(byKey[r.key()], r)
	}

	for _, l := range left {
		for _, r := range byKey[l.key()] {
			outer = append(outer, [2]int{l.Numbers[0], r.Numbers[0]})
			inner = append(inner, outer[len(outer)-1])
		}
		if byKey[l.key()] == nil {
			outer = append(outer, [2]int{l.Numbers[0], -1})
		}
	}
	return outer, inner
}

func byLeftNumber(pairs [][2]int) [][2]int {
	slices.SortStableFunc(pairs, func(a, b [2]int) int { return cmp.Compare(a[0], b[0]) })
	return pairs
}

func TestJoin_BroadcastsASmallTable(t *testing.T) {
	onEachKind(t, func(t *testing.T, ctx context.Context, c *gdask.Client) {
		left, leftRows := recordTable(ctx, c, 4, recordPart{Rows: 300, Keys: 200})
		for _, count := range []int{0, 6} {
			right, rightRows := recordTable(ctx, c, count, recordPart{Seed: 7, Rows: 40, Keys: 150})
			outer, inner := joinInLoop(leftRows, rightRows)

			joined := gdask.Join(ctx, c, pairNumbers, byRecordKey, left, byRecordKey, right)
			checkEqual(t, "parts", len(joined), len(left))
			checkEqual(t, "inner", rowsIn(t, ctx, joined), inner)
			checkEqual(t, "left", rowsIn(t, ctx, gdask.LeftJoin(ctx, c, pairOptionalNumbers, byRecordKey, left, byRecordKey, right)), outer)
		}
	})
}

func TestJoin_ShufflesLargeTables(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	left, leftRows := recordTable(ctx, c, 18, recordPart{Rows: 100, Keys: 900})
	right, rightRows := recordTable(ctx, c, 20, recordPart{Seed: 7, Rows: 40, Keys: 600, Padding: 50_000})
	outer, inner := joinInLoop(leftRows, rightRows)

	joined := gdask.Join(ctx, c, pairNumbers, byRecordKey, left, byRecordKey, right)
	checkEqual(t, "parts", len(joined), len(right))
	checkEqual(t, "inner", byLeftNumber(rowsIn(t, ctx, joined)), inner)

	joined = gdask.LeftJoin(ctx, c, pairOptionalNumbers, byRecordKey, left, byRecordKey, right)
	checkEqual(t, "left", byLeftNumber(rowsIn(t, ctx, joined)), outer)
}

var byRecordName = gdask.DefineKey("by-record-name", func(r record) string { return r.First })

func TestJoin_MeasuresScatteredTables(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	left, _ := recordTable(ctx, c, 1, recordPart{Rows: 1, Keys: 1})
	large := []record{{Numbers: []int{0}, Padding: strings.Repeat("x", 20<<20)}}
	right, err := gdask.Scatter(ctx, c, [][]record{large, append(large, large...)}, gdask.ScatterOptions{})
	must(t, err)

	checkEqual(t, "partitions", len(gdask.Join(ctx, c, pairNumbers, byRecordKey, left, byRecordKey, right)), 2)
}

func TestJoin_ReportsErrors(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	parts, _ := recordTable(ctx, c, 2, recordPart{Rows: 10, Keys: 5})

	err := gdask.Join(ctx, c, pairNumbers, byRecordKey, parts, byRecordName, parts)[0].Exception(ctx)
	checkEqual(t, "keys of two types fail", strings.Contains(fmt.Sprint(err), "give both the same type"), true)

	failed, _ := recordTable(ctx, c, 1, recordPart{Rows: 1, Keys: 1})
	failed = append(failed, makeRecordsTask.Submit(ctx, c, recordPart{Rows: 1})) // it panics
	for _, part := range gdask.LeftJoin(ctx, c, pairOptionalNumbers, byRecordKey, parts, byRecordKey, failed) {
		checkEqual(t, "a failed part fails the join", part.Exception(ctx) != nil, true)
	}
}

var (
	byValue    = gdask.DefineKey("by-value", func(x float64) float64 { return x })
	firstValue = gdask.Define("first-value", func(_ context.Context, xs []float64) (float64, error) { return xs[0], nil })
	leftValue  = gdask.Define("left-value", func(_ context.Context, p gdask.Pair[float64, float64]) (float64, error) { return p.First, nil })
)

var (
	errSeven   = errors.New("seven is refused")
	mergeFails = gdask.Define("merge-fails", func(_ context.Context, xs []float64) (float64, error) { return refuseSeven(xs[0]) })
	matchFails = gdask.Define("match-fails", func(_ context.Context, p gdask.Pair[float64, float64]) (float64, error) {
		return refuseSeven(p.First)
	})
)

func refuseSeven(x float64) (float64, error) {
	if x == 7 {
		return 0, errSeven
	}
	return x, nil
}

func TestKey_ErrorsNameTheRow(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	parts, err := gdask.Scatter(ctx, c, [][]float64{{1, 7, 2}}, gdask.ScatterOptions{})
	must(t, err)

	reduced := gdask.ReduceByKey(ctx, c, byValue, mergeFails, parts, 1)
	joined := gdask.Join(ctx, c, matchFails, byValue, parts, byValue, parts)
	for _, part := range slices.Concat(reduced, joined) {
		if err := part.Exception(ctx); !strings.Contains(fmt.Sprint(err), "row 7: "+errSeven.Error()) {
			t.Errorf("got %v", err)
		}
	}
}

func TestKey_NaNEqualsNothing(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	parts, err := gdask.Scatter(ctx, c, [][]float64{{math.NaN(), 1, math.NaN(), 1}}, gdask.ScatterOptions{})
	must(t, err)

	checkEqual(t, "groups", fmt.Sprint(rowsIn(t, ctx, gdask.ReduceByKey(ctx, c, byValue, firstValue, parts, 1))), "[NaN 1 NaN]")
	checkEqual(t, "pairs", rowsIn(t, ctx, gdask.Join(ctx, c, leftValue, byValue, parts, byValue, parts)), []float64{1, 1, 1, 1})
}

var takeValue = gdask.Define("take-value", func(_ context.Context, p gdask.Pair[float64, *float64]) (float64, error) {
	defer func() { *p.Second = -1 }()
	return *p.Second, nil
})

func TestLeftJoin_CopiesAPlainRowBehindItsPointer(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	parts, err := gdask.Scatter(ctx, c, [][]float64{{1, 1}, {1}}, gdask.ScatterOptions{})
	must(t, err)

	checkEqual(t, "values", rowsIn(t, ctx, gdask.LeftJoin(ctx, c, takeValue, byValue, parts[:1], byValue, parts[1:])), []float64{1, 1})
}

type priceList struct {
	Shop   float64
	Prices map[int]int
}

var (
	byShop    = gdask.DefineKey("by-shop", func(l priceList) float64 { return l.Shop })
	findPrice = gdask.Define("find-price", func(_ context.Context, p gdask.Pair[float64, priceList]) (int, error) {
		return p.Second.Prices[7], nil
	})
)

func TestJoin_WarnsOfCostlyCopies(t *testing.T) {
	ctx, c, stderr := clientWithStderr(t, oneWorkerProcess())
	list := priceList{Prices: map[int]int{}}
	for article := range 1000 {
		list.Prices[article] = article
	}

	orders, err := gdask.Scatter(ctx, c, [][]float64{make([]float64, 5000)}, gdask.ScatterOptions{})
	must(t, err)
	lists, err := gdask.Scatter(ctx, c, [][]priceList{{list}}, gdask.ScatterOptions{})
	must(t, err)

	joinUntilWarned := func(task *gdask.Task[gdask.Pair[float64, priceList], int]) (isWarned bool) {
		for i := 0; i < 30 && !isWarned; i++ {
			checkEqual(t, "prices", rowsIn(t, ctx, gdask.Join(ctx, c, task, byValue, orders, byShop, lists)), repeat(7, 5000))
			isWarned = strings.Contains(stderr.String(), `function "find-price"`)
		}
		return isWarned
	}
	checkEqual(t, "a warning with ReadOnly", joinUntilWarned(findPrice.ReadOnly()), false)
	checkEqual(t, "a warning", joinUntilWarned(findPrice), true)
}

// cancelledCalls counts the calls of awaitCancellation in its process.
var cancelledCalls atomic.Int64

func awaitCancellation(ctx context.Context, path string) (float64, error) {
	cancelledCalls.Add(1)
	err := os.WriteFile(path, nil, 0o600)
	<-ctx.Done()
	return 0, err
}

var (
	byPath     = gdask.DefineKey("by-path", func(path string) string { return path })
	awaitMatch = gdask.Define("await-match", func(ctx context.Context, p gdask.Pair[string, string]) (float64, error) {
		return awaitCancellation(ctx, p.First)
	})
	awaitMerge = gdask.Define("await-merge", func(ctx context.Context, paths []string) (string, error) {
		return paths[0], errorOf(awaitCancellation(ctx, paths[0]))
	})
	countCancelledCalls = gdask.Define("count-cancelled-calls", func(context.Context, int) (int64, error) { return cancelledCalls.Swap(0), nil })
)

func TestKey_CancellationStopsBetweenRows(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	c := newClient(t, ctx, oneWorkerProcess())

	for name, start := range map[string]func(parts []*gdask.Future[[]string]) gdask.AnyFuture{
		"Join": func(parts []*gdask.Future[[]string]) gdask.AnyFuture {
			return gdask.Join(ctx, c, awaitMatch, byPath, parts, byPath, parts)[0]
		},
		"ReduceByKey": func(parts []*gdask.Future[[]string]) gdask.AnyFuture {
			return gdask.ReduceByKey(ctx, c, byPath, awaitMerge, parts, 1)[0]
		},
	} {
		paths := []string{filepath.Join(t.TempDir(), "first"), filepath.Join(t.TempDir(), "second")}
		parts, err := gdask.Scatter(ctx, c, [][]string{paths}, gdask.ScatterOptions{})
		must(t, err)

		result := start(parts)
		waitForFile(t, ctx, paths[0])
		result.Release()
		checkEqual(t, "calls by "+name, resultOf(t, ctx, countCancelledCalls.Submit(ctx, c, 0)), 1)
	}
}
