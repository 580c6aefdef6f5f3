package settings

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/scaling"
)

func TestPools_InheritClusterKeys(t *testing.T) {
	o := options(t, `
worker-class: subprocess
cluster:
  manager: subprocess
  n-workers: 2
  threads-per-worker: 3
  memory-limit: 2GiB
  adapt: {maximum: 8, interval: 2s}
distributed:
  adaptive: {minimum: 1, target-duration: 7s}
  worker: {resources: {DISK: 1}}
pools:
  cpu:
  gpu:
    manager: slurm
    worker_class: cuda
    n-workers: 0
    threads-per-worker: 1
    memory-limit: 4GiB
    resources: {GPU: 2}
    time-limit: 1 hour
    adapt: 2:4
  fixed: {adapt: false}
`)

	adapt := scaling.Adaptive{Minimum: 1, Maximum: 8, Interval: 2 * time.Second, TargetDuration: 7 * time.Second, WaitCount: 3}
	ofGPU := adapt
	ofGPU.Minimum = 2
	ofGPU.Maximum = 4

	cpu := cluster.PoolOptions{
		Name:        "cpu",
		Manager:     "subprocess",
		WorkerClass: "subprocess",
		Workers:     2,
		Threads:     3,
		MemoryLimit: "2GiB",
		Resources:   map[string]float64{"DISK": 1},
		Adapt:       &adapt,
	}

	fixed := cpu
	fixed.Name = "fixed"
	fixed.Adapt = nil

	want := []cluster.PoolOptions{cpu, fixed, {
		Name:        "gpu",
		Manager:     "slurm",
		WorkerClass: "cuda",
		Workers:     cluster.NoWorkers,
		Threads:     1,
		MemoryLimit: "4GiB",
		Resources:   map[string]float64{"GPU": 2},
		TimeLimit:   time.Hour,
		Adapt:       &ofGPU,
	}}
	if !reflect.DeepEqual(o.Pools, want) || o.Adapt != nil {
		t.Errorf("got\n%+v, want\n%+v", o.Pools, want)
	}
}

func TestPools_SlurmTimeLimits(t *testing.T) {
	for text, c := range map[string]struct {
		want time.Duration
		note string // expected note, if any
	}{
		"04:00:00":   {4 * time.Hour, ""},
		"1-12":       {36 * time.Hour, ""},
		"1-12:00:00": {36 * time.Hour, ""},
		"1-12:30":    {36*time.Hour + 30*time.Minute, ""},
		"90:00":      {90 * time.Minute, ""},
		`"90:00"`:    {90 * time.Minute, ""},
		"UNLIMITED":  {0, ""},
		"infinite":   {0, ""},
		"0":          {0, ""},
		"null":       {0, ""},
		"4h":         {4 * time.Hour, ""},
		"240":        {4 * time.Minute, "240 has no unit and is read as 240 seconds, while Slurm would read 240 minutes; write 4m or 240m"},
		`"90"`:       {90 * time.Second, "write 90s or 90m"},
		"4:00":       {4 * time.Minute, "write 4h if you mean hours, or 4m"},
		"01:30":      {90 * time.Second, "write 01h30m if you mean hours, or 90s"},
	} {
		s, err := configured(t, "pools: {gpu: {time-limit: "+text+"}}")
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}

		notes := errors.Join(s.TimeLimitNotes()...)
		if got := s.Options.Pools[0].TimeLimit; got != c.want || (notes == nil) != (c.note == "") {
			t.Errorf("%s: %v, want %v; notes: %v", text, got, c.want, notes)
		}
		if notes != nil && (!strings.Contains(notes.Error(), c.note) ||
			!strings.Contains(notes.Error(), "pools.gpu.time-limit: ")) {
			t.Errorf("%s: the note is %q, want %q", text, notes, c.note)
		}
	}

	for _, text := range []string{"-5", "soon", "1:2:3:4", "true"} {
		if s, err := configured(t, "pools: {gpu: {time-limit: "+text+"}}"); err == nil {
			t.Errorf("%s is read as %v", text, s.Options.Pools[0].TimeLimit)
		}
	}
}

func TestPools_AdaptSyntax(t *testing.T) {
	usual := scaling.Adaptive{Interval: time.Second, TargetDuration: 5 * time.Second, WaitCount: 3}
	limits := func(minimum, maximum int) *scaling.Adaptive {
		a := usual
		a.Minimum = minimum
		a.Maximum = maximum
		return &a
	}

	for yaml, want := range map[string]*scaling.Adaptive{
		"":                                      nil,
		"distributed: {adaptive: {minimum: 2}}": nil, // these are only defaults
		"cluster: {adapt: 1:10}":                limits(1, 10),
		"cluster: {adapt: '2:'}":                limits(2, 0),
		"cluster: {adapt: {maximum: .inf}}":     limits(0, 0),
		"cluster: {adapt: {}}":                  limits(0, 0),
		"cluster: {adapt: true}":                limits(0, 0),
		"cluster: {adapt: false}":               nil,
		"{cluster: {adapt: true}, distributed: {adaptive: {minimum: 2, maximum: 3}}}": limits(2, 3),
	} {
		if got := options(t, yaml).Adapt; !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v", yaml, got, want)
		}
	}
}
