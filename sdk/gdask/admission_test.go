package gdask_test

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/gdask"
)

func TestAdmission_RejectionIsTyped(t *testing.T) {
	var forbidden atomic.Value
	plugin := admission.Func(func(_ context.Context, r *admission.Request) error {
		if r.Kind == forbidden.Load() {
			return admission.Reject("no %s", r.Kind)
		}
		return nil
	})

	ctx := testContext(t, time.Minute)
	o := clusterKinds["processes"]
	o.Scheduler.Admission = []admission.Stage{{Name: "policy", Plugin: plugin}}
	c := newClient(t, ctx, o)

	scatter := func(direct bool) func() error {
		c, err := gdask.NewClient(ctx, c.SchedulerAddress(), gdask.ClientOptions{NotDefault: true, DirectToWorkers: &direct})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })

		return func() error {
			futures, err := gdask.Scatter(ctx, c, []bool{direct}, gdask.ScatterOptions{})
			if err != nil {
				return err
			}
			defer gdask.Release(futures...)
			return futures[0].Exception(ctx)
		}
	}

	for _, call := range []struct {
		kind admission.RequestKind
		run  func() error
	}{
		{admission.Graph, func() error { _, err := inc.Do(ctx, c, 1); return err }},
		{admission.Run, func() error { _, err := gdask.Run(ctx, c, inc, gdask.RunOptions{}, 1); return err }},
		{admission.Scatter, scatter(true)},
		{admission.Scatter, scatter(false)},
	} {
		forbidden.Store(call.kind)
		err := call.run()
		if rejection, ok := errors.AsType[*gdask.AdmissionError](err); !ok || rejection.Plugin != "policy" || rejection.Reason != "no "+string(call.kind) {
			t.Errorf("%s: got %v, want a rejection", call.kind, err)
		}

		forbidden.Store(admission.RequestKind(""))
		if err := call.run(); err != nil {
			t.Errorf("%s, once it is allowed: %v", call.kind, err)
		}
	}
}

func TestAdmission_UnreadRejectionsAreLoggedOnce(t *testing.T) {
	plugin := admission.Func(func(_ context.Context, r *admission.Request) error {
		if r.Kind == admission.Graph {
			return admission.Reject("no graphs of %d", r.Count)
		}
		return nil
	})

	ctx := testContext(t, time.Minute)
	o := clusterKinds["processes"]
	o.Scheduler.Admission = []admission.Stage{{Name: "policy", Plugin: plugin}}

	var log strings.Builder
	logger := hclog.New(&hclog.LoggerOptions{Output: &log})
	c, err := gdask.NewClient(ctx, newClient(t, ctx, o).SchedulerAddress(), gdask.ClientOptions{NotDefault: true, Logger: logger})
	must(t, err)

	for _, xs := range [][]int{{1}, {2}, {3, 4}} {
		futures := inc.Map(c, xs)
		gdask.FireAndForget(futures...)
		gdask.Release(futures...)
	}
	must(t, c.Close())

	if text := log.String(); strings.Count(text, "no graphs of 1") != 1 || strings.Count(text, "no graphs of 2") != 1 {
		t.Errorf("the log is %q", text)
	}
}

type submitter struct{}

func (*submitter) Inc(ctx context.Context, n int) (int, error) {
	c, err := gdask.TaskClient(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()
	return inc.Do(ctx, c, n)
}

var (
	submitInc    = gdask.Func[int]("submitinc", new(submitter).Inc)
	newSubmitter = gdask.ActorFunc[*submitter]("submitter", func() (*submitter, error) { return new(submitter), nil })
)

func TestAdmission_FollowsTasksAndActors(t *testing.T) {
	for name, o := range clusterKinds {
		t.Run(name, func(t *testing.T) {
			var first atomic.Pointer[admission.Sender]
			plugin := admission.Func(func(_ context.Context, r *admission.Request) error {
				if r.Kind != admission.Graph {
					return nil
				}

				first.CompareAndSwap(nil, &r.Sender)
				if r.OriginalSender() != *first.Load() {
					return admission.Reject("sent by %+v", r.OriginalSender())
				}
				return nil
			})

			ctx := testContext(t, time.Minute)
			o.Scheduler.Admission = []admission.Stage{{Name: "policy", Plugin: plugin}}
			c := newClient(t, ctx, o)
			must(t, errorOf(submitInc.Do(ctx, c, 1)))

			a, err := newSubmitter.Submit(c).Result(ctx)
			must(t, err)
			must(t, errorOf(gdask.Call[int](ctx, a, "Inc", 2).Result(ctx)))
		})
	}
}

// BenchmarkAdmission alternates between clusters with and without a plugin process, and reports medians.
func BenchmarkAdmission(b *testing.B) {
	directory := b.TempDir()
	build := exec.CommandContext(b.Context(), "go", "build", "-o", filepath.Join(directory, "gdask-plugin-admission-quota"), "../../examples/admission-quota")
	if output, err := build.CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, output)
	}

	o := cluster.LocalOptions{Workers: 2, Threads: 1, Admission: []string{}}
	ctx, without := benchClient(b, o)
	o.Admission = []string{"quota"}
	o.Plugins.Dirs = []string{directory}
	_, with := benchClient(b, o)

	next := 0
	measure := func(c *gdask.Client, tasks int) float64 {
		xs := make([]int, tasks)
		for i := range xs {
			next++
			xs[i] = next
		}

		start := time.Now()
		futures := inc.Map(c, xs)
		defer gdask.Release(futures...)
		if err := gdask.Wait(ctx, futures...); err != nil {
			b.Fatal(err)
		}
		return float64(time.Since(start).Microseconds())
	}

	for name, tasks := range map[string]int{"map": 10_000, "submit": 1} {
		b.Run(name, func(b *testing.B) {
			var times [2][]float64
			for b.Loop() {
				times[0] = append(times[0], measure(without, tasks))
				times[1] = append(times[1], measure(with, tasks))
			}

			for i, unit := range []string{"µs-without", "µs-with"} {
				slices.Sort(times[i])
				b.ReportMetric(times[i][len(times[i])/2], unit)
			}
		})
	}
}
