package gdask_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

var readText = gdask.Func[string]("read-text", func(path string) (string, error) {
	data, err := os.ReadFile(path)
	return string(data), err
})

func TestDo_RunsEveryCall(t *testing.T) {
	ctx := testContext(t, time.Minute)
	c, warnings := logged(t, ctx)
	path := filepath.Join(t.TempDir(), "data")

	must(t, os.WriteFile(path, nil, 0o600))
	held := readText.Submit(c, path)
	defer held.Release()
	must(t, held.Exception(ctx))

	for _, want := range []string{"one", "two"} {
		must(t, os.WriteFile(path, []byte(want), 0o600))
		if got, err := readText.Do(ctx, c, path); got != want || err != nil {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	if text := warnings(); text != "" {
		t.Errorf("warned: %s", text)
	}
}

func TestSubmit_WarnsOnceAboutReusedResult(t *testing.T) {
	ctx := testContext(t, time.Minute)
	c, warnings := logged(t, ctx)

	first := inc.Submit(c, 1)
	defer first.Release()
	inc.Submit(c, 1)
	if text := warnings(); text != "" {
		t.Errorf("warned before the result was read: %s", text)
	}

	for range 3 {
		_, err := inc.Submit(c, 1).Result(ctx)
		must(t, err)
	}
	if text := warnings(); strings.Count(text, "use Do, Future.Release or Options.Impure") != 1 {
		t.Errorf("got %q, want one warning", text)
	}
}

func TestSubmit_RefusesNamedKeyForOtherCall(t *testing.T) {
	ctx := testContext(t, time.Minute)
	c, warnings := logged(t, ctx)
	named := inc.With(gdask.Options{Key: "x"})

	first := named.Submit(c, 1)
	for range 2 {
		if got, err := named.Do(ctx, c, 1); got != 2 || err != nil {
			t.Errorf("the same call gave %d, %v", got, err)
		}
		if _, err := named.Do(ctx, c, 5); err == nil || !strings.Contains(err.Error(), "key x already belongs to a different call") {
			t.Errorf("another call gave %v", err)
		}
	}

	mapped := inc.With(gdask.Options{Keys: []string{"x", "y"}}).Map(c, []int{5, 6})
	if _, err := mapped[0].Result(ctx); err == nil {
		t.Error("Map was not refused")
	}
	if got, err := gdask.Gather(ctx, []*gdask.Future[int]{first, mapped[1]}); err != nil || got[0] != 2 || got[1] != 7 {
		t.Errorf("the other futures gave %v, %v", got, err)
	}

	first.Release()
	if got, err := named.Do(ctx, c, 5); got != 6 || err != nil {
		t.Errorf("after the release, the call gave %d, %v", got, err)
	}
	if text := warnings(); strings.Contains(text, "reuses") {
		t.Errorf("warned of a named key: %s", text)
	}
}

func TestGraph_RefusesNamedInputForOtherCall(t *testing.T) {
	ctx := testContext(t, time.Minute)
	c, _ := logged(t, ctx)

	persist := func(x int) (*gdask.Future[any], error) {
		g := gdask.NewGraph()
		g.Set("x", inc.Delay(x))
		g.Set("random", inc.Delay(inc.With(gdask.Options{Impure: true}).Delay(1)))
		g.Set("y", inc.Delay(gdask.KeyOf[int]("x")))
		futures, err := g.Persist(c, "y", "random")
		must(t, err)
		t.Cleanup(func() { gdask.Release(futures...) })

		_, err = gdask.Gather(ctx, futures)
		return futures[0], err
	}

	first, err := persist(1)
	must(t, err)
	_, err = persist(1)
	must(t, err)
	if _, err := persist(2); err == nil || !strings.Contains(err.Error(), "key x already") {
		t.Errorf("got %v", err)
	}
	_, err = first.Result(ctx)
	must(t, err)
}
