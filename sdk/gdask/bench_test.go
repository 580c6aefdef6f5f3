package gdask_test

import (
	"context"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

// benchClient starts a cluster for a benchmark and returns its client.
func benchClient(b testing.TB, o cluster.LocalOptions) (context.Context, *gdask.Client) {
	b.Helper()

	o.Scheduler.DashboardAddress = "none"
	ctx := b.Context()
	c, err := gdask.NewClient(ctx, o)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = c.Close() })
	return ctx, c
}

// BenchmarkNoop measures the per-task cost of a Map of b.N no-op tasks.
func BenchmarkNoop(b *testing.B) {
	for name, o := range clusterKinds {
		b.Run(name, func(b *testing.B) {
			ctx, c := benchClient(b, o)
			xs := make([]int, b.N)
			for i := range xs {
				xs[i] = i
			}

			b.ReportAllocs()
			b.ResetTimer()

			fs := inc.Map(c, xs)
			if err := gdask.Wait(ctx, fs...); err != nil {
				b.Fatal(err)
			}

			b.StopTimer()
			gdask.Release(fs...)
		})
	}
}

// BenchmarkLatency measures the round-trip time of tasks submitted one at a time.
func BenchmarkLatency(b *testing.B) {
	for name, o := range clusterKinds {
		b.Run(name, func(b *testing.B) {
			ctx, c := benchClient(b, o)
			b.ReportAllocs()

			for i := range b.N {
				f := inc.Submit(c, i)
				if _, err := f.Result(ctx); err != nil {
					b.Fatal(err)
				}
				f.Release()
			}
		})
	}
}

// BenchmarkDefine measures Map's per-task cost before anything is sent.
func BenchmarkDefine(b *testing.B) {
	_, c := benchClient(b, clusterKinds["threads"])
	b.ReportAllocs()
	for i := range b.N {
		if err := gdask.DefineTask(inc, c, i); err != nil {
			b.Fatal(err)
		}
	}
}
