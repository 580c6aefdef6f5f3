package gdask_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testoutput"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// The next worker process starts without the plugin's environment variable.
func TestNannyPlugin_Unregister(t *testing.T) {
	const name = "GDASK_TEST_SHADE"
	ctx := testContext(t, 90*time.Second)
	c := newClient(t, ctx, oneWorkerProcess())
	color := func() (text string) {
		t.Helper()

		if err := c.WaitForWorkers(ctx, 1); err != nil {
			t.Fatal(err)
		}

		got, err := gdask.Run(ctx, c, getenv, gdask.RunOptions{}, name)
		if err != nil || len(got) != 1 {
			t.Fatalf("%v, %v", got, err)
		}

		for _, text = range got {
		}
		return text
	}

	if err := c.Admin().RegisterNannyPlugin(ctx, envPlug, gdask.PluginOptions{Name: "shade"}, name, "grey"); err != nil {
		t.Fatal(err)
	}
	if got := color(); got != "grey" {
		t.Errorf("with the plugin it is %q", got)
	}
	if err := c.Admin().UnregisterNannyPlugin(ctx, "shade"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Admin().RestartWorkers(ctx, []string{"0"}, 0); err != nil {
		t.Fatal(err)
	}
	if got := color(); got != "" {
		t.Errorf("without the plugin it is %q", got)
	}

	if err := c.Admin().UnregisterNannyPlugin(ctx, "shade"); err == nil || !strings.Contains(err.Error(), `"shade"`) {
		t.Errorf("unregister twice: %v", err)
	}
}

// eventRecorder is a scheduler plugin that records its calls.
type eventRecorder struct {
	mu    sync.Mutex // guards the fields below
	notes []string
	keep  string // address of a worker that must not be closed
}

// currentRecorder is the running test's plugin.
var currentRecorder *eventRecorder

var recorderPlugin = gdask.Func[gdask.SchedulerPlugin]("witness-plugin", func() gdask.SchedulerPlugin { return currentRecorder })

func (w *eventRecorder) note(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.notes = append(w.notes, fmt.Sprintf(format, args...))
}

func (w *eventRecorder) has(note string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Contains(w.notes, note)
}

func (w *eventRecorder) Start(context.Context, hook.Scheduler) error {
	w.note("start")
	return nil
}
func (w *eventRecorder) BeforeClose(context.Context) error {
	w.note("before close")
	return nil
}
func (w *eventRecorder) Close(context.Context) error {
	w.note("close")
	return nil
}
func (w *eventRecorder) UpdateGraph(client string, keys []wire.Key) {
	w.note("graph of %s: %v", client, keys)
}
func (w *eventRecorder) AddWorker(address string)    { w.note("worker %s", address) }
func (w *eventRecorder) RemoveWorker(address string) { w.note("no worker %s", address) }
func (w *eventRecorder) AddClient(id string)         { w.note("client %s", id) }
func (w *eventRecorder) RemoveClient(id string)      { w.note("no client %s", id) }
func (w *eventRecorder) LogEvent(topic string, msg wire.Opaque) {
	w.note("event %s: %s", topic, msg.Text())
}
func (w *eventRecorder) ValidWorkersDownscaling(workers []string) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(workers), func(a string) bool { return a == w.keep })
}

// The events match those that Dask delivers to its scheduler plugins.
func TestSchedulerPlugins_AllEvents(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	currentRecorder = &eventRecorder{}
	w := currentRecorder
	c := newClient(t, ctx, clusterKinds["threads"])
	lc := c.Cluster().(*cluster.LocalCluster)
	if err := c.Admin().RegisterSchedulerPlugin(ctx, recorderPlugin, gdask.PluginOptions{}); err != nil {
		t.Fatal(err)
	}
	expect := func(format string, args ...any) {
		t.Helper()
		note := fmt.Sprintf(format, args...)
		testprofile.Eventually(t, note, func() bool { return w.has(note) })
	}
	expect("start")

	other, err := gdask.NewClient(ctx, lc, gdask.ClientOptions{NotDefault: true})
	if err != nil {
		t.Fatal(err)
	}
	expect("client %s", other.ID())
	f := inc.Submit(other, 5)
	expect("graph of %s: [%s]", other.ID(), f.Key())
	if err := other.LogEvent("hello", "greetings"); err != nil {
		t.Fatal(err)
	}
	expect("event greetings: hello")
	if err := other.Close(); err != nil {
		t.Fatal(err)
	}
	expect("no client %s", other.ID())

	if err := lc.Scale(3); err != nil {
		t.Fatal(err)
	}
	if err := lc.Settled(ctx); err != nil {
		t.Fatal(err)
	}

	first, third := lc.Workers()[0].Address, lc.Workers()[2].Address // retired workers are removed from the list
	expect("worker %s", third)

	w.mu.Lock()
	w.keep = third
	w.mu.Unlock()

	gone, err := c.Admin().RetireWorkers(ctx, gdask.RetireOptions{N: 3})
	if err != nil {
		t.Fatal(err)
	}
	if text := fmt.Sprint(gone); strings.Contains(text, third) || w.has("no worker "+third) {
		t.Errorf("the worker that the plugin keeps is retired: %s", text)
	}

	expect("no worker %s", first)
	if err := c.Close(); err != nil {
		t.Error(err)
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	n := len(w.notes)
	before := slices.Index(w.notes, "before close")
	if before < 0 || w.notes[n-1] != "close" || slices.Contains(w.notes[before+1:], "before close") {
		t.Errorf("the last calls are %q", w.notes[max(0, n-5):])
	}
}

// The scheduler starts the first calls of a Map while the client is preparing the rest.
func TestMap_GrowingChunks(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	currentRecorder = &eventRecorder{}
	w := currentRecorder
	c := newClient(t, ctx, clusterKinds["threads"])
	if err := c.Admin().RegisterSchedulerPlugin(ctx, recorderPlugin, gdask.PluginOptions{}); err != nil {
		t.Fatal(err)
	}

	numbers := make([]int, 200)
	for i := range numbers {
		numbers[i] = i
	}

	var keys []string
	for _, f := range inc.Map(c, numbers) {
		keys = append(keys, f.Key())
	}

	for _, part := range [][]string{keys[:64], keys[64:192], keys[192:]} {
		note := fmt.Sprintf("graph of %s: %v", c.ID(), part)
		testprofile.Eventually(t, fmt.Sprintf("a graph of %d calls", len(part)), func() bool { return w.has(note) })
	}
}

var printOut = gdask.Func[int]("print-out", func(text string) int {
	_, _ = fmt.Fprintln(os.Stdout, "out", text)
	_, _ = fmt.Fprintln(os.Stderr, "err", text)
	return 1
})

func TestSetEnviron(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	for _, color := range []string{"blue", "red"} {
		if err := c.Admin().SetEnviron(ctx, map[string]string{"GDASK_TEST_STOCK": color}); err != nil {
			t.Fatal(err)
		}
		if err := c.WaitForWorkers(ctx, 2); err != nil {
			t.Fatal(err)
		}

		got, err := gdask.Run(ctx, c, getenv, gdask.RunOptions{}, "GDASK_TEST_STOCK")
		if err != nil || len(got) != 2 {
			t.Fatalf("%v, %v", got, err)
		}

		for address, v := range got {
			if v != color {
				t.Errorf("worker %s has %q, want %q", address, v, color)
			}
		}
	}
}

func TestOutput_LocalCluster(t *testing.T) {
	ctx := testContext(t, 90*time.Second)
	for _, hidden := range []bool{false, true} {
		var out testoutput.Buffer
		o := oneWorkerProcess()
		o.Plugins.Output = &out
		o.Plugins.HideOutput = hidden

		c, err := gdask.NewClient(ctx, withProfile(o))
		must(t, err)
		_, err = printOut.Submit(c, "spoken").Result(ctx)
		must(t, err)
		must(t, c.Close())

		want := "worker 0: out spoken\nworker 0: err spoken\n"
		if hidden {
			want = ""
		}
		if out.String() != want {
			t.Errorf("hidden is %v: %q, want %q", hidden, &out, want)
		}
	}
}

// The workers are a different program and were not started by the client.
func TestOutput_RemoteCluster(t *testing.T) {
	ctx := testContext(t, 90*time.Second)
	var atCluster, atClient, atOther testoutput.Buffer
	o := clusterKinds["other program"]
	o.Plugins.Output = &atCluster

	owner := newClient(t, ctx, o)
	other, err := gdask.NewClient(ctx, owner.SchedulerAddress(), gdask.ClientOptions{Stderr: &atOther, NotDefault: true})
	must(t, err)

	for _, text := range []string{"spoken", "forwarded"} {
		c, err := gdask.NewClient(ctx, owner.SchedulerAddress(),
			gdask.ClientOptions{Stdout: &atClient, Stderr: &atClient, NotDefault: true})
		must(t, err)
		_, err = printOut.Submit(c, text).Result(ctx)
		must(t, err)
		must(t, c.Close())
		must(t, owner.Admin().ForwardOutput(ctx)) // later lines arrive twice but are shown once
	}

	must(t, other.Close())
	t.Setenv(wire.OutputShownEnv, owner.SchedulerAddress()) // as gdask run does
	c, err := gdask.NewClient(ctx, owner.SchedulerAddress(), gdask.ClientOptions{Stderr: &atOther, NotDefault: true})
	must(t, err)
	_, err = printOut.Submit(c, "said here").Result(ctx)
	must(t, err)
	must(t, c.Close())
	must(t, owner.Close())

	for what, got := range map[string]string{"the client": atClient.String(), "the cluster": atCluster.String()} {
		for _, want := range []string{"out spoken", "err spoken", "out forwarded", "err forwarded"} {
			if n := strings.Count(got, ": "+want+"\n"); n != 1 || strings.Count(got, want) != 1 {
				t.Errorf("%q appears %d times at %s:\n%s", want, n, what, got)
			}
		}
	}

	if text := atOther.String(); strings.Contains(text, "spoken") || strings.Contains(text, "said") {
		t.Errorf("clients show what others or the cluster show:\n%s", text)
	}
}

func TestForwardOutput(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	s, err := c.Subscribe("print")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	for range 2 { // the second call is a no-op
		if err := c.Admin().ForwardOutput(ctx); err != nil {
			t.Fatal(err)
		}
	}

	if _, err := printOut.Submit(c, "spoken").Result(ctx); err != nil {
		t.Fatal(err)
	}

	want := map[string]bool{"out spoken": false, "err spoken": false}
	for heard := 0; heard < 2; {
		e, err := s.Next(ctx)
		if err != nil {
			t.Fatal(err)
		}

		text := string(e.Msg.Raw)
		for line := range want {
			if strings.Contains(text, line) {
				want[line] = true
				heard++
			}
		}
	}

	if err := c.Admin().UnregisterWorkerPlugin(ctx, gdask.ForwardOutputPlugin); err != nil {
		t.Fatal(err)
	}
}

func TestForwardOutput_RequiresProcesses(t *testing.T) {
	ctx := testContext(t, 30*time.Second)
	c := newClient(t, ctx, clusterKinds["threads"])
	if err := c.Admin().ForwardOutput(ctx); err == nil || !strings.Contains(err.Error(), "use worker processes") {
		t.Errorf("got %v", err)
	}
}

// readUpload reads a file from the worker's local directory.
var readUpload = gdask.Func[string]("readUpload", func(ctx context.Context, name string) (string, error) {
	w, err := gdask.CurrentWorker(ctx)
	if err != nil {
		return "", err
	}
	b, err := os.ReadFile(filepath.Join(w.LocalDirectory(), name))
	return w.Name() + " " + string(b), err
})

func TestUploadFile_CurrentAndLaterWorkers(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}

	for name, o := range clusterKinds {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 60*time.Second)
			c := newClient(t, ctx, o)
			path := filepath.Join(t.TempDir(), "words.txt")
			for _, text := range []string{"one", "two"} {
				if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
				if err := c.Admin().UploadFile(ctx, path); err != nil {
					t.Fatal(err)
				}
				everywhere(t, ctx, c, text, "0", "1")
			}

			if err := c.Cluster().(*cluster.LocalCluster).Scale(3); err != nil {
				t.Fatal(err)
			}
			if err := c.WaitForWorkers(ctx, 3); err != nil {
				t.Fatal(err)
			}

			everywhere(t, ctx, c, "two", "2")
			if err := c.Admin().UploadFile(ctx, path+"-not"); err == nil || !strings.Contains(err.Error(), "words.txt-not") {
				t.Error(err)
			}
		})
	}
}

func everywhere(t *testing.T, ctx context.Context, c *gdask.Client, text string, workers ...string) {
	t.Helper()

	for _, w := range workers {
		got, err := readUpload.With(gdask.Options{Workers: []string{w}, Impure: true}).Submit(c, "words.txt").Result(ctx)
		if err != nil || got != w+" "+text {
			t.Errorf("worker %s: %q, %v", w, got, err)
		}
	}
}
