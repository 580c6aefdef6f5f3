package operate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/helper/units/digits"
	"github.com/gdask/gdask/sdk/status"
)

// block is a part of the screen whose last items can be hidden.
type block struct {
	header string   // one line
	items  []string // each has one or more lines
	noun   string   // what the items are, in the plural
	weight int      // relative share of a screen that is too small
	shown  int
}

// text ends with a line that counts the hidden items, and is blank if there are none.
func (b *block) text() string {
	if len(b.items) == 0 {
		return ""
	}

	hidden := fmt.Sprintf("… %d of %d %s hidden", len(b.items)-b.shown, len(b.items), b.noun)
	switch b.shown {
	case 0:
		return hidden + "\n"
	case len(b.items):
		hidden = ""
	}
	return b.header + strings.Join(b.items[:b.shown], "") + hidden + "\n"
}

func (b *block) lines() int { return strings.Count(b.text(), "\n") }

func (b *block) addSentences(label string, texts []string, width int) {
	for _, text := range texts {
		b.items = append(b.items, wrap(label+": "+textutil.EscapeLine(text), width)[2:])
	}
}

// fit shows as many items as the lines allow. Every block gets its first item before any
// gets a second one, in the order of the blocks.
func fit(blocks []*block, lines int) {
	var growing []*block
	grow := func(b *block) bool {
		if b.shown == len(b.items) {
			return false
		}

		before := b.lines()
		b.shown++

		if b.lines()-before > lines {
			b.shown--
			return false
		}

		lines -= b.lines() - before
		return true
	}

	for _, b := range blocks {
		lines -= b.lines()
	}

	for _, b := range blocks {
		if grow(b) {
			growing = append(growing, b)
		}
	}

	// Give each further item to the block that has the fewest lines for its weight.
	for len(growing) > 0 {
		b := slices.MinFunc(growing, func(a, b *block) int { return cmp.Compare(a.lines()*b.weight, b.lines()*a.weight) })
		if !grow(b) {
			growing = slices.DeleteFunc(growing, func(other *block) bool { return other == b })
		}
	}
}

// topText renders a screen of the given size. A size of 0 means unlimited.
func topText(s *status.Cluster, width, height int) string {
	reasons, failures := splitFailures(status.Condense(s.Reasons))
	findings := &block{noun: "findings", weight: 4}
	for _, level := range []status.Level{status.Problem, status.Slow, status.Note} {
		findings.addSentences(string(level), sentences(reasons, level), width)
	}
	failed := &block{noun: "failures", weight: 1}
	failed.addSentences("failed", sentences(failures, status.Slow), width)

	blocks := []*block{
		findings,
		failed,
		tableBlock(prefixRows(s), "prefixes", 4, width),
		tableBlock(workerRows(s.Workers), "workers", 4, width),
		tableBlock(programRows(s.Programs), "programs", 2, width),
		tableBlock(eventRows(s.Events), "events", 1, 0),
	}

	text := topHeader(s)
	if height > 0 {
		fit(blocks, height-strings.Count(text, "\n"))
	}

	for _, b := range blocks {
		if height == 0 {
			b.shown = len(b.items)
		}
		text += b.text()
	}

	lines := strings.SplitAfter(truncate(text, width), "\n")
	if height > 0 && len(lines) > height {
		lines = lines[:height]
	}
	return strings.Join(lines, "")
}

func topHeader(s *status.Cluster) string {
	v := clusterView{Cluster: s}
	text := textutil.SafeSprintf("%s  %s, %s, %.0f tasks/s, scheduler load %.0f%%\n",
		s.Address, units.Count(len(s.Workers), "worker"), units.Count(s.Threads, "thread"),
		s.TasksPerSecond, 100*s.Saturation)
	if w := s.Work; w.Tasks > 0 {
		const barWidth = 10
		filled := min(barWidth*(w.Done+w.Erred)/w.Tasks, barWidth)
		text += fmt.Sprintf("Progress: [%-*s] %s\n", barWidth, strings.Repeat("#", filled), v.progress())
	}
	return text + "Tasks:    " + v.tasks() + "\n"
}

// tableBlock shortens the names in the first column, and omits the last columns if they still do
// not fit, because a number that is cut off would be misread.
func tableBlock(rows [][]string, noun string, weight, width int) *block {
	for _, row := range rows {
		name := []rune(textutil.EscapeLine(row[0]))
		limit := max(width/4, width-100, 8)
		if width > 0 && len(row) > 3 && len(name) > limit {
			// Cut the middle, because numbered names differ at the end.
			row[0] = string(name[:limit/2]) + "…" + string(name[len(name)-(limit-1)/2:])
		}
	}

	for {
		lines := slices.Collect(strings.Lines(Table(rows)))
		tooWide := func(line string) bool { return utf8.RuneCountInString(line) > width+1 }
		if width == 0 || len(rows[0]) <= 3 || !slices.ContainsFunc(lines, tooWide) {
			return &block{header: lines[0], items: lines[1:], noun: noun, weight: weight}
		}

		for i, row := range rows {
			rows[i] = row[:len(row)-1]
		}
	}
}

// prefixRows lists the prefixes of the current work first, as the dashboard does. DONE is a part of the header's
// progress, and the next two columns are parts of its task states.
func prefixRows(s *status.Cluster) [][]string {
	rows := [][]string{{"PREFIX", "DONE", "PROCESSING", "ERRED", "SHARE", "MEAN", "HELD", "LONGEST"}}
	add := func(name string, p status.Progress, tasks status.Tasks, others ...string) {
		done := "-"
		if p.Tasks > 0 {
			done = fmt.Sprintf("%d of %d", p.Done, p.Tasks)
		}
		if p.Erred > 0 {
			done += fmt.Sprintf(", %d failed", p.Erred)
		}
		rows = append(rows, append([]string{name, done, fmt.Sprint(tasks["processing"]), fmt.Sprint(tasks["erred"])}, others...))
	}

	order := func(a, b status.Prefix) int {
		return cmp.Or(cmp.Compare(min(b.Progress.Tasks, 1), min(a.Progress.Tasks, 1)),
			cmp.Compare(b.RecentShare, a.RecentShare))
	}

	rest := status.Progress{Tasks: s.Work.Tasks, Done: s.Work.Done, Erred: s.Work.Erred}
	restTasks := status.Tasks{"processing": s.Tasks["processing"], "erred": s.Tasks["erred"]}
	for _, k := range slices.SortedStableFunc(slices.Values(s.Prefixes), order) {
		mean, longest := "-", "-"
		if k.Runs.Count > 0 {
			mean = units.FormatSeconds(k.Runs.MeanSeconds())
			longest = units.FormatSeconds(k.Runs.LongestSeconds)
		}
		add(k.Name, k.Progress, k.Tasks, fmt.Sprintf("%.0f%%", 100*k.RecentShare), mean, digits.Bytes(k.ResultBytes), longest)

		rest.Tasks -= k.Progress.Tasks
		rest.Done -= k.Progress.Done
		rest.Erred -= k.Progress.Erred
		for state := range restTasks {
			restTasks[state] -= k.Tasks[state]
		}
	}

	// The status lists only the largest prefixes, and no batch that has yet to start.
	if rest.Tasks > 0 || restTasks.Total() > 0 {
		add("(unlisted)", rest, restTasks, "-", "-", "-", "-")
	}
	return rows
}

// workerRows lists the workers that need attention first.
func workerRows(workers []status.Worker) [][]string {
	rows := [][]string{{"WORKER", "STATE", "MEMORY", "SPILLED", "CPU", "TASKS", "SLOWDOWN", "MANAGED", "UNMANAGED"}}

	// Small differences are ignored, because they would reorder the rows every second.
	urgency := func(w status.Worker) int {
		switch {
		case w.Unresponsive || w.Status == "paused":
			return 3
		case w.Slow:
			return 2
		case w.MemoryLimit > 0 && w.Memory > w.MemoryLimit/10*7:
			return 1
		}
		return 0
	}

	byUrgency := func(a, b status.Worker) int { return cmp.Compare(urgency(b), urgency(a)) }
	for _, w := range slices.SortedStableFunc(slices.Values(workers), byUrgency) {
		state := w.Status
		slowdown := "-"
		if w.Unresponsive {
			state = "unresponsive"
		}
		if w.Slowdown > 0 {
			slowdown = fmt.Sprintf("%.1fx", w.Slowdown)
		}

		rows = append(rows, []string{
			w.Name, state, memoryOf(w.Memory, w.MemoryLimit), digits.Bytes(w.Spilled), fmt.Sprintf("%.0f%%", w.CPU),
			fmt.Sprint(w.Processing), slowdown, digits.Bytes(w.Managed), digits.Bytes(w.Unmanaged),
		})
	}

	return rows
}

// programRows omits a single program, because its row would repeat the cluster totals.
func programRows(programs []status.Program) [][]string {
	rows := [][]string{{"THREADS", "NOT STARTED", "PROGRAM"}}
	for _, p := range programs {
		if len(programs) > 1 {
			rows = append(rows, []string{fmt.Sprint(p.Threads), fmt.Sprint(p.Queued), p.Name})
		}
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
