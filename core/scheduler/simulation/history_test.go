package simulation

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"
)

// history records a run. Messages are formatted only if it fails.
type history struct {
	start time.Time

	mu      sync.Mutex
	entries []entry
}

type entry struct {
	at      time.Time
	text    string
	message []byte    // what a connection carried, if text names one
	arrival time.Time // of that message
}

// faultMark begins the entries that every report shows.
const faultMark = "FAULT "

func (h *history) addf(format string, args ...any) { h.add(entry{text: fmt.Sprintf(format, args...)}) }

func (h *history) add(e entry) {
	h.mu.Lock()
	defer h.mu.Unlock()

	e.at = time.Now()
	h.entries = append(h.entries, e)
}

var unprintable = regexp.MustCompile(`[^!-~]+`)

// maxReportLines limits a report to the latest entries.
const maxReportLines = 150

// of returns the faults until a time, and the entries that mention key.
func (h *history) of(key string, until time.Time) string {
	var lines []string
	for _, e := range h.entries {
		line := fmt.Sprintf("%10.6f %s", e.at.Sub(h.start).Seconds(), e.text)
		if e.message != nil {
			line += fmt.Sprintf(", arrives %.6f: %s", e.arrival.Sub(h.start).Seconds(), unprintable.ReplaceAll(e.message, []byte(" ")))
		}

		isRelevant := strings.HasPrefix(e.text, faultMark) || (key != "" && strings.Contains(line, key)) || (key == "" && e.message == nil)
		if *allEvents || (isRelevant && !e.at.After(until)) {
			lines = append(lines, fmt.Sprintf("%.900s", line))
		}
	}

	if !*allEvents {
		lines = lines[max(len(lines)-maxReportLines, 0):]
	}
	return strings.Join(lines, "\n")
}

// An outcome is the result of a run.
type outcome struct {
	plan      plan
	violation *violation // the first; nil if there was none
	history   *history
	totals
}

func (o outcome) report() string {
	return fmt.Sprintf("%v\n\nHistory, in seconds:\n%s\n\n%v\nTo run it again:\n\tgo test ./core/scheduler/simulation -run KeepsGuarantees %v",
		o.violation, o.history.of(o.violation.key, o.violation.at), o.violation, o.plan)
}
