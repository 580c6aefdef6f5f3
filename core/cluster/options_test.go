package cluster

import (
	"bytes"
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/worker"
)

func TestOptions_FitMachine(t *testing.T) {
	eight := machine.Capacity{Cores: 8, Memory: 8 << 30}
	listen := func(address string) scheduler.Options { return scheduler.Options{Listen: []string{address}} }
	for name, c := range map[string]struct {
		options          LocalOptions
		class, listen    string
		workers, threads int
		memory           int64
	}{
		"no options":      {LocalOptions{}, "subprocess", "tcp://127.0.0.1:0", 4, 2, 2 << 30},
		"in this process": {LocalOptions{WorkerClass: worker.Threadpool}, "threadpool", "inproc://", 1, 8, 8 << 30},
		"Dask's Worker":   {LocalOptions{WorkerClass: "distributed.Worker"}, "threadpool", "inproc://", 1, 8, 8 << 30},
		"Dask's Nanny":    {LocalOptions{WorkerClass: "Nanny"}, "subprocess", "tcp://127.0.0.1:0", 4, 2, 2 << 30},
		"a plugin":        {LocalOptions{WorkerClass: "mycustom", Workers: 2}, "mycustom", "tcp://127.0.0.1:0", 2, 4, 4 << 30},
		"in this process, with clients": {
			LocalOptions{WorkerClass: worker.Threadpool, Scheduler: listen("tcp://127.0.0.1:8786")},
			"threadpool",
			"tcp://127.0.0.1:8786",
			1,
			8,
			8 << 30,
		},
		"two workers in this process": {
			LocalOptions{WorkerClass: worker.Threadpool, Workers: 2, MemoryLimit: "0"},
			"threadpool",
			"inproc://",
			2,
			4,
			0,
		},
		"no processes": {LocalOptions{Processes: new(false)}, "threadpool", "inproc://", 1, 8, 8 << 30},
		"processes in spite of a class": {
			LocalOptions{Processes: new(true), WorkerClass: "Worker"},
			"subprocess",
			"tcp://127.0.0.1:0",
			4,
			2,
			2 << 30,
		},
		"threads are given": {LocalOptions{Threads: 1}, "subprocess", "tcp://127.0.0.1:0", 8, 1, 1 << 30},
		"empty": {
			LocalOptions{Workers: NoWorkers, MemoryLimit: "1 GiB"},
			"subprocess",
			"tcp://127.0.0.1:0",
			0,
			8,
			1 << 30,
		},
	} {
		o, pools, err := c.options.withDefaults(eight)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}

		p := pools[0]
		if p.WorkerClass != c.class || o.Scheduler.Listen[0] != c.listen || p.Workers != c.workers ||
			p.worker.NThreads != c.threads || p.worker.MemoryLimit != c.memory {
			t.Errorf("%s: %d workers of class %s with %d threads and %d bytes, scheduler at %s; want %+v",
				name, p.Workers, p.WorkerClass, p.worker.NThreads, p.worker.MemoryLimit, o.Scheduler.Listen[0], c)
		}
	}
}

func TestOptions_Invalid(t *testing.T) {
	for want, o := range map[string]LocalOptions{
		"Scheduler.Listen uses inproc, which worker processes cannot connect to": {Scheduler: scheduler.Options{Listen: []string{"inproc://"}}},
		`Processes conflicts with worker class "subprocess"`:                     {Processes: new(false), WorkerClass: "Nanny"},
		`Processes runs workers in this process, but Manager is "ssh"`:           {Processes: new(false), Manager: "ssh"},
		"Workers (-2)":                          {Workers: -2},
		"Threads (-1)":                          {Threads: -1},
		"Workers (5) exceeds Adapt.Maximum (3)": {Workers: 5, Adapt: &scaling.Adaptive{Minimum: 1, Maximum: 3}},
		"unknown unit":                          {MemoryLimit: "5 parsecs"},
		`did you mean "1.5GiB"?`:                {MemoryLimit: "1.5"},
		"Worker.Memory.Target is 2":             {Worker: worker.Options{Memory: &worker.Memory{Target: 2}}},
	} {
		if got, _, err := o.withDefaults(machine.Capacity{Cores: 2}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %+v, %v; want an error with %q", o, got, err, want)
		}
	}
}

// This test binary never calls Main, so it cannot be a worker process.
func TestOptions_ProcessesNeedMain(t *testing.T) {
	if _, err := Local(t.Context(), LocalOptions{}); err == nil || !strings.Contains(err.Error(), "cluster.Main") {
		t.Errorf("%v", err)
	}
}

func TestOptions_Deprecated(t *testing.T) {
	var log bytes.Buffer
	o := LocalOptions{
		IP:              "127.0.0.2",
		DiagnosticsPort: 8788,
		Start:           new(false),
		Dashboard:       new(true),
		Logger:          hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn}),
	}

	o, _, err := o.withDefaults(machine.Capacity{Cores: 2, Memory: 4 << 30})
	if err != nil {
		t.Fatal(err)
	}
	if o.Scheduler.Listen[0] != "tcp://127.0.0.2:0" || o.Scheduler.DashboardAddress != ":8788" ||
		o.Worker.DashboardAddress != "127.0.0.1:0" {
		t.Errorf("%+v", o)
	}

	for _, want := range []string{"use Host", "use Scheduler.DashboardAddress", "Start is deprecated", "use Worker.DashboardAddress"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("no %q in\n%s", want, &log)
		}
	}
}

func TestOptions_ClusterName(t *testing.T) {
	for given, want := range map[string]string{"": `^[0-9a-f]{8}$`, "mine": "^mine$"} {
		o, _, err := LocalOptions{Name: given}.withDefaults(machine.Capacity{Cores: 2})
		if errors.Join(err, o.chooseIdentity()) != nil || !regexp.MustCompile(want).MatchString(o.Name) {
			t.Errorf("%q: %q, %v", given, o.Name, err)
		}
	}
}
