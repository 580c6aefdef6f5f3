package slurm

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

// nodeQueryTimeout keeps a busy controller from delaying the replacement of a worker.
const nodeQueryTimeout = 5 * time.Second

// List implements clustermanager.Manager. When a node of a job with --no-kill goes down, Slurm signals its steps, and srun
// can exit with 0. The pool would take that for a requested exit, and shrink without naming the node.
func (a *allocation) List(ctx context.Context, pool string) ([]clustermanager.JobStatus, error) {
	jobs, err := a.JobTable.List(ctx, pool)
	if err != nil {
		return nil, err
	}

	remaining := sync.OnceValue(func() []string { return a.remainingNodes(ctx) })
	for i, j := range jobs {
		a.Lock()
		s, ok := a.Find(pool, j.ID)
		a.Unlock()
		if !ok || j.State != clustermanager.Ended || j.Cause == clustermanager.Cancelled {
			continue
		}

		s.checkNode.Do(func() { s.lostNode = len(remaining()) > 0 && !slices.Contains(remaining(), s.node) })
		if s.lostNode {
			jobs[i].Cause = clustermanager.NodeLost
			jobs[i].Reason = ""
		}
	}
	return jobs, nil
}

// remainingNodes returns the nodes that the job still has, or nil if Slurm does not say.
func (a *allocation) remainingNodes(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, nodeQueryTimeout)
	defer cancel()

	out, _ := run(ctx, a.slurm.queryEnvironment(""), "squeue", "--noheader", "--format=%A %N", "--states=RUNNING", "--jobs="+a.job)
	for line := range strings.Lines(out) {
		// The ID of an array's last job also selects the others.
		if job, list, _ := strings.Cut(strings.TrimSpace(line), " "); job == a.job {
			nodes, _ := a.expand(ctx, list)
			return nodes
		}
	}
	return nil
}
