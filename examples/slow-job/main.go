// Slow-job is a workload with several problems for the dashboard to diagnose: a slow
// worker, tasks that fail and are retried, results that do not fit in memory, a process
// that crashes, and a final task that runs alone.
//
//	gdask run --n-workers=4 --threads-per-worker=2 --memory-limit=256MiB -- go run ./examples/slow-job
//
// The program holds its results until you press Ctrl-C.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

// work simulates a network read. It takes five times as long on a worker whose name ends in 3.
func work(ctx context.Context, d time.Duration) {
	if w, err := gdask.CurrentWorker(ctx); err == nil && strings.HasSuffix(w.Name(), "3") {
		d *= 5
	}
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

var (
	load = gdask.Func[int]("load", func(ctx context.Context, day int) int {
		work(ctx, 40*time.Millisecond)
		return day
	})
	features = gdask.Func[int]("features", func(ctx context.Context, day int) int {
		work(ctx, 150*time.Millisecond)
		return day
	})
	validate = gdask.Func[int]("validate", func(ctx context.Context, day int) (int, error) {
		work(ctx, 30*time.Millisecond)
		if day%40 == 7 {
			return 0, fmt.Errorf("day %d has no prices", day)
		}
		return day, nil
	})
	snapshot = gdask.Func[[]byte]("snapshot", func(ctx context.Context, day int) []byte {
		work(ctx, 50*time.Millisecond)
		return []byte(strings.Repeat(string(rune('a'+day%26)), 16<<20))
	})
	train = gdask.Func[int]("train", func(ctx context.Context, days []int, d time.Duration) int {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
		return len(days)
	})
	crash = gdask.Func[int]("crash", func() int {
		os.Exit(3)
		return 0
	})
)

func main() { cluster.Main(run) }

func run(ctx context.Context) error {
	days := flag.Int("days", 600, "number of days to process, with three tasks per day")
	snapshots := flag.Int("snapshots", 48, "number of 16 MiB results to create")
	training := flag.Duration("training", 20*time.Second, "duration of the final task")
	failures := flag.Bool("failures", true, "include the tasks that fail and the process that crashes")
	flag.Parse()

	client, err := gdask.NewClient(ctx)
	if err != nil {
		return err
	}
	defer client.Close()

	var kept []gdask.AnyFuture
	if *failures {
		crashed := crash.Submit(client)
		_, err = crashed.Result(ctx)
		fmt.Println("crash:", strings.SplitN(fmt.Sprint(err), "\n", 2)[0])
		kept = append(kept, crashed)
	}

	var all []*gdask.Future[int]
	for day := range *days {
		f := features.Submit(client, load.Submit(client, day))
		all = append(all, f)
		if *failures {
			kept = append(kept, validate.With(gdask.Options{Retries: 1}).Submit(client, f))
		}
		if day%max(*days / *snapshots, 1) == 0 {
			kept = append(kept, snapshot.Submit(client, f))
		}
	}

	n, err := train.Submit(client, all, *training).Result(ctx)
	if err != nil {
		return err
	}
	fmt.Printf("trained on %d days; open %s to view the dashboard, or press Ctrl-C to exit\n", n, client.DashboardLink())

	<-ctx.Done()
	gdask.Release(kept...)
	return nil
}
