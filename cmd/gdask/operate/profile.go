package operate

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/core/config/flagvalue"
	"github.com/gdask/gdask/sdk/gdask"
)

func (p *Program) profileCommand() *cobra.Command {
	var q Query
	var o gdask.ProfileOptions
	var last time.Duration
	var lines int
	cmd := q.command(p, &cobra.Command{
		Use:   "profile [ADDRESS] [TASK]",
		Short: "Show the functions in which tasks spend their time",
		Long: "Show the functions in which tasks spent their time during the last few minutes, either for all\n" +
			"tasks or for those named TASK. Time spent waiting is included. The dashboard's /profile page also\n" +
			"shows the call tree.",
		Example: "  gdask profile\n  gdask profile --last 10s load-prices",
	}, 0, 1, "a task name", func(ctx context.Context, a gdask.Admin, names []string) error {
		if len(names) > 0 {
			o.Task = names[0]
		}
		if last > 0 {
			o.Start = time.Now().Add(-last)
		}

		profile, err := a.Profile(ctx, o)
		if err != nil {
			return err
		}
		return q.print(newProfileView(profile), profileText(profile, lines))
	})

	q.addJSON(cmd)
	f := cmd.Flags()
	flagvalue.DurationVar(f, &last, "last", 0, "include only the last `duration` of activity, such as 10s")
	f.StringSliceVar(&o.Workers, "worker", nil, "include only tasks on workers with these `names` or addresses")
	flagvalue.IntVar(f, &lines, "lines", "n", 20, "maximum `number` of functions to print; 0 for all")
	return cmd
}

// profileView is the output of `gdask profile --json`. Its field names are stable.
type profileView struct {
	Samples   int64          `json:"samples"`
	Functions []functionView `json:"functions"`
}

type functionView struct {
	Name  string `json:"name"`
	File  string `json:"file"`
	Own   int64  `json:"own_samples"`
	Total int64  `json:"total_samples"`
}

func newProfileView(p *gdask.Profile) profileView {
	v := profileView{Samples: p.Samples, Functions: []functionView{}}
	for _, f := range p.Functions {
		v.Functions = append(v.Functions, functionView(f))
	}
	return v
}

func profileText(p *gdask.Profile, limit int) string {
	if p.Samples == 0 {
		return "no samples: no matching tasks ran for more than a few milliseconds in the last few minutes\n"
	}

	share := func(n int64) string { return fmt.Sprintf("%.1f%%", 100*float64(n)/float64(p.Samples)) }
	rows := [][]string{{"SELF", "TOTAL", "FUNCTION", "FILE"}}
	for i, f := range p.Functions {
		if limit > 0 && i == limit {
			break
		}
		rows = append(rows, []string{share(f.Own), share(f.Total), f.Name, f.File})
	}
	return Table(rows)
}
