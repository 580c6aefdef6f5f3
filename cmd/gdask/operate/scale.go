package operate

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/core/config/flagvalue"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/progress"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/status"
)

func (p *Program) scaleCommand() *cobra.Command {
	var q Query
	var cores int
	var memory string
	var wait bool
	cmd := q.command(p, &cobra.Command{
		Use:   "scale [ADDRESS] [N | POOL=N | POOL]...",
		Short: "Set the number of workers",
		Long: "Set the number of workers in a cluster or its pools, and turn off adaptive scaling for them. With\n" +
			"--cores or --memory, use as many workers as it takes to reach that total. The command returns\n" +
			"immediately, while workers are still starting or handing over their results; use --wait to block\n" +
			"until they are done.",
		Example: "  gdask scale 10\n  gdask scale cpu=10 gpu=2 --wait\n  gdask scale gpu --memory 1TiB",
	}, 0, 100, "worker counts", func(ctx context.Context, a gdask.Admin, args []string) error {
		targets, err := parseTargets(args, cores, memory)
		if err != nil {
			return err
		}

		before, err := a.Pools(ctx)
		if err != nil {
			return err
		}

		for _, t := range targets {
			if err := checkPoolNamed(before, t.pool, "=10"); err != nil {
				return err
			}
		}

		for i, t := range targets {
			targets[i].pool = state.FullPoolName(before, t.pool)
			if err := a.Scale(ctx, t.pool, t.target); err != nil {
				return err
			}
		}

		if wait {
			if err := p.awaitScale(ctx, a, targets, before); err != nil {
				return err
			}
		}
		return q.printPools(ctx, a)
	})

	q.addJSON(cmd)
	f := cmd.Flags()
	flagvalue.IntVar(f, &cores, "cores", "", 0, "total `number` of threads across all workers")
	f.StringVar(&memory, "memory", "", "total `amount` of memory across all workers, such as 64GiB")
	f.BoolVar(&wait, "wait", false, "wait until the target is reached, showing progress")
	cmd.ValidArgsFunction = q.complete(poolNames)
	return cmd
}

// checkPoolNamed returns an error if name is empty and the cluster has several pools, all named.
// example is appended to a pool name in the message.
func checkPoolNamed(pools []scaling.Pool, name, example string) error {
	if name != "" || len(pools) < 2 {
		return nil
	}

	names := make([]string, len(pools))
	for i, p := range pools {
		if p.Name == state.GroupOf(p.Name) {
			return nil
		}
		names[i] = p.Name
	}

	return usagef("the cluster has multiple pools (%s); specify one, such as %s%s",
		strings.Join(names, ", "), names[0], example)
}

// printPools prints the state of the pools after a change if --json is set.
func (q *Query) printPools(ctx context.Context, a gdask.Admin) error {
	if !q.json {
		return nil
	}

	pools, err := a.Pools(ctx)
	if err != nil {
		return err
	}

	views := []status.Pool{}
	for _, p := range pools {
		views = append(views, status.NewPool(p))
	}
	return WriteJSON(q.program.Out, views)
}

// poolTarget is the target size of one pool. The name is empty for a cluster's only pool.
type poolTarget struct {
	pool   string
	target scaling.Target
}

// parseTargets parses arguments such as 10, gpu=4 and gpu. A bare pool name, or no
// argument at all, requires cores or memory.
func parseTargets(args []string, cores int, memory string) (targets []poolTarget, err error) {
	all := scaling.Target{Cores: cores}
	if memory != "" {
		if all.Memory, err = units.ParseBytes(memory); err != nil {
			return nil, usagef("--memory: %w", err)
		}
	}

	if cores < 0 {
		return nil, usagef("invalid --cores %d: must not be negative", cores)
	}

	if len(args) == 0 {
		args = []string{""}
	}

	for _, arg := range args {
		pool, number, hasNumber := strings.Cut(arg, "=")
		if !hasNumber && !isName(arg) {
			pool = ""
			number = arg
			hasNumber = arg != ""
		}

		t := poolTarget{pool: pool, target: all}
		if hasNumber {
			if t.target.Workers, err = strconv.Atoi(number); err != nil || t.target.Workers < 0 {
				return nil, usagef("invalid number of workers %q; use a value such as 10 or POOL=10", arg)
			}
		} else if all == (scaling.Target{}) && pool == "" {
			return nil, usagef("missing number of workers; specify a value such as 10, or use --cores or --memory")
		} else if all == (scaling.Target{}) {
			return nil, usagef("%q is not a number of workers; use digits, as in `gdask scale 10`; "+
				"if it is a pool, write %s=N, or add --cores or --memory", pool, pool)
		}

		targets = append(targets, t)
	}

	return targets, nil
}

const scaleInterval = 300 * time.Millisecond // polling interval for pools

// awaitScale waits for the pools to reach their targets, showing progress. before is
// their state before scaling.
func (p *Program) awaitScale(ctx context.Context, a gdask.Admin, targets []poolTarget, before []scaling.Pool) error {
	d := progress.New(p.Err, time.Now())
	defer func() { d.Finish(time.Now()) }()

	started := map[string]int{}
	scaleProgress(before, targets, started)

	tick := time.NewTicker(scaleInterval)
	defer tick.Stop()

	var reason string
	for {
		pools, err := a.Pools(ctx)
		if ctx.Err() != nil {
			return fmt.Errorf("target number of workers not reached: %s", cmp.Or(reason, "reason unknown"))
		}
		if err != nil {
			return err
		}

		prefixes, latestReason, done := scaleProgress(pools, targets, started)
		d.Show(prefixes, time.Now())
		if done {
			return nil
		}
		reason = latestReason

		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// scaleProgress counts the workers that have had to start or stop since the first call,
// which records the initial worker counts in started.
func scaleProgress(
	pools []scaling.Pool, targets []poolTarget, started map[string]int,
) (prefixes []progress.Prefix, reason string, done bool) {
	done = true

	for _, pool := range pools {
		wanted := false
		for _, t := range targets {
			wanted = wanted || t.pool == pool.Name || len(pools) == 1
		}
		if !wanted {
			continue
		}

		v := status.NewPool(pool)
		first, known := started[pool.Name]
		if !known {
			first = v.Running
			started[pool.Name] = first
		}

		kind := progress.Prefix{
			Name:  strings.TrimSpace(pool.Name + " workers started"),
			Total: v.Desired - first,
			Done:  v.Running - first,
		}
		if v.Desired < first {
			kind = progress.Prefix{
				Name:  strings.TrimSpace(pool.Name + " workers stopped"),
				Total: first - v.Desired,
				Done:  first - v.Running,
			}
		}

		kind.Done = min(max(kind.Done, 0), kind.Total)
		prefixes = append(prefixes, kind)

		if len(pool.Workers) != v.Desired || v.Running != v.Desired {
			done = false
			reason = cmp.Or(reason, v.Reason)
		}
	}

	return prefixes, reason, done
}
