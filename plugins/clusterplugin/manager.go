// Package clusterplugin implements the client side of the cluster manager plugin protocol.
package clusterplugin

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"
	"unicode"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/supervise"
	clusterv1 "github.com/gdask/gdask/sdk/proto/gdask/cluster/v1"
)

// callTimeout is the timeout for calls whose context has no deadline.
const callTimeout = 30 * time.Second

// Settings specifies which manager to run and how.
type Settings struct {
	Name        string
	Launch      func(ctx context.Context) (*launch.Process, error) // starts and configures a process
	Policy      supervise.Policy                                   // restart policy; by default, always restart without limit
	FrozenAfter time.Duration                                      // see supervise.Settings
	Logger      hclog.Logger
}

// Manager is a cluster manager that runs in a separate process, which is restarted if it
// exits. Calls that do not reach the process, or whose response is lost, are retried
// until their context is done.
type Manager struct {
	name    string
	process *launch.Supervised
}

var (
	_ clustermanager.Checker   = (*Manager)(nil)
	_ clustermanager.Renderer  = (*Manager)(nil)
	_ clustermanager.LogReader = (*Manager)(nil)
	_ clustermanager.Watcher   = (*Manager)(nil)
	_ clustermanager.Closer    = (*Manager)(nil)
	_ clustermanager.Manager   = (*Manager)(nil)
)

// Start starts the process and waits until it is ready for calls. ctx applies only to startup.
func Start(ctx context.Context, s Settings) (*Manager, error) {
	settings := supervise.Settings{
		Name:        fmt.Sprintf("cluster manager %q", s.Name),
		Policy:      s.Policy,
		FrozenAfter: s.FrozenAfter,
		Logger:      s.Logger,
	}

	process, err := launch.Supervise(ctx, settings, s.Launch)
	if err != nil {
		return nil, err
	}
	return &Manager{name: s.Name, process: process}, nil
}

// Pid returns the current process ID.
func (m *Manager) Pid() int { return m.process.Snapshot().Pid }

// call invokes f on the current process, and retries on the next one if the process exits.
func call[T any](
	ctx context.Context, m *Manager, op string, f func(ctx context.Context, c clusterv1.ClusterClient) (T, error),
) (T, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, callTimeout)
		defer cancel()
	}

	var resp T
	err := m.process.Call(ctx, func(p *launch.Process) (err error) {
		resp, err = f(ctx, clusterv1.NewClusterClient(p.Conn()))
		return err
	})
	return resp, m.failure(op, err)
}

// failure converts a call's error to a message without gRPC details.
func (m *Manager) failure(op string, err error) error {
	if err == nil {
		return nil
	}

	s, ok := status.FromError(err)
	switch {
	case !ok:
		return fmt.Errorf("cluster manager %s: %s: %w", m.name, op, err)
	case s.Code() == codes.Unimplemented:
		return fmt.Errorf("cluster manager %s: %s: %w", m.name, op, errors.ErrUnsupported)
	case s.Code() == codes.DeadlineExceeded:
		return fmt.Errorf("cluster manager %s: %s: process %d did not respond in time: %w",
			m.name, op, m.Pid(), context.DeadlineExceeded)
	case s.Code() == codes.Canceled:
		return fmt.Errorf("cluster manager %s: %s: %w", m.name, op, context.Canceled)
	}

	return fmt.Errorf("cluster manager %s: %s: %s", m.name, op, s.Message())
}

// Submit implements clustermanager.Manager.
func (m *Manager) Submit(ctx context.Context, pool clustermanager.Pool, jobs []clustermanager.Job) error {
	req := &clusterv1.SubmitRequest{Pool: clusterv1.NewPool(pool)}
	for _, j := range jobs {
		req.Jobs = append(req.Jobs, clusterv1.NewJob(j))
	}

	_, err := call(ctx, m, "submit", func(ctx context.Context, c clusterv1.ClusterClient) (*clusterv1.SubmitResponse, error) {
		return c.Submit(ctx, req)
	})
	return err
}

// List implements clustermanager.Manager.
func (m *Manager) List(ctx context.Context, pool string) ([]clustermanager.JobStatus, error) {
	resp, err := call(ctx, m, "list jobs", func(ctx context.Context, c clusterv1.ClusterClient) (*clusterv1.ListResponse, error) {
		return c.List(ctx, &clusterv1.ListRequest{Pool: pool})
	})
	if err != nil {
		return nil, err
	}

	jobs := make([]clustermanager.JobStatus, len(resp.Jobs))
	for i, j := range resp.Jobs {
		jobs[i] = j.Value()
		jobs[i].Reason = oneLine(jobs[i].Reason)
		jobs[i].Host = oneLine(jobs[i].Host)

		switch jobs[i].State {
		case clustermanager.Queued, clustermanager.Starting, clustermanager.Running, clustermanager.Ended:
		default:
			return nil, fmt.Errorf("cluster manager %s: list jobs: job %q has invalid state %q; must be %q, %q, %q or %q",
				m.name, j.Id, j.State, clustermanager.Queued, clustermanager.Starting,
				clustermanager.Running, clustermanager.Ended)
		}
	}

	return jobs, nil
}

// maxText is the maximum length in bytes of a string that a manager reports for a job.
const maxText = 1000

// oneLine sanitizes a string for tables and logs, where control characters from other
// programs could corrupt the display.
func oneLine(text string) string {
	if len(text) > maxText {
		text = text[:maxText] + "..."
	}

	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text)
}

// Cancel implements clustermanager.Manager.
func (m *Manager) Cancel(ctx context.Context, pool string, ids []string, grace time.Duration) error {
	_, err := call(ctx, m, "cancel", func(ctx context.Context, c clusterv1.ClusterClient) (*clusterv1.CancelResponse, error) {
		return c.Cancel(ctx, &clusterv1.CancelRequest{Pool: pool, Jobs: ids, GraceMs: grace.Milliseconds()})
	})
	return err
}

// Check implements clustermanager.Checker.
func (m *Manager) Check(ctx context.Context, pool clustermanager.Pool) error {
	_, err := call(ctx, m, "check", func(ctx context.Context, c clusterv1.ClusterClient) (*clusterv1.CheckResponse, error) {
		return c.Check(ctx, &clusterv1.CheckRequest{Pool: clusterv1.NewPool(pool)})
	})
	return err
}

// Render implements clustermanager.Renderer.
func (m *Manager) Render(ctx context.Context, pool clustermanager.Pool, job clustermanager.Job) (string, error) {
	resp, err := call(ctx, m, "render", func(ctx context.Context, c clusterv1.ClusterClient) (*clusterv1.RenderResponse, error) {
		return c.Render(ctx, &clusterv1.RenderRequest{Pool: clusterv1.NewPool(pool), Job: clusterv1.NewJob(job)})
	})
	return resp.GetText(), err
}

// Logs implements clustermanager.LogReader.
func (m *Manager) Logs(ctx context.Context, pool, id string, lines int) ([]string, error) {
	resp, err := call(ctx, m, "read logs", func(ctx context.Context, c clusterv1.ClusterClient) (*clusterv1.LogsResponse, error) {
		return c.Logs(ctx, &clusterv1.LogsRequest{Pool: pool, Job: id, Lines: int32(min(lines, math.MaxInt32))})
	})
	return resp.GetLines(), err
}

// Watch implements clustermanager.Watcher. It also calls changed when the process exits.
func (m *Manager) Watch(ctx context.Context, changed func()) error {
	err := m.process.Call(ctx, func(p *launch.Process) error {
		stream, err := clusterv1.NewClusterClient(p.Conn()).Watch(ctx, &clusterv1.WatchRequest{})
		for err == nil {
			if _, err = stream.Recv(); err == nil {
				changed()
			}
		}

		if ctx.Err() == nil && launch.IsProcessExit(ctx, err) {
			changed()
		}
		return err
	})

	if ctx.Err() != nil {
		return ctx.Err()
	}
	return m.failure("watch", err)
}

// Close lets the manager release its resources, and stops its process.
func (m *Manager) Close(ctx context.Context) error {
	return m.process.Stop(ctx, "cluster is closing")
}
