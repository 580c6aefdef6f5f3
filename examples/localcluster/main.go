// Localcluster is a tour of single-machine clusters that follows Dask's documentation of
// LocalCluster. Each step prints what it demonstrates and verifies the result; the
// program exits with an error if a check fails. Run it from this directory:
//
//	go run .
//
// The commands.sh script gives the same tour using the gdask command.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/worker"
)

var (
	square  = gdask.Func[int]("square", func(x int) int { return x * x })
	process = gdask.Func[int]("process", os.Getpid) // identifies the process that runs the task
)

// main also runs in the worker processes, which re-execute this program.
func main() { cluster.Main(tour) }

func tour(ctx context.Context) error {
	steps := []struct {
		title string
		show  func(ctx context.Context) error
	}{
		{"A client with no arguments starts a cluster of worker processes", defaultClient},
		{"Run workers as threads in this process", threads},
		{"Create the cluster explicitly, then connect a client", clusterThenClient},
		{"Run the scheduler and each worker in a separate process", subprocesses},
		{"Scale the cluster manually", scale},
		{"Scale the cluster adaptively", adapt},
		{"Serve the dashboard under a URL prefix", prefix},
		{"Encrypt connections with TLS", encryption},
		{"Limit the memory of each worker", memoryLimits},
	}

	for _, step := range steps {
		fmt.Printf("\n%s\n", step.title)

		ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
		err := step.show(ctx)
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", step.title, err)
		}
	}

	return nil
}

// defaultClient corresponds to Dask's Client().
func defaultClient(ctx context.Context) (err error) {
	client, err := gdask.NewClient(ctx)
	if err != nil {
		return err
	}
	defer closeAfter(&err, client) // also closes the cluster that the client started

	pid, err := process.Submit(client).Result(ctx)
	if err != nil {
		return err
	}

	fmt.Printf("  %s\n  client PID: %d, task PID: %d\n  dashboard: %s\n",
		client, os.Getpid(), pid, client.DashboardLink())
	return check(pid != os.Getpid(), "task ran in the client process, want a worker process")
}

// threads corresponds to Dask's Client(processes=False).
func threads(ctx context.Context) (err error) {
	client, err := gdask.NewClient(ctx, cluster.LocalOptions{WorkerClass: worker.Threadpool})
	if err != nil {
		return err
	}
	defer closeAfter(&err, client)

	pid, err := process.Submit(client).Result(ctx)
	if err != nil {
		return err
	}

	fmt.Printf("  %s\n", client)
	return check(pid == os.Getpid(), "task ran in process %d, want the client process", pid)
}

// clusterThenClient corresponds to Dask's Client(LocalCluster()), cluster.dashboard_link
// and cluster.get_logs().
func clusterThenClient(ctx context.Context) (err error) {
	c, err := cluster.Local(ctx, cluster.LocalOptions{Workers: 2, Threads: 1})
	if err != nil {
		return err
	}
	defer closeAfter(&err, c)

	client, err := gdask.NewClient(ctx, c)
	if err != nil {
		return err
	}
	defer closeAfter(&err, client)

	squares, err := gdask.Gather(ctx, square.Map(client, []int{1, 2, 3}))
	if err != nil {
		return err
	}

	logs := c.Logs()
	fmt.Printf("  %s\n  squares: %v\n  dashboard: %s\n", c, squares, c.DashboardLink())
	for part, lines := range logs {
		fmt.Printf("  %s log: %d lines\n", part, len(lines))
	}

	return errors.Join(
		check(slices.Equal(squares, []int{1, 4, 9}), "incorrect squares, want [1 4 9]"),
		check(len(logs) == 4, "got %d logs, want 4 (cluster, scheduler and two workers)", len(logs)),
		checkPage(ctx, c.DashboardLink()),
	)
}

// subprocesses corresponds to Dask's SubprocessCluster().
func subprocesses(ctx context.Context) (err error) {
	c, err := cluster.Subprocess(ctx, cluster.LocalOptions{Workers: 2, Threads: 1})
	if err != nil {
		return err
	}
	defer closeAfter(&err, c)

	fmt.Printf("  %s\n", c)
	return check(len(c.Workers()) == 2, "got %d workers, want 2", len(c.Workers()))
}

// scale corresponds to Dask's cluster.scale(4).
func scale(ctx context.Context) (err error) {
	c, err := cluster.Local(ctx, cluster.LocalOptions{Workers: 1, Threads: 1})
	if err != nil {
		return err
	}
	defer closeAfter(&err, c)

	client, err := gdask.NewClient(ctx, c)
	if err != nil {
		return err
	}
	defer closeAfter(&err, client)

	results := square.Map(client, []int{1, 2, 3, 4, 5, 6})
	for _, n := range []int{4, 2} {
		if err := c.Scale(n); err != nil {
			return err
		}
		if err := c.Settled(ctx); err != nil {
			return err
		}
		fmt.Printf("  %s\n", c)
	}

	squares, err := gdask.Gather(ctx, results)
	if err != nil {
		return err
	}

	fmt.Printf("  results are preserved after scaling down: %v\n", squares)
	return check(len(c.Workers()) == 2, "got %d workers, want 2", len(c.Workers()))
}

// adapt corresponds to Dask's cluster.adapt(minimum=1, maximum=3).
func adapt(ctx context.Context) (err error) {
	c, err := cluster.Local(ctx, cluster.LocalOptions{Workers: 3, Threads: 1})
	if err != nil {
		return err
	}
	defer closeAfter(&err, c)

	if err := c.Adapt("", &scaling.Adaptive{Minimum: 1, Maximum: 3, Interval: 100 * time.Millisecond}); err != nil {
		return err
	}

	for len(c.Workers()) > 1 {
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("idle cluster still has %d workers, want 1", len(c.Workers()))
		}
	}

	for _, d := range c.Pools()[0].Decisions {
		fmt.Printf("  scaled from %d to %d workers: %s\n", d.From, d.To, d.Reason)
	}
	return nil
}

// prefix corresponds to Dask's LocalCluster(service_kwargs={'dashboard': {'prefix': '/foo'}}).
func prefix(ctx context.Context) (err error) {
	c, err := cluster.Local(ctx, cluster.LocalOptions{
		WorkerClass: worker.Threadpool,
		Scheduler:   scheduler.Options{DashboardPrefix: "/foo"},
	})
	if err != nil {
		return err
	}
	defer closeAfter(&err, c)

	fmt.Printf("  dashboard: %s\n", c.DashboardLink())
	if !strings.HasSuffix(c.DashboardLink(), "/foo/status") {
		return errors.New("dashboard URL is missing the prefix")
	}
	return checkPage(ctx, c.DashboardLink())
}

// encryption corresponds to Dask's LocalCluster(security=True).
func encryption(ctx context.Context) (err error) {
	certificates, err := security.Temporary()
	if err != nil {
		return err
	}

	c, err := cluster.Local(ctx, cluster.LocalOptions{Workers: 1, Security: certificates})
	if err != nil {
		return err
	}
	defer closeAfter(&err, c)

	client, err := gdask.NewClient(ctx, c) // uses the cluster's certificates
	if err != nil {
		return err
	}
	defer closeAfter(&err, client)

	fmt.Printf("  %s\n", client)
	return check(strings.HasPrefix(c.SchedulerAddress(), "tls://"), "scheduler address is %s, want a tls:// address",
		c.SchedulerAddress())
}

// memoryLimits corresponds to Dask's LocalCluster(memory_limit=...).
func memoryLimits(ctx context.Context) error {
	for _, limit := range []string{"auto", "0.25", "512MiB", "0"} {
		c, err := cluster.Local(ctx, cluster.LocalOptions{
			Workers:     2,
			Threads:     1,
			WorkerClass: worker.Threadpool,
			MemoryLimit: limit,
		})
		if err != nil {
			return err
		}

		text := c.String()
		fmt.Printf("  %-7s %s\n", limit, text)
		if err := c.Close(); err != nil {
			return err
		}

		hasLimit := strings.Contains(text, "memory=")
		if hasLimit != (limit != "0") {
			return fmt.Errorf("unexpected cluster for memory limit %s: %s", limit, text)
		}
	}

	return nil
}

// check returns a formatted error if ok is false.
func check(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

// closeAfter closes c and joins any error into *err. It is meant to be deferred.
func closeAfter(err *error, c io.Closer) { *err = errors.Join(*err, c.Close()) }

// checkPage returns an error unless a GET request for address returns 200 OK.
func checkPage(ctx context.Context, address string) (err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return err
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer closeAfter(&err, response.Body)

	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: unexpected status %s", address, response.Status)
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err
}
