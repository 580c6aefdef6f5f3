package operate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/core/config/flagvalue"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/helper/units/digits"
	"github.com/gdask/gdask/sdk/status"
)

// maxListed limits the minutes and events in text output. JSON output is not limited.
const maxListed = 30

func (p *Program) historyCommand() *cobra.Command {
	var q Query
	var last time.Duration
	cmd := q.command(p, &cobra.Command{
		Use:   "history [ADDRESS] [PREFIX]...",
		Short: "Show a cluster's task and event history",
		Long: "Show task runs since the cluster started, by task prefix, by worker and by minute. Also\n" +
			"list the workers that joined, left or died, scheduler restarts, clients that lost their connection,\n" +
			"and who scaled, retired, restarted or cancelled what.\n" +
			"If function names or batches are given, only their runs are counted.",
		Example: "  gdask history\n  gdask history --last 10m train",
	}, 0, 100, "task prefixes", func(ctx context.Context, a gdask.Admin, prefixes []string) error {
		h, err := a.History(ctx, last)
		if err != nil {
			return err
		}
		if err := filterPrefixes(h, prefixes); err != nil {
			return err
		}
		return q.print(h, historyText(h))
	})

	q.addJSON(cmd)
	flagvalue.DurationVar(cmd.Flags(), &last, "last", 0,
		"show only the last `duration` of activity; runs are counted in whole minutes (default all)")
	return cmd
}

// filterPrefixes filters h to the named task prefixes and batches. It does nothing if names is empty.
func filterPrefixes(h *status.History, names []string) error {
	if len(names) == 0 {
		return nil
	}

	var known []string
	for i := range h.Kinds {
		known = append(known, h.Kinds[i].Name)
	}

	kept := map[string]bool{}
	for _, name := range names {
		found := false
		for _, prefix := range known {
			if prefix == name || batch.HasPrefix(name, prefix) {
				kept[prefix] = true
				found = true
			}
		}

		if !found {
			return fmt.Errorf("no %q tasks ran in that period%s; run `gdask history` to list the task prefixes",
				name, textutil.DidYouMean(name, known))
		}
	}

	h.Kinds = slices.DeleteFunc(h.Kinds, func(k status.KindHistory) bool { return !kept[k.Name] })
	for i := range h.Minutes {
		h.Minutes[i].Kinds = slices.DeleteFunc(h.Minutes[i].Kinds, func(k status.NamedRuns) bool { return !kept[k.Name] })
	}

	h.Minutes = slices.DeleteFunc(h.Minutes, func(m status.Minute) bool { return len(m.Kinds) == 0 })
	return nil
}

func historyText(h *status.History) string {
	text := "Since " + localTime(h.Since) + "\n\n"
	if len(h.Kinds) == 0 {
		return text + "No tasks have run.\n" + eventText(h.Events)
	}

	var prefixes, workers, minutes []status.NamedRuns
	indexes := map[string]int{}
	for i := range h.Kinds {
		k := &h.Kinds[i]
		prefixes = append(prefixes, status.NamedRuns{Name: k.Name, Runs: k.Runs})

		for _, w := range k.Workers {
			if _, known := indexes[w.Name]; !known {
				indexes[w.Name] = len(workers)
				workers = append(workers, status.NamedRuns{Name: w.Name})
			}
			workers[indexes[w.Name]].Runs.Add(&w.Runs)
		}
	}

	slices.SortFunc(workers, func(a, b status.NamedRuns) int { return compareNames(a.Name, b.Name) })

	for _, m := range h.Minutes[max(len(h.Minutes)-maxListed, 0):] {
		sum := status.NamedRuns{Name: m.Start.Local().Format("2006-01-02 15:04")}
		for i := range m.Kinds {
			sum.Runs.Add(&m.Kinds[i].Runs)
		}
		minutes = append(minutes, sum)
	}

	return text + runTable("PREFIX", prefixes) + "\n" + runTable("WORKER", workers) + "\n" + runTable("MINUTE", minutes) +
		omittedNote(len(h.Minutes), "minute") + eventText(h.Events)
}

// compareNames sorts 10 after 9, because most worker names end in a number.
func compareNames(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) }

func omittedNote(n int, noun string) string {
	if n <= maxListed {
		return ""
	}
	return "(--json includes " + units.Count(n-maxListed, "earlier "+noun) + ")\n"
}

func runTable(first string, all []status.NamedRuns) string {
	rows := [][]string{{first, "RUNS", "FAILED", "COMPUTE", "MEAN", "LONGEST", "TRANSFER", "DISK", "RESULTS"}}
	for _, x := range all {
		r := x.Runs
		rows = append(rows, []string{
			x.Name, fmt.Sprint(r.Count), fmt.Sprint(r.Failed),
			digits.Seconds(r.ComputeSeconds), digits.Seconds(r.MeanSeconds()), digits.Seconds(r.LongestSeconds),
			digits.Seconds(r.TransferSeconds), digits.Seconds(r.DiskSeconds), digits.Bytes(r.Bytes),
		})
	}
	return Table(rows)
}

// eventText lists the latest events, plus earlier deaths, replacements and user-initiated changes.
func eventText(events []status.Event) string {
	if len(events) == 0 {
		return ""
	}

	var b strings.Builder
	omitted := 0
	for i, e := range events {
		if i < len(events)-maxListed && !e.Type.IsDeath() && e.Cause == "" && e.By == "" {
			omitted++
			continue
		}
		_, _ = textutil.SafeFprintf(&b, "  %s  %s\n", localTime(e.Time), describeEvent(&e))
	}
	return "\nEvents:\n" + b.String() + omittedNote(omitted+maxListed, "event")
}

func describeEvent(e *status.Event) string {
	if e.By == "" || e.Type == status.Recovered || e.Type == status.StateLost { // nobody requested these
		return e.Text
	}
	return e.Text + ", by " + e.By
}

func localTime(t time.Time) string { return t.Local().Format(time.DateTime) }
