package gdask_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

type userVisit struct {
	User, Number int
	Text         string
}

type visitPart struct{ Index, Rows, Bytes, AnonymousFrom int }

const knownUsers = 1000

var (
	// From AnonymousFrom on, three in four visits are by one of two users, of whom the first is not known.
	makeVisitPart = gdask.Define("make-visit-part", func(_ context.Context, p visitPart) (rows []userVisit, _ error) {
		for number := p.Index * p.Rows; number < (p.Index+1)*p.Rows; number++ {
			user := 1 + number%knownUsers
			if p.Index >= p.AnonymousFrom && number%4 < 3 {
				user = number % 4 % 2
			}
			rows = append(rows, userVisit{User: user, Number: number, Text: strings.Repeat("v", p.Bytes)})
		}
		return rows, nil
	})
	byUser = gdask.DefineKey("by-user", func(v userVisit) int { return v.User })

	// The results are as large as the left rows.
	markUnknown = gdask.Define("mark-unknown", func(_ context.Context, p gdask.Pair[userVisit, *userVisit]) (userVisit, error) {
		if p.Second == nil {
			p.First.User = -1
		}
		return p.First, nil
	})
	dropText = gdask.Define("drop-text", func(_ context.Context, rows []userVisit) ([]userVisit, error) {
		for i := range rows {
			rows[i].Text = ""
		}
		return rows, nil
	})
)

func TestLeftJoin_SpreadsFrequentKeys(t *testing.T) {
	const parts, rows = 60, 400
	ctx := testContext(t, 120*time.Second)
	c := newClient(t, ctx, cluster.LocalOptions{Workers: 2, Threads: 1, MemoryLimit: "512MiB"})
	users := makeVisitPart.Map(ctx, c, []visitPart{{Rows: knownUsers, Bytes: 34_000, AnonymousFrom: 1}})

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

	sizes, got := join(38_000, 10)
	checkEqual(t, "visits by user, in order", got, want)
	if largest := slices.Max(sizes); largest > 2*rows || len(sizes) != parts {
		t.Errorf("the largest of %d parts has %d rows", len(sizes), largest)
	}
}

var visitsAfterEvent = gdask.Define("visits-after-event", func(ctx context.Context, p visitPart) ([]userVisit, error) {
	c, err := gdask.TaskClient(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()

	if err := gdask.NewEvent(c, "joined").Wait(ctx); err != nil {
		return nil, err
	}
	return makeVisitPart.Call(ctx, p)
})

func TestJoin_WaitsOnlyUntilTheRightTableIsLarge(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	c := newClient(t, ctx, cluster.LocalOptions{Workers: 1, Threads: 4, MemoryLimit: "512MiB"})
	users := makeVisitPart.Map(ctx, c, []visitPart{{Rows: knownUsers, Bytes: 34_000, AnonymousFrom: 1}})
	users = append(users, visitsAfterEvent.Submit(ctx, c, visitPart{}))
	left := visitsAfterEvent.Map(ctx, c, []visitPart{{Index: 0, Rows: 10}, {Index: 1, Rows: 10}})

	joined := gdask.LeftJoin(ctx, c, markUnknown, byUser, left, byUser, users)
	must(t, gdask.NewEvent(c, "joined").Set(ctx))
	checkEqual(t, "rows", len(rowsIn(t, ctx, joined)), 20)
}
