package operate

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/status"
)

func (p *Program) explainCommand() *cobra.Command {
	var q Query
	cmd := q.command(p, &cobra.Command{
		Use:   "explain [ADDRESS] [KEY | BATCH | POOL]...",
		Short: "Explain bottlenecks, stuck tasks and scaling decisions",
		Long: "For a task KEY, explain why the task is not running or what happened to it, with one sentence per\n" +
			"cause. Pass a function name as KEY to explain one of its tasks in each state. For a BATCH, explain\n" +
			"what it is waiting for; use its number if a cluster or pool has the same name. For a POOL, list\n" +
			"the scaling decisions and their reasons. Without arguments, report the bottlenecks with advice on\n" +
			"fixing them, and explain all pools.",
		Example: "  gdask explain load-prices\n  gdask explain load-prices-2f8a gpu\n  gdask explain scans 'scans#3-17'",
	}, 0, 100, "task keys, batches and pool names", func(ctx context.Context, a gdask.Admin, names []string) error {
		e, err := explain(ctx, a, names)
		if err != nil {
			return err
		}
		return q.print(e, e.text(widthOf(p.Out)))
	})

	q.addJSON(cmd)
	cmd.ValidArgsFunction = q.complete(poolNames)
	return cmd
}

// explanation is the output of `gdask explain`. Its JSON field names are stable.
type explanation struct {
	Pools   []status.Pool     `json:"pools"`
	Tasks   []taskExplanation `json:"tasks"`
	Reasons []status.Reason   `json:"reasons"` // bottlenecks; empty if arguments were given
}

type taskExplanation struct {
	Key       string   `json:"key"`
	Sentences []string `json:"sentences"`
}

// explain explains each name that is a pool, and treats the other names as task keys or batches.
func explain(ctx context.Context, a gdask.Admin, names []string) (*explanation, error) {
	e := &explanation{Pools: []status.Pool{}, Tasks: []taskExplanation{}, Reasons: []status.Reason{}}
	if len(names) == 0 {
		s, err := a.Status(ctx)
		if err != nil {
			return nil, err
		}
		e.Reasons = append(e.Reasons, s.Reasons...)
	}

	pools, err := a.Pools(ctx)
	if err != nil {
		return nil, err
	}

	for _, pool := range pools {
		if len(names) == 0 || slices.Contains(names, pool.Name) {
			e.Pools = append(e.Pools, status.NewPool(pool))
		}
	}

	var tasks []any
	for i, name := range names {
		isPool := slices.ContainsFunc(pools, func(p scaling.Pool) bool { return p.Name == name })
		if !isPool && !slices.Contains(names[:i], name) {
			tasks = append(tasks, name)
		}
	}

	if len(tasks) == 0 {
		return e, nil
	}

	sentences, err := a.Explain(ctx, tasks...)
	for _, key := range tasks {
		e.Tasks = append(e.Tasks, taskExplanation{Key: key.(string), Sentences: sentences[key.(string)]})
	}
	return e, err
}

func (e *explanation) text(width int) string {
	var b strings.Builder
	for i := range e.Pools {
		b.WriteString(decisionText(&e.Pools[i]))
	}

	for _, t := range e.Tasks {
		indent := ""
		for _, sentence := range t.Sentences {
			b.WriteString(indent + textutil.EscapeLines(sentence, logs.Continued) + "\n")
			indent = "  "
		}
	}

	if b.Len() == 0 {
		b.WriteString("no scaling decisions: this is a standalone scheduler\n")
	}

	withAdvice := func(reasons []status.Reason) (texts []string) {
		for _, r := range reasons {
			texts = append(texts, strings.TrimSpace(r.Text+". "+r.Advice))
		}
		return texts
	}
	reasons, failures := splitFailures(status.Condense(e.Reasons))
	return b.String() + section("Failures", withAdvice(failures), width) + section("Bottlenecks", withAdvice(reasons), width)
}
