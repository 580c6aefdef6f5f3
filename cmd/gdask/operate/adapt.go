package operate

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/core/config/flagvalue"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/scaling"
)

func (p *Program) adaptCommand() *cobra.Command {
	var q Query
	var off bool
	var o scaling.Adaptive
	cmd := q.command(p, &cobra.Command{
		Use:   "adapt [ADDRESS] [POOL=]MIN:MAX...",
		Short: "Scale the number of workers with the load",
		Long: "Turn on adaptive scaling for a cluster or its pools, between MIN and MAX workers. Omit MAX for no\n" +
			"upper limit. Use `gdask explain` to see the scaling decisions and their reasons.",
		Example: "  gdask adapt 1:10\n  gdask adapt cpu=1:20 gpu=0:4\n  gdask adapt --off",
	}, 0, 100, "ranges such as 1:10", func(ctx context.Context, a gdask.Admin, args []string) error {
		if len(args) == 0 && off {
			args = []string{""}
		} else if len(args) == 0 {
			return usagef("missing worker range; specify a range such as 1:10, or use --off")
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
	f.BoolVar(&off, "off", false,
		"turn off adaptive scaling for the cluster or the named pools, keeping the current workers")
	flagvalue.DurationVar(f, &o.Interval, "interval", 0, "`time` between scaling decisions (default 1s)")
	flagvalue.DurationVar(f, &o.TargetDuration, "target-duration", 0,
		"target `time` for finishing the current work (default 5s)")
	flagvalue.IntVar(f, &o.WaitCount, "wait-count", "", 0, "`number` of consecutive decisions that must find a worker "+
		"unneeded before it is retired (default 3)")
	cmd.ValidArgsFunction = q.complete(poolNames)
	return cmd
}

// parseRange parses [POOL=]MIN:MAX and returns o with those limits.
func parseRange(arg string, o scaling.Adaptive) (pool string, _ scaling.Adaptive, err error) {
	pool, limits, hasPool := strings.Cut(arg, "=")
	if !hasPool {
		pool = ""
		limits = arg
	}

	minText, maxText, ok := strings.Cut(limits, ":")
	if ok && minText != "" {
		o.Minimum, err = strconv.Atoi(minText)
	}
	if ok && maxText != "" && err == nil {
		o.Maximum, err = strconv.Atoi(maxText)
	}

	if ok && err == nil && maxText != "" && o.Minimum > o.Maximum && o.Maximum > 0 {
		return "", o, usagef("invalid range %q: minimum exceeds maximum; did you mean %d:%d?", arg, o.Maximum, o.Minimum)
	}
	if !ok || err != nil || o.Minimum < 0 || o.Maximum < 0 || (maxText != "" && o.Maximum < max(o.Minimum, 1)) {
		return "", o, usagef(
			"invalid range %q; use MIN:MAX such as 1:10, 1: for no upper limit, or --off to turn off adaptive scaling",
			arg)
	}
	return pool, o, nil
}
