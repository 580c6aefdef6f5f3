package operators

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/dashboard"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/requests/tasks"
	"github.com/gdask/gdask/core/scheduler/requests/workers"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/profile"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/scaling"
	clusterstatus "github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// newDashboard returns the scheduler's dashboard.
func newDashboard(s *request.Scheduler, sampler *loopSampler, w *workers.Workers) *dashboard.Dashboard {
	return dashboard.New(s.Loop, dashboardRequests{s, sampler, w}, dashboard.Options{
		Address:      s.Address,
		Started:      s.Started,
		Version:      s.Options.Version,
		API:          s.Options.HTTPAPI,
		Access:       s.Options.Transports.Access(),
		Hosts:        s.Options.DashboardHosts,
		OtherUsers:   s.Options.DashboardAllowOtherUsers,
		TLS:          s.Options.DashboardTLS,
		Prefix:       s.Options.DashboardPrefix,
		Link:         s.Options.DashboardLink,
		Handlers:     s.Options.DashboardHandlers,
		FrameOrigins: s.Options.DashboardFrameOrigins,
	})
}

// dashboardRequests implements dashboard.Requests.
type dashboardRequests struct {
	*request.Scheduler
	sampler *loopSampler
	workers *workers.Workers
}

// Identity implements dashboard.Requests.
func (d dashboardRequests) Identity() func() message.OrderedMap { return readIdentity(d.Scheduler, -1) }

// Pools implements dashboard.Requests.
func (d dashboardRequests) Pools() []scaling.Pool { return workers.ListPools(d.Scheduler) }

// Configuration gives the dashboard the state of the cluster's configuration.
func (d dashboardRequests) Configuration(ctx context.Context) *clusterstatus.Configuration {
	if reloader := d.Reloader(); reloader != nil {
		return reloader.Configuration(ctx)
	}
	return nil
}

// Programs implements dashboard.Requests.
func (d dashboardRequests) Programs(ctx context.Context) ([]delivery.Info, error) {
	return d.workers.ListPrograms(d.NewCall(ctx))
}

// RemoveProgram implements dashboard.Requests.
func (d dashboardRequests) RemoveProgram(name string) (delivery.Info, error) {
	return d.workers.Programs.Remove(name)
}

// TaskRuns implements dashboard.Requests.
func (d dashboardRequests) TaskRuns(ctx context.Context, since time.Time) ([]state.FinishedRun, error) {
	return taskRuns(d.NewCall(ctx), streamQuery{start: message.UnixSeconds(since), count: -1})
}

// profileTimeout is how long a page waits for worker profiles. Slower workers are omitted.
const profileTimeout = 2 * time.Second

// Profile implements dashboard.Requests.
func (d dashboardRequests) Profile(ctx context.Context, q dashboard.ProfileQuery) (*profile.Tree, error) {
	if q.Scheduler {
		return d.sampler.Profile(d.NewCall(ctx), q.Start, time.Time{})
	}

	var workers []string
	if q.Worker != "" {
		workers = []string{q.Worker}
	}

	var fields []any
	if !q.Start.IsZero() {
		fields = append(fields, "start", message.UnixSeconds(q.Start))
	}

	ctx, cancel := context.WithTimeout(ctx, profileTimeout)
	defer cancel()

	if q.Prefix == "" {
		return profileByPrefix(d.NewCall(ctx), workers, q.Start, fields) //nolint:contextcheck // the call carries ctx
	}

	profiles, err := workerProfiles(d.NewCall(ctx), workers, append(fields, "key", q.Prefix)...) //nolint:contextcheck // the call carries ctx
	return sumOf(profiles), err
}

// WorkerLog implements dashboard.Requests.
func (d dashboardRequests) WorkerLog(
	ctx context.Context, address string,
) (lines []dashboard.LogLine, known bool, err error) {
	targets, err := d.NewCall(ctx).CurrentTargets([]string{address}, false) //nolint:contextcheck // the call has ctx
	if err != nil || len(targets) == 0 {
		return nil, false, err
	}

	responses, errs := d.CallAll(ctx, targets, "get_logs", "n", nil)
	lines = readLogLines(responses[0])
	if errs[0] != nil { // show the error instead of the log
		lines = []dashboard.LogLine{{Level: "ERROR", Text: "worker did not respond: " + errs[0].Error()}}
	}
	return lines, true, nil
}

// WorkerOutput implements dashboard.Requests.
func (d dashboardRequests) WorkerOutput(ctx context.Context, address string) []dashboard.LogLine {
	nannies, err := d.NewCall(ctx).CurrentTargets([]string{address}, true) //nolint:contextcheck // the call has ctx
	if err != nil || len(nannies) == 0 || lacksOutput(nannies[0]) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, outputTimeout)
	defer cancel()

	responses, _ := d.CallAll(ctx, nannies, "get_logs", "gdask_output", true) // the log is useful without it
	return readLogLines(responses[0])
}

// WorkerPage implements dashboard.Requests.
func (d dashboardRequests) WorkerPage(ctx context.Context, address string) (string, error) {
	targets, err := d.NewCall(ctx).CurrentTargets([]string{address}, false) //nolint:contextcheck // the call has ctx
	if err != nil || len(targets) == 0 {
		return "", errors.Join(err, errors.New("worker is no longer connected"))
	}
	responses, errs := d.CallAll(ctx, targets, wire.WorkerPage)
	return message.Text(responses[0]), errs[0]
}

// CallStacks implements dashboard.Requests.
func (d dashboardRequests) CallStacks(ctx context.Context, keys []wire.Key) (stacks []dashboard.CallStack, err error) {
	responses, err := tasks.CallStacks(d.NewCall(ctx), keys, true) //nolint:contextcheck // the call carries ctx
	for _, response := range responses {
		if b, err := wire.AppendValue(nil, response.Value); err == nil {
			stacks = append(stacks, readCallStacks(response.Name, b)...)
		}
	}
	return stacks, err
}

// readCallStacks decodes a worker's "call_stack" response, which maps keys to stack traces.
func readCallStacks(worker string, b []byte) (stacks []dashboard.CallStack) {
	n, b, err := msgp.ReadMapHeaderBytes(b)
	for i := uint32(0); i < n && err == nil; i++ {
		var key wire.Key
		if key, b, err = wire.ParseKey(b); err != nil {
			return stacks
		}

		var value []byte
		if value, b, err = message.NextValue(b); err != nil {
			return stacks
		}

		stack := dashboard.CallStack{Worker: worker, Key: key.Short()}
		texts, _ := message.Elements(wire.Opaque{Raw: value})
		for _, t := range texts {
			stack.Texts = append(stack.Texts, message.Text(t))
		}
		stacks = append(stacks, stack)
	}

	return stacks
}

// RetireWorkers implements dashboard.Requests.
func (d dashboardRequests) RetireWorkers(ctx context.Context, peer net.Conn, n int, addresses []string) (any, error) {
	field := []any{"workers", addresses}
	if n > 0 {
		field = []any{"n", n}
	}

	m, err := wire.NewRequest("retire_workers", field...)
	if err != nil {
		return nil, err
	}

	c := d.NewCall(ctx)
	c.Caller = "the HTTP API, " + request.DescribePeer(peer)
	if err := c.Parse(m); err != nil {
		return nil, err
	}
	return d.workers.RetireWorkers(c) //nolint:contextcheck // the call carries ctx
}
