//go:build !race

// The race detector's own memory would take most of these workers' limits.

package gdask_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

func TestJoin_ExceedsTheWorkersMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("spills 600 MB")
	}

	ctx := testContext(t, 180*time.Second)
	c := newClient(t, ctx, cluster.LocalOptions{Workers: 2, Threads: 1, MemoryLimit: "200MiB"})
	left, leftRows := recordTable(ctx, c, 60, recordPart{Rows: 2000, Keys: 100_000, Padding: 4000})
	right, rightRows := recordTable(ctx, c, 20, recordPart{Seed: 70, Rows: 2000, Keys: 100_000, Padding: 4000})

	_, inner := joinInLoop(leftRows, rightRows)
	joined := gdask.Join(ctx, c, pairNumbers, byRecordKey, left, byRecordKey, right)
	checkEqual(t, "inner", byLeftNumber(rowsIn(t, ctx, joined)), inner)
	checkReduceByKey(t, ctx, c, left, leftRows, 8)
}

var (
	byNothing  = gdask.DefineKey("by-nothing", func([]byte) bool { return true })
	heavyParts = gdask.Define("heavy-parts", func(context.Context, int) ([][]byte, error) {
		return [][]byte{bytes.Repeat([]byte{1}, 8<<20)}, nil
	})
)

func TestShuffle_AdvisesOnAKeyThatCannotFit(t *testing.T) {
	if testing.Short() {
		t.Skip("spills 500 MiB")
	}

	ctx := testContext(t, 120*time.Second)
	c := newClient(t, ctx, cluster.LocalOptions{Workers: 1, Threads: 1, MemoryLimit: "200MiB"})
	parts := heavyParts.Map(ctx, c, sequence(64))
	partition := gdask.Shuffle(ctx, c, byNothing, parts, 1)[0]
	gdask.Release(parts...)

	if text := fmt.Sprint(partition.Exception(ctx)); !strings.Contains(text, "ReduceByKey") || strings.Contains(text, "chunks") {
		t.Errorf("got %s", text)
	}
}

var dropText = gdask.Define("drop-text", func(_ context.Context, rows []userVisit) ([]userVisit, error) {
	for i := range rows {
		rows[i].Text = ""
	}
	return rows, nil
})

func TestLeftJoin_SpreadsFrequentKeys(t *testing.T) {
	if testing.Short() {
		t.Skip("spills 450 MB")
	}

	const parts, rows = 60, 400
	ctx := testContext(t, 120*time.Second)
	c := newClient(t, ctx, cluster.LocalOptions{Workers: 2, Threads: 1, MemoryLimit: "256MiB"})
	users := makeVisitPart.Map(ctx, c, []visitPart{{Rows: knownUsers, Bytes: 17_000, AnonymousFrom: 1}})

	join := func(bytes, anonymousFrom int) (partSizes []int, numbersByUser map[int][]int) {
		var left []*gdask.Future[[]userVisit]
		for i := range parts {
			left = append(left, makeVisitPart.Submit(ctx, c, visitPart{i, rows, bytes, anonymousFrom}))
		}
		joined := gdask.LeftJoin(ctx, c, markUnknown, byUser, left, byUser, users)
		gdask.Release(left...)
		results := dropText.AfterEach(ctx, c, joined)
		gdask.Release(joined...)

		all, err := gdask.Gather(ctx, results)
		must(t, err)
		numbersByUser = map[int][]int{}
		for _, own := range all {
			partSizes = append(partSizes, len(own))
			for _, v := range own {
				numbersByUser[v.User] = append(numbersByUser[v.User], v.Number)
			}
		}
		return partSizes, numbersByUser
	}

	// Keys that fit stay in one part, as in earlier releases.
	sizes, want := join(100, 10)
	checkEqual(t, "parts of small rows", len(sizes), parts)
	checkEqual(t, "unknown visits", len(want[-1]), (parts-10)*rows/2)
	checkEqual(t, "they are in one part", slices.Max(sizes) >= len(want[-1]), true)

	sizes, got := join(19_000, 10)
	checkEqual(t, "visits by user, in order", got, want)
	if largest := slices.Max(sizes); largest > 2*rows || len(sizes) != parts {
		t.Errorf("the largest of %d parts has %d rows", len(sizes), largest)
	}
}
