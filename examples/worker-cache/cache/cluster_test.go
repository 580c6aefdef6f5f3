package cache

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

// served holds the classes that a copy of the test binary can serve, by name.
var served = map[string]*worker.Class{"cache": Class}

const pluginPrefix = "gdask-plugin-worker-"

func TestMain(m *testing.M) {
	if name, ok := strings.CutPrefix(filepath.Base(os.Args[0]), pluginPrefix); ok {
		sdk.Serve(served[name])
	}

	cluster.RunTests(m)
}

// cachedCluster returns the options for clusters that share one cache. The plugin is
// another build than the test, so functions run in program hosts.
func cachedCluster(t *testing.T, name string, workers int) cluster.LocalOptions {
	t.Helper()

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	executable, err := os.ReadFile(self)
	if err != nil {
		t.Fatal(err)
	}
	executable = append(executable, "plugin"...) // changes the checksum; the loader ignores trailing bytes

	directory := t.TempDir()
	if err := os.WriteFile(filepath.Join(directory, pluginPrefix+name), executable, 0o700); err != nil {
		t.Fatal(err)
	}

	prefixes := []string{"sample", "no-value", "identity", "total", "input", "simulate"}
	settings := cluster.ClassSettings{Config: map[string]any{"directory": directory, "prefixes": prefixes}}
	return cluster.LocalOptions{
		WorkerClass: name,
		Workers:     workers,
		Threads:     1,
		Plugins:     cluster.PluginSettings{Dirs: []string{directory}, Classes: map[string]cluster.ClassSettings{name: settings}},
	}
}

// A callLog names a file with one line for each real call. As an argument, it has a type
// that only the program host knows.
type callLog struct{ Path string }

func (l callLog) add(name string) error {
	f, err := os.OpenFile(l.Path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	_, err = fmt.Fprintln(f, name)
	return err
}

// take returns the calls since the last take, sorted.
func (l callLog) take(t *testing.T) []string {
	t.Helper()

	text, err := os.ReadFile(l.Path)
	if err == nil {
		err = os.Remove(l.Path)
	}
	if err != nil {
		t.Fatal(err)
	}
	return slices.Sorted(slices.Values(strings.Fields(string(text))))
}

type order struct {
	Item string
	At   time.Time
	Note any
}

var samples = map[string]any{
	"nil":         nil,
	"nil-pointer": (*order)(nil),
	"int":         7,
	"int8":        int8(7),
	"empty":       []int{},
	"struct":      order{"tea", time.Unix(1e9, 0).UTC(), uint16(3)},
	"nested":      []any{&order{Item: "milk", At: time.Unix(0, 0).UTC()}, float32(1)},
	"numbers":     slices.Repeat([]float64{1.5}, 1<<18),
	"text":        strings.Repeat("x", 1<<21),
}

var (
	sample   = gdask.Func[any]("sample", func(l callLog, name string) (any, error) { return samples[name], l.add("sample") })
	same     = gdask.Func[bool]("same", func(name string, v any) bool { return reflect.DeepEqual(v, samples[name]) })
	noValue  = gdask.Func[any]("no-value", func(l callLog) error { return l.add("no-value") })
	identity = gdask.Func[int]("identity", func(l callLog, n int, name string) (int, error) { return n, l.add(name) })
	total    = gdask.Func[int]("total", func(l callLog, ns []int) (int, error) { return ns[0] + ns[1], l.add("total") })
)

func TestCache_GoResultsSurviveRestart(t *testing.T) {
	options := cachedCluster(t, "cache", 2)
	log := callLog{filepath.Join(t.TempDir(), "calls")}
	for run, want := range [][]string{
		slices.Concat([]string{"changed", "impure", "input", "named", "no-value"},
			slices.Repeat([]string{"sample"}, len(samples)), []string{"total", "unchanged"}),
		{"changed", "impure", "input", "named", "total"},
	} {
		t.Run(fmt.Sprint("cluster ", run), func(t *testing.T) {
			c, err := cluster.Local(t.Context(), options)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()

			client, err := gdask.NewClient(t.Context(), c)
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()

			checkSamples(t, client, log)
			checkKeys(t, client, log, run)
			if got := log.take(t); !slices.Equal(got, want) {
				t.Errorf("calls: got %v, want %v", got, want)
			}
		})
	}
}

func checkSamples(t *testing.T, client *gdask.Client, log callLog) {
	t.Helper()

	for name, want := range samples {
		future := sample.Submit(client, log, name)
		if got, err := future.Result(t.Context()); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: the client got a different %T, %v", name, got, err)
		}
		if ok, err := same.With(gdask.Options{Impure: true}).Submit(client, name, future).Result(t.Context()); !ok || err != nil {
			t.Errorf("%s: a dependent task got a different value, %v", name, err)
		}
	}

	if got, err := noValue.Submit(client, log).Result(t.Context()); got != nil || err != nil {
		t.Errorf("no value: got %v, %v", got, err)
	}
}

// checkKeys submits tasks whose keys are the same in each run, although their results differ.
func checkKeys(t *testing.T, client *gdask.Client, log callLog, run int) {
	t.Helper()

	input := identity.With(gdask.Options{Key: "input"}).Submit(client, log, run, "input")
	changed := identity.Submit(client, log, input, "changed")
	named := identity.With(gdask.Options{Key: "identity-" + strings.Repeat("0f", 16)}).Submit(client, log, 1, "named")
	for i, c := range []struct {
		future *gdask.Future[int]
		want   int
	}{
		{total.Submit(client, log, []any{changed, 10}), run + 10},
		{identity.Submit(client, log, named, "unchanged"), 1},
		{identity.With(gdask.Options{Impure: true}).Submit(client, log, 1, "impure"), 1},
	} {
		if got, err := c.future.Result(t.Context()); got != c.want || err != nil {
			t.Errorf("task %d: got %v, %v, want %d", i, got, err, c.want)
		}
	}
}
