package operate

import (
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/diagnosis"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/buildid"
	"github.com/gdask/gdask/sdk/helper/progress"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
	"github.com/gdask/gdask/sdk/status"
)

// example returns a cluster with two pools and every kind of problem.
func example() (*status.Cluster, []scaling.Pool) {
	exit := status.Exit{Worker: "cpu-0", SecondsAgo: 75, Cause: "signal: killed"}
	s := &status.Cluster{
		Exits:       status.Exits{Count: 2, Latest: []status.Exit{exit}},
		Name:        "mine",
		Build:       "exe-1",
		Address:     "tcp://10.0.0.1:8786",
		Dashboard:   "http://10.0.0.1:8787/status",
		Uptime:      200,
		Threads:     3,
		Clients:     1,
		Saturation:  0.95,
		ResultBytes: 3 << 30,
		Tasks:       status.Tasks{"processing": 3, "memory": 40, "no-worker": 1, "erred": 2, "released": 0},
		Workers: []status.Worker{
			{
				Name:        "cpu-0",
				Address:     "tcp://10.0.0.2:1",
				Status:      "running",
				Threads:     2,
				CPU:         130.4,
				Memory:      1 << 30,
				MemoryLimit: 4 << 30,
				Processing:  3,
				InMemory:    40,
				Restarts:    2,
				LastExit:    &exit,
			},
			{
				Name:         "gpu-0",
				Address:      "tcp://10.0.0.3:1",
				Status:       "paused",
				Threads:      1,
				Memory:       4 << 30,
				MemoryLimit:  4 << 30,
				Silent:       75,
				Unresponsive: true,
			},
			{Name: "gpu-1", Address: "tcp://10.0.0.3:2", Status: "paused", Memory: 4 << 30, MemoryLimit: 4 << 30},
		},
	}

	s.Reasons = s.Problems()

	return s, []scaling.Pool{
		{
			Name:        "cpu",
			Manager:     "local",
			WorkerClass: "subprocess",
			Target:      1,
			Workers:     []scaling.Worker{{Name: "cpu-0", State: scaling.Running, Address: "tcp://10.0.0.2:1"}},
		},
		{
			Name:        "gpu",
			Manager:     "slurm",
			WorkerClass: "subprocess",
			Threads:     1,
			MemoryLimit: 4 << 30,
			Target:      4,
			Adaptive:    &scaling.Adaptive{Minimum: 1, Maximum: 4, Interval: 2 * time.Second},
			Workers: []scaling.Worker{
				{Name: "gpu-0", State: scaling.Running, Address: "tcp://10.0.0.3:1"},
				{Name: "gpu-1", State: scaling.Running, Address: "tcp://10.0.0.3:2"},
				{Name: "gpu-2", State: scaling.Queued, Reason: "the partition is full"},
				{Name: "gpu-3", State: scaling.Starting},
			},
			Decisions: []scaling.Decision{{
				Time:   time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local),
				From:   2,
				To:     4,
				Reason: "40 s of work",
			}},
		},
	}
}

func TestView_Text(t *testing.T) {
	want := `Cluster:   mine
Scheduler: tcp://10.0.0.1:8786, up for 3m20s, 1 client
Dashboard: http://10.0.0.1:8787/status
Build:     exe-1, but this command is ` + string(buildid.Self()) + `
Workers:   3 with 3 threads, using 9.00 GiB of 12.0 GiB of memory
Restarts:  2 unplanned worker exits; most recently worker cpu-0, 1m15s ago: signal: killed
Tasks:     3 processing, 1 no-worker, 2 erred, 40 in memory (3.00 GiB)

POOL  RUNNING  DESIRED  SCALING           MANAGER  CLASS       REASON
cpu   1        1        manual            local    subprocess  -
gpu   2        4        adaptive, 1 to 4  slurm    subprocess  1 queued (the partition is full), 1 starting

Problems:
  worker gpu-0 has been unresponsive for 1m15s
  worker gpu-1 is paused because it is using 4.00 GiB of 4.00 GiB of memory
  the scheduler itself is busy 95% of the time
`

	s, pools := example()
	if got := newClusterView(s, pools, nil).text(0); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// Programs depend on these names, so none may be renamed or removed.
func TestView_StableJSONFields(t *testing.T) {
	s, pools := example()
	for v, want := range map[any]string{
		newClusterView(s, pools, nil): "address batches build build_warning clients configuration dashboard events finished journal longest_turn_seconds " +
			"name pools prefixes problems programs reasons result_bytes saturation share_seconds tasks tasks_per_second threads " +
			"time_seconds unexpected_exits uptime_seconds version work workers",
		&newClusterView(s, pools, nil).Pools[1]: "adaptive decisions desired manager memory_limit_bytes name reason running threads worker_class",
		newClusterView(s, pools, nil).Pools[1].Adaptive: "interval_seconds maximum maximum_cores maximum_memory_bytes " +
			"minimum minimum_cores minimum_memory_bytes target_duration_seconds wait_count",
		&newWorkerViews(s, pools)[0]: "address build class class_version cpu_percent disk_problem in_memory " +
			"last_exit managed_bytes memory_bytes memory_limit_bytes name occupancy_seconds overdue_functions pool " +
			"processing reason restarts runtime_problem silent_python silent_seconds slow slowdown spilled_bytes status threads unmanaged_bytes unresponsive",
	} {
		b, err := json.Marshal(v)
		fields := map[string]any{}
		if err = errors.Join(err, json.Unmarshal(b, &fields)); err != nil {
			t.Fatal(err)
		}

		var names []string
		for name := range fields {
			names = append(names, name)
		}

		slices.Sort(names)
		if got := strings.Join(names, " "); got != want {
			t.Errorf("%T has the fields\n%s\nwant\n%s", v, got, want)
		}
	}
}

func TestView_PendingWorkers(t *testing.T) {
	s, pools := example()
	const longReason = "the image registry.example/team/gdask:latest cannot be pulled: no such tag"
	pools[1].Workers[3].Reason = longReason

	want := `NAME   POOL  STATE                           THREADS  CPU   MEMORY                TASKS  RESULTS  ADDRESS           VERSION  BUILD  RESTARTS
cpu-0  cpu   running                         2        130%  1.00 GiB of 4.00 GiB  3      40       tcp://10.0.0.2:1  -        -      ` +
		`2, last 1m15s ago: signal: killed
gpu-0  gpu   paused, unresponsive for 1m15s  1        0%    4.00 GiB of 4.00 GiB  0      0        tcp://10.0.0.3:1  -        -      0
gpu-1  gpu   paused                          0        0%    4.00 GiB of 4.00 GiB  0      0        tcp://10.0.0.3:2  -        -      0
gpu-2  gpu   queued (the partition is full)  1        0%    0 B of 4.00 GiB       0      0        -                 -        -      0
gpu-3  gpu   starting                        1        0%    0 B of 4.00 GiB       0      0        -                 -        -      0

gpu-3:
  ` + longReason + "\n"

	text := workerTable(newWorkerViews(s, pools))
	if text != want {
		t.Errorf("got\n%s\nwant\n%s", text, want)
	}

	for line := range strings.Lines(truncate(text, 60)) {
		if n := len([]rune(strings.TrimSuffix(line, "\n"))); n > 60 {
			t.Errorf("%d columns on a terminal of 60: %s", n, line)
		}
	}
}

func TestView_Environments(t *testing.T) {
	s, pools := example()
	s.Workers[0].Environment = "own"
	if text := workerTable(newWorkerViews(s, pools)); strings.Contains(text, "ENVIRONMENT") {
		t.Errorf("no environment was sent, but got\n%s", text)
	}

	s.Workers[1].Environment = "0123456789abcdef"
	s.Workers[1].EnvironmentName = "sales"
	s.Workers[1].SwitchingTo = "own"
	if text := workerTable(newWorkerViews(s, pools)); !strings.Contains(text, "sales (0123456789ab), switching to own") {
		t.Errorf("got\n%s", text)
	}
}

func TestView_DecisionReasons(t *testing.T) {
	_, pools := example()
	v := status.NewPool(pools[1])
	want := "pool gpu: 2 of 4 workers running; scaling is adaptive, 1 to 4\n  now: 1 queued (the partition is full), " +
		"1 starting\n  03:04:05  2 to 4: 40 s of work\n"
	if got := decisionText(&v); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestTargets(t *testing.T) {
	for _, c := range []struct {
		args   string
		cores  int
		memory string
		want   []poolTarget
	}{
		{"10", 0, "", []poolTarget{{"", scaling.Target{Workers: 10}}}},
		{"cpu=10 gpu=0", 0, "", []poolTarget{{"cpu", scaling.Target{Workers: 10}}, {"gpu", scaling.Target{}}}},
		{"", 16, "", []poolTarget{{"", scaling.Target{Cores: 16}}}},
		{"gpu", 0, "1GiB", []poolTarget{{"gpu", scaling.Target{Memory: 1 << 30}}}},
	} {
		got, err := parseTargets(strings.Fields(c.args), c.cores, c.memory)
		if err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%q: %+v, %v", c.args, got, err)
		}
	}

	for args, want := range map[string]string{
		"":       "specify a value such as 10",
		"two":    "use digits, as in `gdask scale 10`; if it is a pool, write two=N",
		"gpu=x":  `invalid number of workers "gpu=x"`,
		"cpu=-1": "invalid number of workers",
		"-3":     `invalid number of workers "-3"`,
	} {
		_, err := parseTargets(strings.Fields(args), 0, "")
		if e, ok := errors.AsType[*Error](err); !ok || e.Code != ExitUsage || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", args, err, want)
		}
	}
}

func TestRanges(t *testing.T) {
	for arg, want := range map[string]poolTarget{ // Workers is the minimum, Cores the maximum
		"1:10":    {"", scaling.Target{Workers: 1, Cores: 10}},
		"gpu=0:4": {"gpu", scaling.Target{Cores: 4}},
		"2:":      {"", scaling.Target{Workers: 2}},
		":3":      {"", scaling.Target{Cores: 3}},
	} {
		pool, o, err := parseRange(arg, scaling.Adaptive{WaitCount: 7})
		if err != nil || pool != want.pool || o.Minimum != want.target.Workers || o.Maximum != want.target.Cores ||
			o.WaitCount != 7 {
			t.Errorf("%s: %q %+v, %v", arg, pool, o, err)
		}
	}

	for _, arg := range []string{"10", "5:2", "a:b", "1:0", "-1:4"} {
		if _, _, err := parseRange(arg, scaling.Adaptive{}); err == nil {
			t.Errorf("%s was accepted", arg)
		}
	}
}

func TestFind_AddressOrName(t *testing.T) {
	for arg, want := range map[string]bool{
		"tcp://10.0.0.1:8786": true,
		"unix:///tmp/s":       true,
		"localhost:8786":      true,
		"10.0.0.1:8786":       true,
		"[::1]:8786":          true,
		"node-7.example:1":    true,
		" 'node-7:1' ":        true,
		"1:10":                false,
		"10":                  false,
		"gpu=4":               false,
		"inc-5c1f":            false,
		"('sum', 1)":          false,
		"scheduler":           false,
	} {
		if isAddress(arg) != want {
			t.Errorf("%s: %v", arg, !want)
		}
	}
}

func TestFind_SingleCluster(t *testing.T) {
	a := &schedulerfile.File{Address: "tcp://a:1", Cluster: "first"}
	b := &schedulerfile.File{Address: "tcp://b:1"}
	for _, c := range []struct {
		running []*schedulerfile.File
		name    string
		want    *schedulerfile.File
		code    int
		says    string
	}{
		{running: []*schedulerfile.File{a}, want: a},
		{running: []*schedulerfile.File{a, b}, name: "first", want: a},
		{code: ExitNoCluster, says: "start a cluster with `gdask`"},
		{running: []*schedulerfile.File{a, b}, code: ExitUsage, says: "by name or address:\n  first tcp://a:1\n  tcp://b:1"},
		{running: []*schedulerfile.File{a, b}, name: "third", code: ExitNoCluster, says: `cluster "third" is not running`},
	} {
		got, err := choose(c.running, c.name)
		e, _ := errors.AsType[*Error](err)
		if got != c.want || (err != nil) != (c.code != 0) ||
			(e != nil && (e.Code != c.code || !strings.Contains(err.Error(), c.says))) {
			t.Errorf("%d running, name %q: %v, %v", len(c.running), c.name, got, err)
		}
	}
}

func TestLogs_FollowsNewLines(t *testing.T) {
	lines := func(text string) (out []gdask.LogLine) {
		for f := range strings.FieldsSeq(text) {
			out = append(out, gdask.LogLine{Text: f})
		}
		return out
	}

	for _, c := range [][3]string{
		{"", "a b", "a b"}, {"a b", "a b", ""}, {"a b", "a b c", "c"}, {"a b c", "b c d", "d"}, {"a a", "a a a", "a"}, {"a b", "x y", "x y"},
	} {
		if got := newLines(lines(c[0]), lines(c[1])); !slices.Equal(got, lines(c[2])) {
			t.Errorf("%q after %q gives %v", c[1], c[0], got)
		}
	}
}

func TestScale_Progress(t *testing.T) {
	pool := func(target, running int) []scaling.Pool {
		p := scaling.Pool{Name: "gpu", Target: target, Workers: make([]scaling.Worker, running)}
		for i := range p.Workers {
			p.Workers[i].State = scaling.Running
		}
		return []scaling.Pool{p, {Name: "cpu", Target: 7}}
	}

	targets := []poolTarget{{pool: "gpu"}}
	started := map[string]int{}
	for _, c := range []struct {
		target, running int
		want            progress.Prefix
		done            bool
	}{
		{5, 1, progress.Prefix{Name: "gpu workers started", Total: 4}, false},
		{5, 3, progress.Prefix{Name: "gpu workers started", Total: 4, Done: 2}, false},
		{5, 5, progress.Prefix{Name: "gpu workers started", Total: 4, Done: 4}, true},
		{0, 0, progress.Prefix{Name: "gpu workers stopped", Total: 1, Done: 1}, true},
	} {
		prefixes, _, done := scaleProgress(pool(c.target, c.running), targets, started)
		if len(prefixes) != 1 || prefixes[0] != c.want || done != c.done {
			t.Errorf("%d of %d: %+v, %v", c.running, c.target, prefixes, done)
		}
	}
}

// Forgotten tasks still count as done.
func TestWatch_KeepsForgottenPrefixes(t *testing.T) {
	var k prefixCounts
	k.update([]status.Prefix{{Name: "add", Tasks: status.Tasks{"processing": 2, "memory": 1, "erred": 1}, Finished: 3}})
	got := k.update([]status.Prefix{{Name: "mul", Tasks: status.Tasks{"waiting": 1}}})
	want := []progress.Prefix{{Name: "add", Total: 6, Done: 6, Erred: 1}, {Name: "mul", Total: 1}}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestWatch_OmitsEarlierWork(t *testing.T) {
	var k prefixCounts
	got := k.update([]status.Prefix{
		{Name: "persisted", Tasks: status.Tasks{"memory": 60}, Finished: 140},
		{Name: "add", Tasks: status.Tasks{"queued": 6}, Finished: 50, Progress: status.Progress{Tasks: 30, Done: 23, Erred: 1}},
	})
	if want := []progress.Prefix{{Name: "add", Total: 30, Done: 24, Erred: 1}}; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestProfile_Text(t *testing.T) {
	p := &gdask.Profile{Samples: 8, Functions: []gdask.ProfiledFunction{
		{Name: "parse", File: "load.go", Own: 5, Total: 6},
		{Name: "load", File: "load.go", Own: 1, Total: 8},
		{Name: "Sum", File: "crc.go", Own: 1, Total: 1},
	}}

	want := `SELF   TOTAL   FUNCTION  FILE
62.5%  75.0%   parse     load.go
12.5%  100.0%  load      load.go
`
	if got := profileText(p, 2); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if got := profileText(p, 0); !strings.Contains(got, "crc.go") {
		t.Errorf("not all functions are there:\n%s", got)
	}
}

func TestView_ClassVersions(t *testing.T) {
	s, pools := example()
	for i := range s.Workers {
		s.Workers[i].Class = "mycustom"
		s.Workers[i].ClassVersion = "1.2.0"
	}
	if v := newClusterView(s, pools, nil); !strings.Contains(v.text(0), "slurm    subprocess 1.2.0  1 queued") ||
		strings.Contains(v.text(0), "different versions") {
		t.Errorf("got\n%s", v.text(0))
	}

	s.Workers[2].ClassVersion = "1.10.0"
	s.Reasons = diagnosis.OfDeployment(s, pools, nil)
	want := "workers in pool gpu run different versions of mycustom: 1.10.0 (gpu-1) and 1.2.0 (gpu-0); run `gdask reload"
	if v := newClusterView(s, pools, nil); !strings.Contains(v.text(0), want) ||
		!strings.Contains(v.text(0), "subprocess 1.10.0, 1.2.0") {
		t.Errorf("got\n%s", v.text(0))
	}
	if got := workerTable(newWorkerViews(s, pools)); !strings.Contains(got, "tcp://10.0.0.3:2  1.10.0   -      0") {
		t.Errorf("got\n%s", got)
	}

	s.Workers[2].Class = "another" // different classes are not a version mismatch
	s.Reasons = diagnosis.OfDeployment(s, pools, nil)
	if v := newClusterView(s, pools, nil); strings.Contains(v.text(0), "different versions") {
		t.Errorf("got\n%s", v.text(0))
	}
}

func TestWatch_Batches(t *testing.T) {
	var k prefixCounts
	s := &status.Cluster{Batches: []status.Batch{
		{Prefix: "scans#2", State: status.BatchWaiting, Tasks: 1000},
		{Prefix: "old#1", State: status.BatchFailed, Tasks: 2, Failed: 2},
	}}
	if got := k.update(k.withBatches(s)); len(got) != 1 || got[0].Total != 1000 || got[0].Done != 0 {
		t.Errorf("before the batch starts: %+v", got)
	}

	s.Prefixes = []status.Prefix{{Name: "scans#2", Finished: 997}}
	s.Batches[0].State = status.BatchFailed
	s.Batches[0].Done = 997

	s.Batches[0].Failed = 3
	if got := k.update(k.withBatches(s)); len(got) != 1 || got[0].Total != 1000 || got[0].Done != 1000 || got[0].Erred != 3 {
		t.Errorf("after it has failed: %+v", got)
	}
}

func TestVersions_OfEachClassInList(t *testing.T) {
	s := &status.Cluster{Workers: []status.Worker{
		{Name: "0", Class: "audit,gpu,pkg.Model", ClassVersion: "1.0.0,2.0.0,"},
		{Name: "1", Class: "audit,gpu,pkg.Model", ClassVersion: "1.0.0,2.1.0,"},
	}}
	versions := diagnosis.VersionsOf(s, nil)

	if got := formatVersion(s.Workers[0]); got != "audit 1.0.0, gpu 2.0.0, pkg.Model" {
		t.Errorf("the worker has %q", got)
	}

	var pool status.Pool
	pool.WorkerClass = s.Workers[0].Class
	if got := formatClasses(versions, pool); got != "audit 1.0.0, gpu 2.0.0/2.1.0, pkg.Model" {
		t.Errorf("the pool has %q", got)
	}

	if got := versions.Mismatches(); len(got) != 1 || !strings.Contains(got[0].Text, "versions of gpu: 2.0.0 (0) and 2.1.0 (1)") {
		t.Errorf("the problems are %q", got)
	}
}

func TestView_WarnsOfOtherBuilds(t *testing.T) {
	s := &status.Cluster{Build: "bbb/sdk-2", Reasons: []status.Reason{}, Workers: []status.Worker{
		{Name: "current", Class: "threadpool", Build: "bbb/sdk-2"},
		{Name: "plugin", Class: "mycustom", Build: "exe-1/sdk-2"},
		{Name: "dask"},
		{Name: "stale", Class: "threadpool", Build: "aaa/sdk-2"},
		{Name: "own", Class: "contract"},
	}}

	v := newClusterView(s, nil, nil)
	if !strings.Contains(v.BuildWarning, "builds: aaa/sdk-2 (stale); ") {
		t.Errorf("the warning is %q", v.BuildWarning)
	}
	if text := v.text(0); !strings.Contains(text, "(stale)") || len(v.Problems) > 0 {
		t.Errorf("want a warning that does not fail --check, got:\n%s", text)
	}
	if table := workerTable(newWorkerViews(s, nil)); !strings.Contains(table, "aaa/sdk-2") {
		t.Errorf("the workers are:\n%s", table)
	}
}
