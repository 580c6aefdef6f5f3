package gdask_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

// stands blocks in standsHere until cancelled, so that function appears in its stack.
var stands = gdask.Func[string]("standsHere", func(ctx context.Context, mark string) (string, error) {
	return "", standsHere(ctx, mark)
})

// standsHere writes the marker file itself, so once the file exists it is guaranteed to
// be on the stack.
func standsHere(ctx context.Context, mark string) error {
	if err := os.WriteFile(mark, nil, 0o600); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

func TestOperations(t *testing.T) {
	for name, o := range clusterKinds {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 60*time.Second)
			c := newClient(t, ctx, o)
			t.Run("story", func(t *testing.T) { testStory(t, ctx, c) })
			t.Run("call stack", func(t *testing.T) { testCallStack(t, ctx, c) })
			t.Run("explain", func(t *testing.T) { testExplain(t, ctx, c) })
			t.Run("logs", func(t *testing.T) { testLogs(t, ctx, c) })
			t.Run("versions", func(t *testing.T) { testVersions(t, ctx, c) })
			t.Run("dump", func(t *testing.T) { testDump(t, ctx, c) })
			t.Run("report", func(t *testing.T) { testPerformanceReport(t, ctx, c) })
			t.Run("scheduler file", func(t *testing.T) { testSchedulerFile(t, ctx, c) })
		})
	}
}

func testStory(t *testing.T, ctx context.Context, c *gdask.Client) {
	f := inc.Submit(c, 41)
	if _, err := f.Result(ctx); err != nil {
		t.Fatal(err)
	}

	rows, err := c.Admin().Story(ctx, f)
	if err != nil {
		t.Fatal(err)
	}

	var text strings.Builder
	where := map[string]bool{}
	for i, r := range rows {
		where[r.Where] = true
		fmt.Fprintln(&text, r)
		if r.Key != f.Key() || (i > 0 && r.Time.Before(rows[i-1].Time)) {
			t.Errorf("row %d: %v", i, r)
		}
	}

	for _, want := range []string{
		"scheduler " + f.Key() + ": released > waiting (update-graph)", "processing > memory (task-finished)",
		"ready > executing", "executing > memory (run-ended)",
	} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("no %q in\n%s", want, &text)
		}
	}

	if len(where) != 2 {
		t.Errorf("rows of %v, want the scheduler and one worker", where)
	}
	if by, err := c.Admin().Story(ctx, "run-ended"); err != nil || len(by) == 0 {
		t.Errorf("by stimulus: %v, %v", by, err)
	}
	if _, err := c.Admin().Story(ctx); err == nil {
		t.Error("Story needs no argument")
	}
	if _, err := c.Admin().Story(ctx, 7); err == nil || !strings.Contains(err.Error(), "invalid Story argument of type int") {
		t.Error(err)
	}
}

func testCallStack(t *testing.T, ctx context.Context, c *gdask.Client) {
	mark := filepath.Join(t.TempDir(), "mark")
	f := stands.Submit(c, mark)
	defer f.Cancel()

	waitForFile(t, ctx, mark)
	for name, tasks := range map[string][]any{"by future": {f}, "by key": {f.Key()}, "all": nil} {
		stacks, err := c.Admin().CallStack(ctx, tasks...)
		if err != nil || len(stacks) != 1 || stacks[0].Key != f.Key() || !strings.Contains(stacks[0].Stack[0], "standsHere") {
			t.Errorf("%s: %v, %v", name, stacks, err)
		}
	}

	if _, err := c.Admin().CallStack(ctx, "no-such-key"); err == nil || !strings.Contains(err.Error(), "no-such-key") {
		t.Error(err)
	}
}

func testExplain(t *testing.T, ctx context.Context, c *gdask.Client) {
	mark := filepath.Join(t.TempDir(), "mark")
	f := stands.Submit(c, mark)
	defer f.Cancel()

	waitForFile(t, ctx, mark)
	reason, err := c.Admin().Explain(ctx, f, "standsHere-ot")
	if err != nil || len(reason) != 2 || !strings.Contains(reason[f.Key()][0], "is processing on") ||
		!strings.Contains(reason["standsHere-ot"][0], "is unknown") {
		t.Errorf("%v, %v", reason, err)
	}
}

func testLogs(t *testing.T, ctx context.Context, c *gdask.Client) {
	lines, err := c.Admin().SchedulerLogs(ctx, 2)
	if err != nil || len(lines) != 2 || lines[0].Level == "" {
		t.Errorf("%v, %v", lines, err)
	}

	logs, err := c.Admin().WorkerLogs(ctx, gdask.LogQuery{N: 1})
	if err != nil || len(logs) != 2 {
		t.Fatalf("%v, %v", logs, err)
	}

	all := c.Cluster().(*cluster.LocalCluster).Logs()
	for address, l := range logs {
		if len(l) != 1 || !strings.Contains(l[0].Text, " - ") {
			t.Errorf("%s: %v", address, l)
		}
		if len(all[address]) == 0 || all["Scheduler"] == nil || all["Cluster"] == nil {
			t.Errorf("logs of the cluster: %v", all)
		}

		some, err := c.Admin().WorkerLogs(ctx, gdask.LogQuery{Workers: []string{address}})
		if err != nil || len(some) != 1 {
			t.Errorf("%v, %v", some, err)
		}
	}
}

func testVersions(t *testing.T, ctx context.Context, c *gdask.Client) {
	v, err := c.Admin().Versions(ctx)
	if err != nil || len(v.Workers) != 2 {
		t.Fatalf("%v, %v", v, err)
	}

	roles := []map[string]any{v.Client, v.Scheduler}
	for _, w := range v.Workers {
		roles = append(roles, w)
	}

	for _, r := range roles {
		if packages, _ := r["packages"].(map[string]any); packages["go"] == nil || r["host"] == nil {
			t.Errorf("%v", r)
		}
	}
}

func testDump(t *testing.T, ctx context.Context, c *gdask.Client) {
	f := inc.Submit(c, 1)
	if _, err := f.Result(ctx); err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	name, err := c.Admin().DumpClusterState(ctx, filepath.Join(dir, "d.json"), gdask.DumpOptions{})
	if err != nil || name != filepath.Join(dir, "d.json") {
		t.Fatal(name, err)
	}

	b, err := os.ReadFile(name)
	if err != nil || strings.Count(string(b), `"`+f.Key()+`": {`) != 2 || !strings.Contains(string(b), `"transition_log"`) {
		t.Errorf("%v in\n%s", err, b)
	}
	if _, err := c.Admin().DumpClusterState(ctx, "d", gdask.DumpOptions{OnScheduler: true}); err == nil ||
		!strings.Contains(err.Error(), "scheduler.dump-directory") {
		t.Error(err)
	}
}

func TestDump_OnScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := testContext(t, time.Minute)
		dir := t.TempDir()
		o := clusterKinds["threads"]
		o.Scheduler.DumpDirectory = dir

		c := newClient(t, ctx, o)
		name, err := c.Admin().DumpClusterState(ctx, "d", gdask.DumpOptions{OnScheduler: true, Format: "json"})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Error(err)
		}
	})
}

func testPerformanceReport(t *testing.T, ctx context.Context, c *gdask.Client) {
	stream, err := c.Admin().StartTaskStream(ctx)
	if err != nil {
		t.Fatal(err)
	}

	file := filepath.Join(t.TempDir(), "report.html")
	err = c.Admin().PerformanceReport(ctx, file, func(ctx context.Context) error {
		a := inc.With(gdask.Options{Impure: true, Workers: []string{"0"}}).Submit(c, 1)
		b := inc.With(gdask.Options{Impure: true, Workers: []string{"1"}}).Submit(c, 2)
		_, err := add.With(gdask.Options{Impure: true}).Submit(c, a, b).Result(ctx)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	html, err := os.ReadFile(file)
	if err != nil || !strings.Contains(string(html), "<rect ") || !strings.Contains(string(html), "explain_test.go:") {
		t.Errorf("%v in\n%s", err, html)
	}

	runs, err := stream.Runs(ctx)
	if err != nil || len(runs) != 3 {
		t.Fatalf("%v, %v", runs, err)
	}
	if p := runs[2].Phases; len(p) != 2 || p[0].Action != "transfer" || p[0].Source == "" || p[0].Source == runs[2].Worker {
		t.Errorf("the phases have no transfer: %+v", p)
	}

	for _, r := range runs {
		p := r.Phases[len(r.Phases)-1]
		if r.Erred || r.Worker == "" || r.Type != "int" || p.Action != "compute" || p.Stop.Before(p.Start) || p.Start.IsZero() {
			t.Errorf("%+v", r)
		}
	}
}

func testSchedulerFile(t *testing.T, ctx context.Context, c *gdask.Client) {
	path := filepath.Join(t.TempDir(), "scheduler.json")
	found := make(chan error, 1)
	if strings.HasPrefix(c.SchedulerAddress(), "inproc") {
		found <- nil // no other client can connect to this address
	} else {
		go func() { // waits for the file
			other, err := gdask.NewClient(ctx, gdask.ClientOptions{SchedulerFile: path, NotDefault: true})
			if err == nil {
				err = other.Admin().WriteSchedulerFile(ctx, path+"2")
				if err == nil || !strings.Contains(err.Error(), "already") {
					t.Errorf("a client from a file wrote another: %v", err)
				}
				err = other.Close()
			}
			found <- err
		}()
	}

	if err := c.Admin().WriteSchedulerFile(ctx, path); err != nil {
		t.Fatal(err)
	}
	if err := <-found; err != nil {
		t.Error(err)
	}
	if err := c.Admin().WriteSchedulerFile(ctx, path); err == nil || !strings.Contains(err.Error(), "already") {
		t.Errorf("the second file: %v", err)
	}

	info, err := c.Admin().SchedulerInfo(ctx)
	if err != nil || info["type"] != "Scheduler" || info["address"] != c.SchedulerAddress() {
		t.Errorf("%v, %v", info, err)
	}
}

func TestSchedulerFile_Missing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "none.json")
		_, err := gdask.NewClient(t.Context(), gdask.ClientOptions{SchedulerFile: path, Timeout: 30 * time.Millisecond})
		if err == nil || !strings.Contains(err.Error(), "scheduler file "+path) ||
			!strings.Contains(err.Error(), "--scheduler-file") {
			t.Error(err)
		}
		if _, err := gdask.NewClient(t.Context(), "tcp://127.0.0.1:1", gdask.ClientOptions{SchedulerFile: path}); err == nil ||
			!strings.Contains(err.Error(), "accepts only one of") {
			t.Error(err)
		}
	})
}

// A killed or frozen scheduler leaves its file in place until the next scheduler starts.
func TestSchedulerFile_FollowsNextScheduler(t *testing.T) {
	s, _ := startScheduler(t, t.Context())
	frozen, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer func() { must(t, frozen.Close()) }()

	path := filepath.Join(t.TempDir(), "scheduler.json")
	must(t, os.WriteFile(path, []byte(`{"address": "tcp://`+frozen.Addr().String()+`"}`), 0o600))

	written := make(chan error, 1)
	go func() {
		_, err := frozen.Accept()
		written <- errors.Join(err, os.WriteFile(path, []byte(`{"address": "`+s.Address()+`"}`), 0o600))
	}()

	c, err := gdask.NewClient(t.Context(), gdask.ClientOptions{SchedulerFile: path, Timeout: time.Minute})
	must(t, err)

	must(t, <-written)
	if c.SchedulerAddress() != s.Address() {
		t.Errorf("connected to %s, not %s", c.SchedulerAddress(), s.Address())
	}
	must(t, c.Close())
}

func TestSchedulerFile_Stale(t *testing.T) {
	path := filepath.Join(t.TempDir(), "scheduler.json")
	must(t, os.WriteFile(path, []byte(`{"address": "tcp://127.0.0.1:1"}`), 0o600))
	_, err := gdask.NewClient(t.Context(), gdask.ClientOptions{SchedulerFile: path, Timeout: 30 * time.Millisecond})
	if err == nil || !strings.Contains(err.Error(), "scheduler file "+path+", which may have been left behind by a killed scheduler") {
		t.Error(err)
	}
}
