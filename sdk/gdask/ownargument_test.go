package gdask_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/sysusage"
	"github.com/gdask/gdask/sdk/internal/warnings"
)

// countedValue counts how often its process has decoded it, which a copy does too.
type countedValue struct{ numbers []byte }

var decodedValues atomic.Int64

func (v countedValue) MarshalBinary() ([]byte, error) { return v.numbers, nil }

func (v *countedValue) UnmarshalBinary(b []byte) error {
	decodedValues.Add(1)
	v.numbers = b
	return nil
}

var (
	makeCounted = gdask.Define("make-counted", func(context.Context, int) (countedValue, error) { return countedValue{[]byte{7}}, nil })

	// useCounted returns the decodings since its last call, and the number, which it then changes.
	useCounted = gdask.Define("use-counted", func(_ context.Context, v countedValue) ([2]int, error) {
		defer clear(v.numbers)
		return [2]int{int(decodedValues.Swap(0)), int(v.numbers[0])}, nil
	})
)

func TestTask_DoesNotCopyWhatWasDecodedForIt(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	second := c.Annotate(gdask.Options{Workers: []string{"1"}})

	checkEqual(t, "a literal", resultOf(t, ctx, useCounted.Submit(ctx, second, countedValue{[]byte{7}})), [2]int{1, 7})

	remote := makeCounted.Submit(ctx, c.Annotate(gdask.Options{Workers: []string{"0"}}), 0)
	checkEqual(t, "the first use of an input", resultOf(t, ctx, useCounted.After(ctx, second, remote)), [2]int{1, 7})
	for range 2 {
		checkEqual(t, "a later use", resultOf(t, ctx, useCounted.After(ctx, second, remote))[1], 7)
	}
}

var spoilBoth = gdask.Define("spoil-both", func(_ context.Context, in gdask.Pair[[]int, []int]) (int, error) {
	defer clear(in.First)
	defer clear(in.Second)
	return in.First[0] + in.Second[0], nil
})

func TestTask_CopiesIfAnyInputIsShared(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	here, there := c.Annotate(gdask.Options{Workers: []string{"0"}}), c.Annotate(gdask.Options{Workers: []string{"1"}})

	local := countDown.Submit(ctx, here, 3)
	for range 2 {
		checkEqual(t, "local first", resultOf(t, ctx, gdask.AfterBoth(ctx, here, spoilBoth, local, countDown.Submit(ctx, there, 3))), 4)
		checkEqual(t, "local last", resultOf(t, ctx, gdask.AfterBoth(ctx, here, spoilBoth, countDown.Submit(ctx, there, 3), local)), 4)
	}
}

var spoilAndFail = gdask.Define("spoil-and-fail", func(_ context.Context, in gdask.Pair[[]float64, step]) (float64, error) {
	defer clear(in.First)
	_, err := act.Call(context.Background(), in.Second)
	return in.First[0], err
})

func TestTask_RetryGetsTheOriginalArgument(t *testing.T) {
	onEachKind(t, func(t *testing.T, ctx context.Context, c *gdask.Client) {
		for _, n := range lengthsOfEachEncoding {
			numbers := make([]float64, n)
			numbers[0] = 7

			arg := gdask.Pair[[]float64, step]{First: numbers, Second: countedStep(t, "fail twice")}
			checkEqual(t, "the first number", resultOf(t, ctx, spoilAndFail.With(gdask.Options{Retries: 2}).Submit(ctx, c, arg)), 7)
		}
	})
}

var (
	makeLookupTable = gdask.Define("make-lookup-table", func(_ context.Context, n int) (map[string]int, error) {
		table := map[string]int{}
		for i := range n {
			table[strconv.Itoa(i)] = i
		}
		return table, nil
	})
	lookUp = gdask.Define("look-up", func(_ context.Context, in gdask.Pair[map[string]int, string]) (int, error) {
		return in.First[in.Second], nil
	})
)

func TestTask_WarnsOfCostlyCopies(t *testing.T) {
	ctx, owner := twoWorkerProcesses(t)
	stderr := newLineBuffer()
	c, err := gdask.NewClient(ctx, owner.Cluster(), gdask.ClientOptions{Stderr: stderr})
	must(t, err)
	defer c.Close()

	explained := func() string {
		lines, err := c.Admin().Explain(ctx, "look-up", "look")
		must(t, err)
		checkEqual(t, "another function is explained", strings.Contains(fmt.Sprint(lines["look"]), "ReadOnly"), false)
		return fmt.Sprint(lines["look-up"])
	}

	table := makeLookupTable.Submit(ctx, c, 100_000)
	useOnBothWorkers := func(task *gdask.Task[gdask.Pair[map[string]int, string], int], calls int) {
		for i := range calls {
			on := c.Annotate(gdask.Options{Workers: []string{strconv.Itoa(i % 2)}})
			checkEqual(t, "the value", resultOf(t, ctx, gdask.AfterWith(ctx, on, task, table, "5")), 5)
		}
	}

	useOnBothWorkers(lookUp.ReadOnly(), 120)
	checkEqual(t, "warnings with ReadOnly", strings.Count(explained(), "ReadOnly"), 0)

	// Each copy is slow under the race detector, so the test makes only as many as it needs.
	for !strings.Contains(stderr.String(), "ReadOnly") {
		useOnBothWorkers(lookUp, 2)
	}
	useOnBothWorkers(lookUp, 10) // for the other worker to warn too
	checkEqual(t, "warnings in the explanation", strings.Count(explained(), "ReadOnly"), 1)
	must(t, c.Close())
	checkEqual(t, "warnings", strings.Count(stderr.String(), `function "look-up"`), 1)
}

// keepBusy uses CPU time until its process has used the given amount in all.
var keepBusy = gdask.Define("keep-busy", func(_ context.Context, total time.Duration) (used time.Duration, err error) {
	for used < total && err == nil {
		used, err = sysusage.CPUTime(os.Getpid())
	}
	return used, err
})

func TestTask_DoesNotWarnOfMinorCopies(t *testing.T) {
	ctx, c, stderr := clientWithStderr(t, oneWorkerProcess())
	table := makeLookupTable.Submit(ctx, c, 100_000)

	start, err := keepBusy.Do(ctx, c, 4*time.Second)
	must(t, err)
	for copying := time.Duration(0); copying < 250*time.Millisecond; {
		resultOf(t, ctx, gdask.AfterWith(ctx, c, lookUp, table, "5"))
		now, err := keepBusy.Do(ctx, c, 1)
		must(t, err)
		copying = now - start
	}

	must(t, errorOf(keepBusy.Do(ctx, c, 1)))
	checkEqual(t, "warnings", stderr.String(), "")
}

type datedRow struct {
	Day   time.Time
	Due   *time.Time
	Notes map[time.Time]any
}

// Each task loads the zone again, and so has its own Location.
var makeDatedRows = gdask.Define("make-dated-rows", func(_ context.Context, seed uint64) (rows []datedRow, _ error) {
	zone, err := time.LoadLocation("Asia/Kathmandu")
	random := rand.New(rand.NewPCG(seed, 0))
	day := func() time.Time { return time.Date(2026, 3, 1+random.IntN(5), 0, 0, 0, 0, zone) }

	for range 100 {
		var row datedRow
		switch seed % 4 { // one kind of place for each part, so that none hides the others
		case 0:
			row.Day = day()
		case 1:
			row.Due = new(day())
		case 2:
			row.Notes = map[time.Time]any{day(): nil}
		case 3:
			row.Notes = map[time.Time]any{{}: day()}
		}
		rows = append(rows, row)
	}
	return rows, err
})

var countDays = gdask.Define("count-days", func(_ context.Context, parts [][]datedRow) (int, error) {
	days := map[time.Time]bool{}
	for _, part := range parts {
		for _, row := range part {
			days[row.Day] = true
			if row.Due != nil {
				days[*row.Due] = true
			}
			for day, note := range row.Notes {
				noted, _ := note.(time.Time)
				days[day] = true
				days[noted] = true
			}
		}
	}

	delete(days, time.Time{})
	return len(days), nil
})

func TestTask_EqualTimesAreEqualInAnyPlacement(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	random := rand.New(rand.NewPCG(4, 5))

	for round := range 12 {
		anywhere := func() *gdask.Client {
			workers := 1 + min(round, 1) // the first round uses only one
			return c.Annotate(gdask.Options{Workers: []string{strconv.Itoa(random.IntN(workers))}})
		}

		var parts []*gdask.Future[[]datedRow]
		for seed := range uint64(8) {
			parts = append(parts, makeDatedRows.Submit(ctx, anywhere(), seed))
		}
		checkEqual(t, "days", resultOf(t, ctx, gdask.AfterAll(ctx, anywhere(), countDays, parts)), 5)
		checkEqual(t, "days without a copy", resultOf(t, ctx, gdask.AfterAll(ctx, anywhere(), countDays.ReadOnly(), parts)), 5)
	}
}

type zonedState struct{ Days [2]time.Time }

var latestZonedState *zonedState

func (c *zonedState) IsOriginal() bool { return c == latestZonedState }

var newZonedState = gdask.ActorFunc[*zonedState]("new-zoned-state", func() *zonedState {
	latestZonedState = &zonedState{}
	for i := range latestZonedState.Days {
		latestZonedState.Days[i] = time.Now().In(time.FixedZone("Twice", 60))
	}
	return latestZonedState
})

func TestActor_IsNotCopiedForItsZones(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	isOriginal, err := gdask.Call[bool](ctx, resultOf(t, ctx, newZonedState.Submit(c)), "IsOriginal").Result(ctx)
	must(t, err)
	checkEqual(t, "the actor is what its function returned", isOriginal, true)
}

var yearOf = gdask.Define("year-of", func(_ context.Context, t time.Time) (int, error) { return t.Year(), nil })

// On a shared cluster, the workers may have warned an earlier run.
func TestTask_ClientWarnsOfANamedZone(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)

	// A process keeps the first Location of each zone, so this must not be one of randomvalues.Zones.
	for name, want := range map[string]bool{"Asia/Seoul": true, "UTC": false, "Local": false} {
		zone, err := time.LoadLocation(name)
		must(t, err)
		must(t, errorOf(yearOf.Do(ctx, c, time.Now().In(zone))))

		checkEqual(t, "a warning about "+name, warnings.WasShown("gdask: warning: a time in zone "+name+" that is sent to another "+
			"process is not equal (==) to the same time made there, so lookups can miss it; compare with Equal, or send t.UTC()"), want)
	}
}

var nextState = gdask.Define("next-state", func(_ context.Context, n int) ([]byte, error) { return make([]byte, n), nil })

func TestFuture_DroppedOnesAreReleasedAsTheyGrow(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	c := newClient(t, ctx, oneWorkerProcess())
	defer debug.SetGCPercent(debug.SetGCPercent(-1))

	first := nextState.Submit(ctx, c, 8<<20).Key()
	for range 500 {
		must(t, nextState.Submit(ctx, c, 8<<20).Exception(ctx))

		lines, err := c.Admin().Explain(ctx, first)
		must(t, err)
		if strings.Contains(fmt.Sprint(lines[first]), "forgotten") {
			return
		}
	}
	t.Error("the first result is still in the cluster")
}
