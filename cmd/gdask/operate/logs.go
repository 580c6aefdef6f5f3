package operate

import (
	"context"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/core/config/flagvalue"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// Log sources other than individual workers.
const (
	schedulerLog = "scheduler"
	workerLogs   = "workers"
	clusterLog   = "cluster"
)

const followInterval = time.Second // polling interval for --follow

func (p *Program) logsCommand() *cobra.Command {
	var q Query
	l := logReader{program: p, query: &q, shown: map[string][]gdask.LogLine{}}
	cmd := q.command(p, &cobra.Command{
		Use:   "logs [ADDRESS] [scheduler | workers | cluster | WORKER]...",
		Short: "Print cluster logs",
		Long: "Print the logs of the scheduler, all workers, the cluster that starts the workers, or individual\n" +
			"workers. By default, all logs are printed. Without --lines and --json, a worker's log is followed by\n" +
			"what its classes and tasks printed. For a worker that never joined the scheduler, its process output\n" +
			"is printed instead; --output does the same for all workers.",
		Example: "  gdask logs scheduler --follow\n  gdask logs gpu-0 --output",
	}, 0, math.MaxInt, "log sources", l.run)
	q.addJSON(cmd)

	f := cmd.Flags()
	f.BoolVarP(&l.follow, "follow", "f", false, "stream new lines until Ctrl-C; with --json, print one object per line")
	flagvalue.IntVar(f, &l.lines, "lines", "n", 100, "maximum `number` of lines to print per log; 0 for all")
	f.BoolVar(&l.output, "output", false, "print the output of worker processes instead of their logs")
	cmd.PreRun = func(*cobra.Command, []string) {
		q.longRunning = l.follow
		l.withOutput = !q.json && !f.Changed("lines")
	}

	cmd.ValidArgsFunction = q.complete(func(ctx context.Context, a gdask.Admin) ([]string, error) {
		names, err := workerNames(ctx, a)
		return append(names, schedulerLog, workerLogs, clusterLog), err
	})
	return cmd
}

// logReader prints the requested logs.
type logReader struct {
	program *Program
	query   *Query
	follow  bool
	output  bool
	lines   int

	withOutput bool // add what workers printed; not for scripts, which expect one log per worker

	shown   map[string][]gdask.LogLine // the latest lines of each log, oldest first
	heading string                     // heading of the most recently printed line
}

// logLine is a log line in JSON output. Its field names are stable.
type logLine struct {
	Source string `json:"source"` // "scheduler", "cluster" or a worker name
	Level  string `json:"level"`  // empty for process output
	Text   string `json:"text"`
}

func (l *logReader) run(ctx context.Context, a gdask.Admin, sources []string) error {
	if l.lines < 0 {
		return usagef("invalid --lines %d: must not be negative", l.lines)
	}

	tick := time.NewTicker(followInterval)
	defer tick.Stop()

	for {
		logs, err := l.read(ctx, a, sources)
		if l.follow && ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}

		if err := l.print(logs); err != nil || !l.follow {
			return err
		}

		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// namedLog holds the lines of one log, oldest first.
type namedLog struct {
	source string
	suffix string // follows source in the heading, for a worker's output
	lines  []gdask.LogLine
}

func (l *logReader) read(ctx context.Context, a gdask.Admin, sources []string) (logs []namedLog, err error) {
	if len(sources) == 0 {
		sources = []string{clusterLog, schedulerLog, workerLogs}
	}

	workers, err := listWorkers(ctx, a)
	if err != nil {
		return nil, err
	}

	for _, source := range sources {
		var more []namedLog
		switch source {
		case schedulerLog:
			var lines []gdask.LogLine
			lines, err = a.SchedulerLogs(ctx, l.lines)
			slices.Reverse(lines)
			more = []namedLog{{source: source, lines: lines}}
		case clusterLog:
			var lines []string
			lines, err = a.ClusterLogs(ctx, l.lines)
			more = []namedLog{{source: source, lines: withLevel(lines)}}
		case workerLogs:
			more, err = l.readWorkers(ctx, a, workers)
		default:
			i := slices.IndexFunc(workers, func(w workerView) bool { return w.Name == source || w.Address == source })
			if i < 0 { // the worker may have exited
				workers = append(workers, workerView{})
				i = len(workers) - 1
				workers[i].Name = source
			}
			more, err = l.readWorkers(ctx, a, workers[i:i+1])
		}

		if err != nil {
			return nil, err
		}
		logs = append(logs, more...)
	}

	return logs, nil
}

// readWorkers reads the logs and output of workers that have joined, and the job output of the others.
func (l *logReader) readWorkers(ctx context.Context, a gdask.Admin, workers []workerView) (read []namedLog, err error) {
	var joined []string
	for _, w := range workers {
		if w.Address != "" {
			joined = append(joined, w.Address)
		}
	}

	var byAddress, printed map[string][]gdask.LogLine
	if len(joined) > 0 && !l.output {
		if byAddress, err = a.WorkerLogs(ctx, gdask.LogQuery{N: l.lines, Workers: joined}); err != nil {
			return nil, err
		}
	}
	if len(byAddress) > 0 && l.withOutput {
		if printed, err = a.WorkerLogs(ctx, gdask.LogQuery{N: l.lines, Workers: joined, Output: true}); err != nil {
			return nil, err
		}
	}

	for _, w := range workers {
		lines, responded := byAddress[w.Address]
		if responded {
			slices.Reverse(lines)
		} else {
			output, err := a.JobLogs(ctx, w.Name, l.lines)
			if err != nil {
				return nil, err
			}
			lines = withoutLevel(output)
		}
		read = append(read, namedLog{source: w.Name, lines: lines})

		if output := printed[w.Address]; responded && len(output) > 0 {
			slices.Reverse(output)
			for i := range output { // so that a task cannot forge a log line
				output[i].Text = logs.Continued + output[i].Text
			}
			read = append(read, namedLog{source: w.Name, suffix: " (output)", lines: output})
		}
	}

	return read, nil
}

func withLevel(lines []string) []gdask.LogLine {
	out := withoutLevel(lines)
	for i := range out {
		out[i].Level = logs.LevelOf(out[i].Text)
	}
	return out
}

func withoutLevel(lines []string) []gdask.LogLine {
	out := make([]gdask.LogLine, len(lines))
	for i, line := range lines {
		out[i].Text = line
	}
	return out
}

// print prints new lines. Like tail, it adds headings when there are several logs.
func (l *logReader) print(read []namedLog) error {
	var text strings.Builder
	all := []logLine{}
	for _, log := range read {
		heading := log.source + log.suffix
		lines := newLines(l.shown[heading], log.lines)
		l.shown[heading] = log.lines

		if len(lines) > 0 && len(read) > 1 && l.heading != heading {
			l.heading = heading
			_, _ = textutil.SafeFprintf(&text, "==> %s <==\n", heading)
		}

		for _, line := range lines {
			all = append(all, logLine{Source: log.source, Level: line.Level, Text: line.Text})
			if strings.HasPrefix(line.Text, "==> ") { // a task's output must not pass for a heading
				text.WriteString(logs.Continued)
			}
			text.WriteString(textutil.EscapeLines(line.Text, logs.Continued) + "\n")
		}
	}

	if !l.query.json || !l.follow {
		return l.query.print(all, text.String())
	}

	e := json.NewEncoder(l.program.Out)
	for _, line := range all {
		if err := e.Encode(line); err != nil {
			return err
		}
	}

	return nil
}

// newLines returns the lines in now that come after those in before. Both are tails of
// the same log, oldest first.
func newLines(before, now []gdask.LogLine) []gdask.LogLine {
	for n := min(len(before), len(now)); n > 0; n-- { // prefer the largest overlap
		if slices.Equal(before[len(before)-n:], now[:n]) {
			return now[n:]
		}
	}
	return now
}
