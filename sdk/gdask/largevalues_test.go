package gdask_test

import (
	"bytes"
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/wire"
)

type document struct {
	Title   string
	Text    string
	Scan    []byte
	Numbers []float64
	Pages   []document
	More    map[string]any
}

var (
	sameDocument = gdask.Func[document]("large.document", func(d document) document { return d })
	sameText     = gdask.Func[string]("large.text", func(s string) string { return s })
	sameTexts    = gdask.Func[[]string]("large.texts", func(s []string) []string { return s })
	samePairs    = gdask.Func[map[int]string]("large.pairs", func(m map[int]string) map[int]string { return m })
	longError    = gdask.Func[int]("large.error", func(n int) (int, error) { return 0, errors.New(strings.Repeat("e", n)) })
)

// checkPropagated sends a value from the client to one worker, on to the other, and back.
func checkPropagated[T any](ctx context.Context, t *testing.T, c *gdask.Client, f *gdask.Function[T], v T) {
	t.Helper()

	workers := []string{"0", "1"}
	first := f.With(gdask.Options{Workers: workers[:1]}).Submit(c, v)
	got, err := f.With(gdask.Options{Workers: workers[1:]}).Submit(c, first).Result(ctx)
	if err != nil || !reflect.DeepEqual(got, v) {
		t.Errorf("a %T comes back as another one, %v", v, err)
	}

	scattered, err := gdask.Scatter(ctx, c, []T{v}, gdask.ScatterOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := scattered[0].Result(ctx); err != nil || !reflect.DeepEqual(got, v) {
		t.Errorf("a scattered %T comes back as another one, %v", v, err)
	}
}

// Lower the scheduler's msgpack size limit from 1 GiB to 1 MiB, and send larger values of
// every shape.
func TestValues_ExceedMessageLimit(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}

	ctx, cancel := context.WithTimeout(t.Context(), testprofile.Scale(5*time.Minute))
	defer cancel()

	limits := wire.Limits{MaxHeaderBytes: 1 << 20}
	local, err := cluster.Local(ctx, withProfile(cluster.LocalOptions{
		Workers:   2,
		Threads:   1,
		Scheduler: scheduler.Options{DashboardAddress: "none", Wire: wire.Settings{Limits: limits}},
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = local.Close() }()

	c, err := gdask.NewClient(ctx, local.SchedulerAddress())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()

	text := strings.Repeat("text", 1<<19)
	page := document{
		Title:   "page",
		Text:    text,
		Scan:    bytes.Repeat([]byte{1, 2}, 1<<20),
		Numbers: slices.Repeat([]float64{0.5}, 1<<18),
	}

	book := document{
		Title: "book",
		Pages: []document{page, {Title: "empty"}},
		More:  map[string]any{"a": text, "b": []any{page.Scan, "c"}},
	}
	checkPropagated(ctx, t, c, sameDocument, book)
	checkPropagated(ctx, t, c, sameText, text)
	checkPropagated(ctx, t, c, sameTexts, slices.Repeat([]string{"many small texts"}, 1<<17))

	pairs := map[int]string{}
	for i := range 1 << 17 {
		pairs[i] = "sixteen characters"
	}
	checkPropagated(ctx, t, c, samePairs, pairs)
}

// An arbitrarily long error message must not take down the worker.
func TestErrors_LongMessageKillsNoWorker(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testprofile.Scale(5*time.Minute))
	defer cancel()

	c, err := gdask.NewClient(ctx,
		withProfile(cluster.LocalOptions{Workers: 1, Threads: 1, Scheduler: scheduler.Options{DashboardAddress: "none"}}))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()

	_, err = longError.Submit(c, 20<<20).Result(ctx)
	if err == nil || !strings.Contains(err.Error(), "eee ... (4.00 MiB more)") {
		t.Errorf("got an error of %d bytes", len(err.Error()))
	}
	if got, err := sameText.Submit(c, "next").Result(ctx); got != "next" || err != nil {
		t.Errorf("the next task: %q, %v", got, err)
	}
}
