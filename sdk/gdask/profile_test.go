//go:build unix

package gdask_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

// works spins in worksHere until cancelled.
var works = gdask.Func[int]("works", func(ctx context.Context) int { return 1 + worksHere(ctx) })

func worksHere(ctx context.Context) (n int) {
	for ctx.Err() == nil {
		n++
	}
	return n
}

func TestProfile_TaskFunctions(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	c := newClient(t, ctx, oneWorkerProcess())
	f := works.Submit(c)
	defer f.Cancel()

	isWorksHere := func(f gdask.ProfiledFunction) bool { return f.Name == "worksHere" && f.Total > 0 }
	testprofile.Eventually(t, "a sample of the task", func() bool {
		p, err := c.Admin().Profile(ctx, gdask.ProfileOptions{Task: "works", Start: time.Now().Add(-time.Minute)})
		must(t, err)
		if p.Samples > 0 && (p.Functions[0].Total == 0 ||
			!slices.ContainsFunc(p.Functions, func(f gdask.ProfiledFunction) bool { return f.Name == "works" })) {
			t.Errorf("the task has not its name: %+v", p)
		}
		return slices.ContainsFunc(p.Functions, isWorksHere)
	})

	for name, o := range map[string]gdask.ProfileOptions{
		"another task": {Task: "inc"},
		"a later time": {Start: time.Now().Add(time.Hour)},
		"no worker":    {Workers: []string{"none"}},
	} {
		if p, err := c.Admin().Profile(ctx, o); err != nil || p.Samples != 0 {
			t.Errorf("%s: got %+v, %v", name, p, err)
		}
	}
}

type busy struct{}

// Work spins until cancelled.
func (busy) Work(ctx context.Context) int { return worksHere(ctx) }

var newBusy = gdask.ActorFunc[busy]("busy", func() busy { return busy{} })

func TestProfile_ActorMethods(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	c := newClient(t, ctx, oneWorkerProcess())
	a, err := newBusy.Submit(c).Result(ctx)
	must(t, err)
	calling, cancel := context.WithCancel(ctx)
	call := gdask.Call[int](calling, a, "Work")

	testprofile.Eventually(t, "a sample of the method", func() bool {
		p, err := c.Admin().Profile(ctx, gdask.ProfileOptions{Task: "busy"})
		must(t, err)
		return slices.ContainsFunc(p.Functions, func(f gdask.ProfiledFunction) bool { return f.Name == "worksHere" })
	})

	cancel()
	if _, err := call.Result(ctx); err == nil {
		t.Error("the call was not cancelled")
	}
}
