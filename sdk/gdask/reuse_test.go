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
