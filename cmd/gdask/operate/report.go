package operate

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/core/config/flagvalue"
	"github.com/gdask/gdask/sdk/gdask"
)

// writtenFile is the JSON output of commands that write a file.
type writtenFile struct {
	File string `json:"file"`
}

func (p *Program) reportCommand() *cobra.Command {
	var q Query
	var out string
	var duration, last time.Duration
	cmd := q.command(p, &cobra.Command{
		Use:   "report [ADDRESS] -o FILE",
		Short: "Record cluster activity and write a performance report",
		Long: "Record cluster activity until Ctrl-C or for --duration, then write a self-contained HTML report.\n" +
			"It includes the bottlenecks, the status page's charts and tables, profiles and the scheduler log.\n" +
			"With --last, report on past activity immediately instead of recording.",
	}, 0, 0, "", func(ctx context.Context, a gdask.Admin, _ []string) error {
		if err := CheckOutput("--output", out); err != nil { // fail now, not after hours of recording
			return err
		}

		since := time.Now().Add(-last)
		if last == 0 {
			if err := p.record(ctx, a, duration); err != nil {
				return err
			}
		}

		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), q.timeout)
		defer cancel()

		page, err := a.PerformancePage(ctx, since, "gdask report")
		if err != nil {
			return err
		}
		if err := os.WriteFile(out, []byte(page), 0o644); err != nil {
			return err
		}
		return q.print(writtenFile{out}, out+"\n")
	})

	q.longRunning = true
	f := cmd.Flags()
	f.StringVarP(&out, "output", "o", "dask-report.html", "output `file`")
	flagvalue.DurationVar(f, &duration, "duration", 0, "record for this `duration` (default until Ctrl-C)")
	flagvalue.DurationVar(f, &last, "last", 0,
		"report on the last `duration` of activity, using the scheduler's retained history")

	cmd.PreRunE = func(*cobra.Command, []string) error {
		if last != 0 && duration != 0 {
			return usagef("--last and --duration are mutually exclusive")
		}
		return nil
	}

	q.addJSON(cmd)
	return cmd
}

// record makes the scheduler retain more task runs than usual, then waits for d or Ctrl-C.
func (p *Program) record(ctx context.Context, a gdask.Admin, d time.Duration) error {
	if _, err := a.StartTaskStream(ctx); err != nil {
		return err
	}

	if d == 0 {
		_, _ = fmt.Fprintln(p.Err, "gdask: recording; interrupt (Ctrl-C) to write the report")
	}

	if err := waitWhileRunning(ctx, a, d); err != nil {
		return fmt.Errorf(
			"cluster shut down before the report was written; use `gdask run --report=FILE` to report on a single program: %w",
			err)
	}
	return nil
}

// CheckOutput returns an error if the directory of file, the value of flag, does not exist.
func CheckOutput(flag, file string) error {
	dir := filepath.Dir(file)
	if info, err := os.Stat(dir); err == nil && info.IsDir() {
		return nil
	}
	return usagef("invalid %s %q: directory %s does not exist; create it or choose another file", flag, file, dir)
}

// waitWhileRunning waits for d, or indefinitely if d is 0. It returns nil early if ctx is
// done, and an error if the cluster shuts down.
func waitWhileRunning(ctx context.Context, a gdask.Admin, d time.Duration) error {
	if d > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d)
		defer cancel()
	}

	tick := time.NewTicker(followInterval)
	defer tick.Stop()

	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}

		if _, err := a.Status(ctx); err != nil && ctx.Err() == nil {
			return err
		}
	}
}
