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
)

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

	// The scheduler handles the releases before the next submission.
	gdask.Release(slices.Concat(users, left, joined)...)
	last := makeVisitPart.Submit(ctx, c, visitPart{})
	defer last.Release()
	must(t, gdask.Wait(ctx, last))
	s, err := c.Admin().Status(ctx)
	must(t, err)
	checkEqual(t, "remaining tasks", s.Tasks.Total(), 1)
}
