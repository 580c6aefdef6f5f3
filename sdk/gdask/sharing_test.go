package gdask_test

import (
	"math"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

func TestShares_MultiplePrograms(t *testing.T) {
	testprofile.EnablePolicies(t) // fair sharing takes tasks back by stealing
	ctx := testContext(t, 90*time.Second)
	large := newClient(t, ctx, cluster.LocalOptions{Workers: 1, Threads: 2})
	const n = 2000
	futures := sleep.Map(large, repeat(200, n), sequence(n))
	defer runtime.KeepAlive(futures) // or their tasks would be cancelled
	late := futures[n/2]
	explain := func() string {
		reason, err := large.Admin().Explain(ctx, late)
		must(t, err)
		return strings.Join(reason[late.Key()], "\n")
	}
	testprofile.Eventually(t, "the large job is queued", func() bool { return strings.Contains(explain(), "is queued") })

	small, err := gdask.NewClient(ctx, large.Cluster(), gdask.ClientOptions{Weight: 2.5, NotDefault: true})
	must(t, err)
	defer func() { must(t, small.Close()) }()
	for i, c := range []*gdask.Client{small, large} {
		must(t, errorOf(inc.Submit(c, i).Result(ctx)))
	}
	if reason := explain(); !strings.Contains(reason, "is queued") {
		t.Fatalf("the small graphs waited for the large one: %s", reason)
	}

	blocking := sleep.Submit(small, 600_000, -1)
	defer blocking.Cancel()
	testprofile.Eventually(t, "explain names the other program", func() bool {
		return strings.Contains(explain(), "(weight 2.5), which has 1 task")
	})

	for _, weight := range []float64{-1, math.NaN(), math.Inf(1)} {
		if _, err := gdask.NewClient(ctx, gdask.ClientOptions{Weight: weight}); err == nil ||
			!strings.Contains(err.Error(), "ClientOptions.Weight") {
			t.Errorf("weight %v: %v", weight, err)
		}
	}
}
