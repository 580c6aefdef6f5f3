//go:build !race

// The race detector's own memory would take most of these workers' limits.

package gdask_test

import (
	"bytes"
	"context"
	"fmt"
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
