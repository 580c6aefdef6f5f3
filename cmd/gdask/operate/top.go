package operate

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/safetext"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
)

// Terminal escape sequences.
const (
	enterScreen = "\x1b[?1049h\x1b[?25l" // alternate screen, hidden cursor
	leaveScreen = "\x1b[?25h\x1b[?1049l"
	toTop       = "\x1b[H"
	clearLine   = "\x1b[K"
	clearBelow  = "\x1b[J"
)

func (p *Program) topCommand() *cobra.Command {
	q := Query{endless: true}
	return q.command(p, &cobra.Command{
		Use: "top [ADDRESS]", Short: "Monitor a cluster live in the terminal",
		Long: "Show bottlenecks, task prefixes, workers (slowest first) and recent events, refreshing every second\n" +
			"until you press q or Ctrl-C. If the output is a file or pipe, print a single snapshot.",
	}, 0, 0, "", func(ctx context.Context, a gdask.Admin, _ []string) error {
		ask := func(ctx context.Context) (*status.Cluster, error) {
			ctx, cancel := context.WithTimeout(ctx, q.timeout)
			defer cancel()
			return a.Status(ctx)
		}
		if screen, ok := safetext.Raw(p.Out).(*os.File); ok && term.IsTerminal(int(screen.Fd())) {
			return follow(ctx, screen, ask)
		}
		s, err := ask(ctx)
		if err == nil {
			_, err = io.WriteString(p.Out, topText(s, 0, 0))
		}
		return err
	})
}

// follow redraws the cluster state every second until ctx is done or the user presses q.
func follow(ctx context.Context, screen *os.File, ask func(context.Context) (*status.Cluster, error)) error {
	ctx, quit := context.WithCancel(ctx)
	defer quit()
	if before, err := term.MakeRaw(int(os.Stdin.Fd())); err == nil {
		defer func() { _ = term.Restore(int(os.Stdin.Fd()), before) }()
		go awaitQuit(os.Stdin, quit) // runs until the process exits; terminal reads cannot be interrupted
	}
	_, _ = screen.WriteString(enterScreen)
	defer func() { _, _ = screen.WriteString(leaveScreen) }()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		s, err := ask(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		width, height, _ := term.GetSize(int(screen.Fd())) // 0 if unknown
		text := strings.TrimSuffix(topText(s, max(width-1, 0), height), "\n")
		if _, err := screen.WriteString(toTop + strings.ReplaceAll(text, "\n", clearLine+"\r\n") + clearBelow); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

func awaitQuit(keys io.Reader, quit func()) {
	defer quit()
	const controlC, controlD = "\x03", "\x04"
	typed := make([]byte, 64)
	for {
		if n, err := keys.Read(typed); err != nil || bytes.ContainsAny(typed[:n], "qQ"+controlC+controlD) {
			return
		}
	}
}

// topText renders a screen of the given size. A size of 0 means unlimited.
func topText(s *status.Cluster, width, height int) string {
	v := clusterView{Cluster: s}
	head := safetext.Sprintf("%s  %s, %s, %.0f tasks/s, scheduler load %.0f%%\nTasks: %s\n",
		s.Address, units.Count(len(s.Workers), "worker"), units.Count(s.Threads, "thread"), s.TasksPerSecond, 100*s.Saturation, v.tasks())
	head += section("Bottlenecks", sentences(s.Reasons, status.Problem, status.Slow), width)
	tables := [][][]string{kindRows(s.Prefixes), workerRows(s.Workers), eventRows(s.Events)}
	if height > 0 {
		shareLines(tables, height-strings.Count(head, "\n"))
	}
	for _, rows := range tables {
		if len(rows) > 1 {
			head += "\n" + Table(rows)
		}
	}
	lines := strings.SplitAfter(cut(head, width), "\n")
	return strings.Join(lines[:min(len(lines), cmp.Or(height, len(lines)))], "")
}

// shareLines drops rows from the longest table until all tables fit, counting a blank
// line before each.
func shareLines(tables [][][]string, lines int) {
	for {
		used, longest := 0, 0
		for i, rows := range tables {
			if used += len(rows) + 1; len(rows) >= len(tables[longest]) {
				longest = i
			}
		}
		if used <= lines || len(tables[longest]) <= 2 {
			return
		}
		tables[longest] = tables[longest][:len(tables[longest])-1]
	}
}

func kindRows(kinds []status.Prefix) [][]string {
	rows := [][]string{{"PREFIX", "SHARE", "DONE", "RUNNING", "FAILED", "MEAN", "LONGEST", "IN MEMORY", "LEFT"}}
	for _, k := range slices.SortedStableFunc(slices.Values(kinds), func(a, b status.Prefix) int { return cmp.Compare(b.Share, a.Share) }) {
		left := "-"
		if k.SecondsLeft != nil {
			left = units.FormatSeconds(*k.SecondsLeft)
		}
		rows = append(rows, []string{
			k.Name, fmt.Sprintf("%.0f%%", 100*k.Share), fmt.Sprintf("%d of %d", k.Finished, kindOf(&k).Total), fmt.Sprint(k.Tasks["processing"]),
			fmt.Sprint(k.Runs.Failed), units.FormatSeconds(k.Runs.MeanSeconds()),
			units.FormatSeconds(k.Runs.LongestSeconds), units.FormatBytes(k.ResultBytes), left,
		})
	}
	return rows
}

func workerRows(workers []status.Worker) [][]string {
	rows := [][]string{{"WORKER", "STATE", "PER TASK", "CPU", "TASKS", "MANAGED", "UNMANAGED", "SPILLED"}}
	// Ignore small differences, which would reorder the rows every second.
	slowness := func(w status.Worker) int { return max(int(4*w.Slowdown), 4) }
	for _, w := range slices.SortedStableFunc(slices.Values(workers), func(a, b status.Worker) int { return cmp.Compare(slowness(b), slowness(a)) }) {
		state, slowdown := w.Status, "-"
		if w.Unresponsive {
			state = "unresponsive"
		}
		if w.Slowdown > 0 {
			slowdown = fmt.Sprintf("%.1fx", w.Slowdown)
		}
		rows = append(rows, []string{
			w.Name, state, slowdown, fmt.Sprintf("%.0f%%", w.CPU), fmt.Sprint(w.Processing),
			units.FormatBytes(w.Managed), units.FormatBytes(w.Unmanaged), units.FormatBytes(w.Spilled),
		})
	}
	return rows
}

func eventRows(events []status.Event) [][]string {
	rows := [][]string{{"TIME", "EVENT"}}
	for i := range events {
		rows = append(rows, []string{events[i].Time.Local().Format(time.TimeOnly), describeEvent(&events[i])})
	}
	return rows
}
