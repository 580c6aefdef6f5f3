package operate

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/flagvalue"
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
		Use: "scale [ADDRESS] [N | POOL=N | POOL]...", Short: "Set how many workers a cluster has",
		Long: "Set how many workers a cluster or its pools should have, and end automatic scaling of them. With\n" +
			"--cores and --memory, the cluster has as many workers as are needed for that much together. The\n" +
			"command returns at once, while workers start or hand their results to others; --wait waits for\n" +
			"that.",
		Example: "  gdask scale 10\n  gdask scale cpu=10 gpu=2 --wait\n  gdask scale gpu --memory 1TiB",
	}, 0, 100, "numbers of workers", func(ctx context.Context, a gdask.Admin, args []string) error {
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
		for _, t := range targets {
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
	flagvalue.IntVar(f, &cores, "cores", "", 0, "`number` of threads that all workers should have together")
	f.StringVar(&memory, "memory", "", "`amount` of memory that all workers should have together, such as 64GiB")
	f.BoolVar(&wait, "wait", false, "wait until there are that many workers, and show the progress")
	cmd.ValidArgsFunction = q.complete(poolNames)
	return cmd
}

// checkPoolNamed returns an error if name is empty and the cluster has several pools.
// example is appended to a pool name in the message.
func checkPoolNamed(pools []scaling.Pool, name, example string) error {
	if name != "" || len(pools) < 2 {
		return nil
	}
	names := make([]string, len(pools))
	for i, p := range pools {
		names[i] = p.Name
	}
	return usagef("the cluster has the pools %s; say which one, such as %s%s", strings.Join(names, ", "), names[0], example)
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
		return nil, usagef("--cores is %d; give 0 or more", cores)
	}
	if len(args) == 0 {
		args = []string{""}
	}
	for _, arg := range args {
		pool, number, hasNumber := strings.Cut(arg, "=")
		if !hasNumber && !isName(arg) {
			pool, number, hasNumber = "", arg, arg != ""
		}
		t := poolTarget{pool, all}
		if hasNumber {
			if t.target.Workers, err = strconv.Atoi(number); err != nil || t.target.Workers < 0 {
				return nil, usagef("%q is not a valid number of workers; give one such as 10, or POOL=10", arg)
			}
		} else if all == (scaling.Target{}) {
			return nil, usagef("how many workers should there be? Give a number such as %s, or --cores or --memory", strings.TrimPrefix(pool+"=10", "="))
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
	defer func() { d.End(time.Now()) }()
	started := map[string]int{}
	scaleProgress(before, targets, started)
	tick := time.NewTicker(scaleInterval)
	defer tick.Stop()
	var reason string
	for {
		pools, err := a.Pools(ctx)
		if ctx.Err() != nil {
			return fmt.Errorf("the number of workers is not reached: %s", cmp.Or(reason, "no reason is known"))
		}
		if err != nil {
			return err
		}
		kinds, why, done := scaleProgress(pools, targets, started)
		d.Show(kinds, time.Now())
		if done {
			return nil
		}
		reason = why
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// scaleProgress counts the workers that have had to start or stop since the first call,
// which records the initial worker counts in started.
func scaleProgress(pools []scaling.Pool, targets []poolTarget, started map[string]int) (kinds []progress.Kind, reason string, done bool) {
	done = true
	for _, pool := range pools {
		wanted := false
		for _, t := range targets {
			wanted = wanted || t.pool == pool.Name || t.pool == ""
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
		kind := progress.Kind{Name: strings.TrimSpace(pool.Name + " workers started"), Total: v.Desired - first, Done: v.Running - first}
		if v.Desired < first {
			kind = progress.Kind{Name: strings.TrimSpace(pool.Name + " workers ended"), Total: first - v.Desired, Done: first - v.Running}
		}
		kind.Done = min(max(kind.Done, 0), kind.Total)
		kinds = append(kinds, kind)
		if len(pool.Workers) != v.Desired || v.Running != v.Desired {
			done, reason = false, cmp.Or(reason, v.Reason)
		}
	}
	return kinds, reason, done
}

func (p *Program) adaptCommand() *cobra.Command {
	var q Query
	var off bool
	var o scaling.Adaptive
	cmd := q.command(p, &cobra.Command{
		Use: "adapt [ADDRESS] [POOL=]MIN:MAX...", Short: "Let the number of workers follow the work",
		Long: "Let the number of workers of a cluster or its pools follow the work, between a least and a\n" +
			"greatest number. Without MAX there is no limit. `gdask explain` says what was decided, and why.",
		Example: "  gdask adapt 1:10\n  gdask adapt cpu=1:20 gpu=0:4\n  gdask adapt --off",
	}, 0, 100, "ranges such as 1:10", func(ctx context.Context, a gdask.Admin, args []string) error {
		if len(args) == 0 && off {
			args = []string{""}
		} else if len(args) == 0 {
			return usagef("between which numbers of workers? Give a range such as 1:10, or --off")
		}
		pools, err := a.Pools(ctx)
		if err != nil {
			return err
		}
		for _, arg := range args {
			if off {
				if err := checkPoolNamed(pools, arg, ""); err != nil {
					return err
				}
				if err := a.Adapt(ctx, arg, nil); err != nil {
					return err
				}
				continue
			}
			pool, limits, err := parseRange(arg, o)
			if err != nil {
				return err
			}
			if err := checkPoolNamed(pools, pool, "="+arg); err != nil {
				return err
			}
			if err := a.Adapt(ctx, pool, &limits); err != nil {
				return err
			}
		}
		return q.printPools(ctx, a)
	})
	q.addJSON(cmd)
	f := cmd.Flags()
	f.BoolVar(&off, "off", false, "end automatic scaling of the cluster, or of the pools that are named; the workers stay")
	flagvalue.DurationVar(f, &o.Interval, "interval", 0, "`time` between two decisions (default 1s)")
	flagvalue.DurationVar(f, &o.TargetDuration, "target-duration", 0, "`time` within which the current work should be finished (default 5s)")
	flagvalue.IntVar(f, &o.WaitCount, "wait-count", "", 0, "`number` of decisions in a row that must find a worker unnecessary before it ends (default 3)")
	cmd.ValidArgsFunction = q.complete(poolNames)
	return cmd
}

// parseRange parses [POOL=]MIN:MAX and returns o with those limits.
func parseRange(arg string, o scaling.Adaptive) (pool string, _ scaling.Adaptive, err error) {
	pool, limits, hasPool := strings.Cut(arg, "=")
	if !hasPool {
		pool, limits = "", arg
	}
	least, most, ok := strings.Cut(limits, ":")
	if ok && least != "" {
		o.Minimum, err = strconv.Atoi(least)
	}
	if ok && most != "" && err == nil {
		o.Maximum, err = strconv.Atoi(most)
	}
	if ok && err == nil && most != "" && o.Minimum > o.Maximum && o.Maximum > 0 {
		return "", o, usagef("%q begins with the greater number; write %d:%d", arg, o.Maximum, o.Minimum)
	}
	if !ok || err != nil || o.Minimum < 0 || o.Maximum < 0 || most != "" && o.Maximum < max(o.Minimum, 1) {
		return "", o, usagef("%q is not a valid range of workers; give the least and the greatest number, such as 1:10, or 1: for no limit; --off ends automatic scaling", arg)
	}
	return pool, o, nil
}
