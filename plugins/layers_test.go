//go:build unix

package plugins

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/comm/transports"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

// realClassArg makes the test binary serve a class whose workers join a scheduler.
const realClassArg = "real-class"

// realClass writes its process ID to a file, and its index and variables after that.
type realClass struct {
	worker.Passthrough

	File   string `json:"file"`
	Refuse string `json:"refuse"`
	Hangs  bool   `json:"hangs"`
}

func (c *realClass) Observe(worker.Outcome) error {
	if c.Hangs {
		select {}
	}
	return nil
}

func (c *realClass) Setup(ctx context.Context) error {
	if c.Refuse != "" {
		return errors.New("the server rejected " + c.Refuse)
	}

	fmt.Println("last words of", filepath.Base(c.File))
	info := worker.InfoFrom(ctx)
	text := fmt.Sprintf("%d index=%d own=%s tasks=%s", os.Getpid(), info.Index, os.Getenv("OF_INNER"), info.Environment["OF_INNER"])
	return os.WriteFile(c.File, []byte(text), 0o600)
}

func init() {
	if slices.Contains(os.Args, realClassArg) {
		sdk.Serve(worker.New("real", func(c *realClass) (worker.Executor, error) { return c, nil }, worker.NoExecute()))
		os.Exit(0)
	}
}

// layerFixture provides the classes outer and inner, and a scheduler.
type layerFixture struct {
	*fixture
	dir     string
	options worker.StartOptions
}

func newLayerFixture(t *testing.T) *layerFixture {
	t.Helper()

	set, err := transports.Default()
	must(t, err)
	s, err := scheduler.New(scheduler.Options{Listen: []string{"tcp://127.0.0.1:0"}, Transports: set})
	must(t, err)
	must(t, s.Start(t.Context()))
	t.Cleanup(func() { must(t, s.Close(context.Background())) })

	f := &layerFixture{fixture: newFixture(t, nil), dir: t.TempDir()}
	f.options = worker.StartOptions{Scheduler: s.Address(), NThreads: 1}
	f.options.LocalDirectory = f.dir

	for _, name := range []string{"outer", "inner"} {
		class := f.classes["mycustom"]
		class.Args = []string{realClassArg}
		class.Config = map[string]any{"file": filepath.Join(f.dir, name)}
		class.Env = map[string]string{"OF_" + strings.ToUpper(name): "yes"}

		f.classes[name] = class
		f.catalog.Commands[name] = class.Command
	}
	return f
}

func (f *layerFixture) startList(t *testing.T, list string) (worker.Handle, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	return f.StartWorker(ctx, list, false, f.options)
}

// setupOf returns what the latest process of a class has recorded.
func (f *layerFixture) setupOf(t *testing.T, class string) (pid int, seen string) {
	t.Helper()

	text, err := os.ReadFile(filepath.Join(f.dir, class))
	must(t, err)
	number, seen, _ := strings.Cut(string(text), " ")
	pid, err = strconv.Atoi(number)
	must(t, err)
	return pid, seen
}

func TestLayers_AreSupervisedWithEngine(t *testing.T) {
	f := newLayerFixture(t)
	f.frozenAfter = 500 * time.Millisecond

	_, err := f.startList(t, "inner") // takes the first device
	must(t, err)
	w, err := f.startList(t, "outer,inner")
	must(t, err)

	if _, seen := f.setupOf(t, "outer"); seen != "index=1 own= tasks=yes" {
		t.Errorf("the layer saw %s", seen)
	}

	for signal, want := range map[unix.Signal]string{
		unix.SIGKILL: "worker class outer exited (signal: killed)",
		unix.SIGSTOP: "worker class outer was frozen",
	} {
		layer, _ := f.setupOf(t, "outer")
		engine := w.Pid()
		must(t, unix.Kill(layer, signal))

		report := f.report(t)
		if !strings.Contains(report.Cause, want) || !strings.Contains(strings.Join(report.LastLog, "\n"), "last words of outer") {
			t.Errorf("after %v, the report is %+v", signal, report)
		}

		gone(t, layer)
		gone(t, engine)
		must(t, w.(*supervisedWorker).supervisor.AwaitReady(t.Context()))
	}

	layer, _ := f.setupOf(t, "outer")
	must(t, w.Stop(t.Context(), "test"))
	gone(t, layer)

	if len(f.reports) > 0 {
		t.Errorf("stopping caused the report %+v", <-f.reports)
	}
}

func TestLayers_HideSecretsInEngineErrors(t *testing.T) {
	f := newLayerFixture(t)
	f.classes["outer"].Config["refuse"] = NewSecret("open sesame")

	_, err := f.startList(t, "outer,inner")
	if err == nil || !strings.Contains(err.Error(), "worker class outer: setup: ") || !strings.HasSuffix(err.Error(), "rejected <redacted>") {
		t.Errorf("got %v", err)
	}
}

func TestLayers_SettingsHashCoversSecrets(t *testing.T) {
	f := newLayerFixture(t)
	hashWith := func(token string) string {
		f.classes["inner"].Config["token"] = NewSecret(token)
		hash, err := f.settingsHash("inner")
		must(t, err)
		return hash
	}

	if first := hashWith("a"); first != hashWith("a") || first == hashWith("b") {
		t.Error("the hash does not follow the secret's value")
	}
}

func TestLayers_HangIsReportedAsFrozen(t *testing.T) {
	f := newLayerFixture(t)
	f.frozenAfter = 500 * time.Millisecond
	f.classes["outer"].Config["hangs"] = true

	w, err := f.startList(t, "outer,inner")
	must(t, err)
	layer, _ := f.setupOf(t, "outer")

	client, err := gdask.NewClient(t.Context(), f.options.Scheduler)
	must(t, err)
	defer client.Close()

	future := gdask.Runtime[any]("command").Submit(client, map[string]any{"args": []string{"true"}})
	defer future.Release()

	report := f.report(t)
	if report.Reason != "frozen" || !strings.Contains(report.Cause, "worker class outer was frozen: it does not respond") {
		t.Errorf("the report is %+v", report)
	}

	gone(t, layer)
	_ = w.Stop(t.Context(), "test") // it may be restarting
}
