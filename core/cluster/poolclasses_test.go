package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/worker"
)

// describedWorkers adds a few classes to fakeWorkers.
type describedWorkers struct{ *fakeWorkers }

func (describedWorkers) DescribeClass(_ context.Context, class string) (worker.Description, error) {
	d := worker.Description{Runtimes: []string{"go", "python"}, Capabilities: []string{pluginhandshake.CapabilityPythonNanny}}
	switch class {
	case "remote":
		return worker.Description{}, errors.New("not installed")
	case "goonly":
		return worker.Description{Runtimes: []string{"go"}}, nil
	case "old-python":
		d.Capabilities = nil
	case worker.Dask, "only-python":
		d.Runtimes = []string{"python"}
	case "sql":
		d.Runtimes = append(d.Runtimes, "sql")
		d.RuntimeSchemas = map[string]json.RawMessage{"sql": json.RawMessage("{}")}
	}

	return d, nil
}

// poolRecorder records the pools that the scheduler knows before any worker is requested.
type poolRecorder struct {
	*fakeScheduler
	pools []state.WorkerPool
}

func (r *poolRecorder) PoolLoads(ctx context.Context, pools []state.WorkerPool) ([]state.PoolLoad, error) {
	if r.pools == nil && len(pools[0].Workers) == 0 {
		r.pools = pools
	}
	return r.fakeScheduler.PoolLoads(ctx, pools)
}

// startDescribed starts and closes a cluster of fake workers.
func startDescribed(t *testing.T, o LocalOptions) (settings []poolSettings, declared []state.WorkerPool, err error) {
	t.Helper()

	synctest.Test(t, func(t *testing.T) {
		o.Logger = hclog.NewNullLogger()
		o.Workers = 1
		if o, settings, err = o.withDefaults(machine.Capacity{Cores: 1}); err != nil {
			t.Fatal(err)
		}

		workers := newFakeWorkers()
		s := &poolRecorder{fakeScheduler: &fakeScheduler{workers: workers}}
		c := newCluster(o, settings, s, describedWorkers{workers})
		c.base.managers = &fakeManager{}
		err = errors.Join(c.start(t.Context(), func() {}), c.Close())
		settings = c.base.pools
		declared = s.pools
	})

	return settings, declared, err
}

func TestPoolClasses_PreferPythonPools(t *testing.T) {
	for _, c := range []struct {
		pool            PoolOptions
		beside          string // class of the other pool
		limit, declared string
	}{
		{PoolOptions{}, "sql", "", "go python"},
		{PoolOptions{}, worker.Python, "go", "go"},
		{PoolOptions{}, worker.Dask, "go", "go"},
		{PoolOptions{Runtimes: []string{"go", "python"}}, worker.Python, "go python", "go python"},
		{PoolOptions{WorkerClass: worker.Python}, worker.Dask, "", "go python"},
		{PoolOptions{WorkerClass: "my.Class"}, worker.Python, "", "go python"},
		{PoolOptions{WorkerClass: "entry-point"}, worker.Python, "", "go python"},
		{PoolOptions{WorkerClass: "only-python"}, worker.Python, "", "python"},
		{PoolOptions{WorkerClass: "old-python"}, worker.Python, "go", ""},
		{PoolOptions{WorkerClass: "sql"}, worker.Python, "go sql", "go sql{}"},
		{PoolOptions{WorkerClass: "sql", Runtimes: []string{"sql"}}, "sql", "sql", "sql{}"},
		{PoolOptions{WorkerClass: "remote", Manager: "slurm"}, "sql", "", ""},
		{PoolOptions{WorkerClass: "remote", Manager: "slurm"}, worker.Python, "go", ""},
		{PoolOptions{WorkerClass: "remote", Manager: "slurm", Runtimes: []string{"sql"}}, worker.Python, "sql", ""},
	} {
		c.pool.Name = "a"
		settings, pools, err := startDescribed(t, LocalOptions{Pools: []PoolOptions{c.pool, {Name: "b", WorkerClass: c.beside}}})
		if err != nil || len(pools) != 2 || pools[0].Maximum != 1 || settings[0].worker.Pool != "a" {
			t.Fatalf("%+v: %v; the scheduler knows %+v", c, err, pools)
		}

		var declared []string
		for _, name := range slices.Sorted(maps.Keys(pools[0].Runtimes)) {
			declared = append(declared, name+pools[0].Runtimes[name])
		}
		if limit := settings[0].worker.Runtimes; strings.Join(limit, " ") != c.limit ||
			strings.Join(declared, " ") != c.declared {
			t.Errorf("%+v: limit %q, declared %q", c, limit, declared)
		}
	}
}

func TestPoolClasses_PythonOptInIfProgramsBanned(t *testing.T) {
	o := LocalOptions{Pools: []PoolOptions{{Name: "default"}, {Name: "listed", Runtimes: []string{"go", "python"}}}}
	o.Scheduler.Programs.Senders = "nobody"
	settings, _, err := startDescribed(t, o)
	if err != nil || !slices.Equal(settings[0].worker.Runtimes, []string{"go"}) || len(settings[1].worker.Runtimes) != 2 {
		t.Errorf("got runtimes %q and %q, %v", settings[0].worker.Runtimes, settings[1].worker.Runtimes, err)
	}
}

func TestPoolClasses_AdviceWithoutPython(t *testing.T) {
	_, _, err := startDescribed(t, LocalOptions{WorkerClass: "goonly", Worker: worker.Options{Runtimes: []string{"python"}}})
	if want := `Worker.Runtimes lists "python", but worker class goonly offers only go; if it implements`; err == nil ||
		!strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestPoolClasses_SkipPythonPreloads(t *testing.T) {
	o := LocalOptions{Pools: []PoolOptions{{Name: "go"}, {Name: "python", WorkerClass: worker.Python}}}
	o.Worker.Preload.Names = []string{"my_module", freeze.Name()}
	settings, _, err := startDescribed(t, o)
	if inGo, inPython := settings[0].worker.Preload.Names, settings[1].worker.Preload.Names; err != nil ||
		len(inGo) != 1 || len(inPython) != 2 {
		t.Errorf("%q and %q, %v", inGo, inPython, err)
	}
}

func TestPoolClasses_IsolateSecrets(t *testing.T) {
	secret := func(value string) plugins.ClassSettings {
		return plugins.ClassSettings{Config: map[string]any{"password": plugins.NewSecret(value)}}
	}

	o := LocalOptions{Pools: []PoolOptions{{WorkerClass: "a", Config: map[string]any{"key": plugins.NewSecret("of the pool")}}}}
	o.Plugins.Classes = map[string]plugins.ClassSettings{"a": secret("of the class"), "b": secret("hidden")}
	o.Plugins.Managers = map[string]plugins.ManagerSettings{"ssh": {ClassSettings: secret("hidden")}}

	text, err := encodeOptions(o) // as in a SubprocessCluster
	if err == nil {
		o, err = decodeOptions(text)
	}
	if err == nil {
		text, err = json.Marshal(jobOptions{Plugins: o.Pools[0].forJobs(o).Plugins})
	}
	if err != nil || strings.Contains(string(text), "hidden") {
		t.Fatalf("%s, %v", text, err)
	}

	job, err := parseJobOptions(string(text))
	if got, _ := configjson.Encode(job.Plugins.Classes["a"].Config, nil); string(got) != `{"key":"of the pool","password":"of the class"}` {
		t.Errorf("the job got %s, %v", got, err)
	}
}
