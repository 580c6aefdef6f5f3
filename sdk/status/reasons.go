package status

import (
	"fmt"
	"strings"
)

// Reason is a single finding: a bottleneck, or a note on where time or memory is going.
type Reason struct {
	// Code is a machine-readable identifier such as "slow-worker". The codes are listed
	// in core/docs/operate/dashboard.md.
	Code  string `json:"code"`
	Level Level  `json:"level"`
	Text  string `json:"text"` // human-readable sentence

	// Parts is Text split into plain text and links to dashboard pages.
	Parts  []Part `json:"parts"`
	Advice string `json:"advice"` // suggested fix, if any
}

// WaitingForEnvironment is the code of the [Reason] that reports tasks that wait for a worker to switch
// to their Python environment.
const WaitingForEnvironment = "waiting-for-environment"

// AbandonedRun is the code of the [Reason] that names a task that still runs after it was cancelled or timed out.
const AbandonedRun = "abandoned-run"

// Level is the severity of a Reason.
type Level string

// Levels, from most to least severe.
const (
	Problem Level = "problem" // the cluster currently has a fault
	Slow    Level = "slow"    // the work could be faster, or some of it is failing
	Note    Level = "note"    // informational
)

// Part is a fragment of a sentence, optionally with a link.
type Part struct {
	Text string `json:"text"`
	Page string `json:"page"` // relative to the dashboard root; empty for plain text
}

// NewReason returns a Reason whose text is format with each %v replaced by the next
// value. Values of type [Part] keep their links.
func NewReason(code string, level Level, format string, values ...any) Reason {
	return Reason{Code: code, Level: level}.And(format, values...)
}

// And returns a copy of r with the formatted text appended.
func (r Reason) And(format string, values ...any) Reason {
	r.Parts = append([]Part(nil), r.Parts...)

	for i, text := range strings.Split(format, "%v") {
		r.add(Part{Text: text})
		if i < len(values) {
			r.add(partOf(values[i]))
		}
	}
	return r
}

func partOf(value any) Part {
	if part, ok := value.(Part); ok {
		return part
	}
	return Part{Text: fmt.Sprint(value)}
}

func (r *Reason) add(p Part) {
	r.Text += p.Text

	last := len(r.Parts) - 1
	switch {
	case p.Text == "":
	// Empty parts are omitted.
	case p.Page == "" && last >= 0 && r.Parts[last].Page == "":
		r.Parts[last].Text += p.Text
	default:
		r.Parts = append(r.Parts, p)
	}
}

// WithAdvice returns a copy of r with the given advice.
func (r Reason) WithAdvice(advice string) Reason {
	r.Advice = advice
	return r
}

// Condense shortens reasons for display. If more than eight have the same code, as when a fault
// affects many workers, it keeps the first three and counts the others in the third.
func Condense(reasons []Reason) []Reason {
	const maxAlike, kept = 8, 3
	total := map[string]int{}
	for i := range reasons {
		total[reasons[i].Code]++
	}

	condensed := []Reason{}
	seen := map[string]int{}
	for _, r := range reasons {
		seen[r.Code]++
		switch n := seen[r.Code]; {
		case total[r.Code] <= maxAlike || n < kept:
			condensed = append(condensed, r)
		case n == kept:
			condensed = append(condensed, r.And(" (and %v more like this)", total[r.Code]-kept))
		}
	}
	return condensed
}
