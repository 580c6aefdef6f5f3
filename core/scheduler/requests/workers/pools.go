package workers

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/status"
)

// PoolLoads registers the pools from which workers can be started and returns the load on each.
func PoolLoads(c *request.Call, pools []state.WorkerPool) (loads []state.PoolLoad, err error) {
	mayClose, err := mayClose(c)
	if err != nil {
		return nil, err
	}

	err = c.Change(func(l *loop.Loop) {
		l.Apply(state.SetWorkerPools{Pools: pools})
		loads = l.Machine().PoolLoads(mayClose)
	})
	return loads, err
}

var poolHandlers = request.Handlers{
	"pools":        listPools,
	"scale":        scalePool,
	"adapt":        adaptPool,
	"job_logs":     jobLogs,
	"cluster_logs": clusterLogs,
}

// Structs from packages scaling and status are sent as JSON, so that peers running other
// versions can ignore unknown fields.

// ListPools returns the state of the cluster's pools, or nil for a standalone scheduler.
func ListPools(s *request.Scheduler) []scaling.Pool {
	if p := s.Pools(); p != nil {
		return p.Pools()
	}
	return nil
}

func listPools(c *request.Call) (any, error) {
	b, err := json.Marshal(ListPools(c.Scheduler))
	return message.NewResponse(string(b)), err
}

func scalePool(c *request.Call) (any, error) {
	var target scaling.Target
	pools, name, err := findPool(c, &target)
	if err != nil {
		return nil, err
	}
	if target.Workers < 0 || target.Cores < 0 || target.Memory < 0 {
		return nil, message.PythonError("ValueError", "cannot scale to %d workers, %d cores and %d bytes of memory: values must not be negative",
			target.Workers, target.Cores, target.Memory)
	}

	if err := pools.Scale(name, target); err != nil {
		return nil, err
	}

	c.AwaitSync = true
	c.RecordChange(status.Scaled, DescribeScale(name, target))
	return nil, nil
}

// DescribeScale returns the history message for resizing a pool.
func DescribeScale(pool string, t scaling.Target) string {
	var sizes []string
	if t.Cores > 0 {
		sizes = append(sizes, units.Count(t.Cores, "core"))
	}
	if t.Memory > 0 {
		sizes = append(sizes, units.FormatBytes(t.Memory)+" of memory")
	}
	if t.Workers > 0 || sizes == nil {
		sizes = append(sizes, units.Count(t.Workers, "worker"))
	}
	return fmt.Sprintf("scaled %s to %s", poolText(pool), strings.Join(sizes, " and "))
}

// DescribeAdapt returns the history message for enabling or disabling adaptive scaling.
func DescribeAdapt(pool string, o *scaling.Adaptive) string {
	switch {
	case o == nil:
		return "disabled adaptive scaling for " + poolText(pool)
	case o.Maximum == 0:
		return fmt.Sprintf("enabled adaptive scaling for %s with at least %s",
			poolText(pool), units.Count(o.Minimum, "worker"))
	}

	return fmt.Sprintf("enabled adaptive scaling for %s with %d to %s",
		poolText(pool), o.Minimum, units.Count(o.Maximum, "worker"))
}

func poolText(name string) string {
	if name == "" {
		return "the cluster"
	}
	return "pool " + name
}

func adaptPool(c *request.Call) (any, error) {
	var o *scaling.Adaptive
	pools, name, err := findPool(c, &o)
	if err != nil {
		return nil, err
	}
	if err := pools.Adapt(name, o); err != nil {
		return nil, err
	}

	c.AwaitSync = true
	c.RecordChange(status.Scaled, DescribeAdapt(name, o))
	return nil, nil
}

func jobLogs(c *request.Call) (any, error) {
	pools, err := clusterPools(c)
	if err != nil {
		return nil, err
	}

	defer c.CancelOnDisconnect()()
	lines, err := pools.JobLogs(c.Ctx, c.Text("worker"), lineLimit(c))
	return message.NewResponse(lines), err
}

// clusterLogs returns the cluster's log, oldest first. It is empty for a standalone scheduler.
func clusterLogs(c *request.Call) (any, error) {
	lines := []string{}
	if p := c.Pools(); p != nil {
		lines = append(lines, p.ClusterLogs()...)
	}
	return message.NewResponse(lines[max(0, len(lines)-lineLimit(c)):]), nil
}

// lineLimit returns the requested number of lines. A request for 0 means no limit.
func lineLimit(c *request.Call) int {
	if n := int(c.Float("n", 0)); n > 0 {
		return n
	}
	return math.MaxInt32
}

// clusterPools returns the pools, or an error that explains how to manage workers manually.
func clusterPools(c *request.Call) (options.Pools, error) {
	if p := c.Pools(); p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("a standalone scheduler cannot start or stop workers; add workers with `gdask worker %s` and "+
		"remove them with `gdask retire`", c.Address())
}

// findPool returns the pools and the name of the requested pool, and decodes the
// request's options into o. The name is optional if the cluster has only one pool.
func findPool(c *request.Call, o any) (pools options.Pools, name string, err error) {
	if pools, err = clusterPools(c); err != nil {
		return nil, "", err
	}
	if err := json.Unmarshal([]byte(c.Text("options")), o); err != nil {
		return nil, "", fmt.Errorf("operation %s: options: %w", c.Operation, err)
	}

	name = c.Text("pool")
	fullName := state.FullPoolName(pools.Pools(), name)

	var names []string
	for _, p := range pools.Pools() {
		if p.Name == fullName {
			return pools, name, nil
		}
		names = append(names, p.Name)
	}

	switch {
	case len(names) == 0:
		return nil, "", errors.New("the cluster is still starting; try again")
	case name == "" && len(names) == 1:
		return pools, names[0], nil
	case name == "":
		return nil, "", message.PythonError("ValueError", "the cluster has multiple pools; specify one of %s",
			strings.Join(names, ", "))
	case len(names) == 1 && names[0] == "":
		return nil, "", message.PythonError("ValueError", "no pool %q: this cluster has a single unnamed pool", name)
	}

	return nil, "", message.PythonError("ValueError", "no pool %q; available pools: %s%s",
		name, strings.Join(names, ", "), textutil.DidYouMean(name, names))
}
