package operate

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/status"
)

// sentences returns the text of each reason that has one of the given levels.
func sentences(reasons []status.Reason, levels ...status.Level) (texts []string) {
	for _, r := range reasons {
		if slices.Contains(levels, r.Level) {
			texts = append(texts, r.Text)
		}
	}
	return texts
}

// splitFailures separates the report of failed tasks from the other reasons. It has the level of a bottleneck,
// but a program may expect its errors, and they do not say why it is slow.
func splitFailures(reasons []status.Reason) (others, failures []status.Reason) {
	for _, r := range reasons {
		if r.Code == "failures" {
			failures = append(failures, r)
		} else {
			others = append(others, r)
		}
	}
	return others, failures
}

// section formats sentences under a heading, or returns "" if there are none. Lines are
// wrapped to width unless it is 0.
func section(heading string, sentences []string, width int) string {
	if len(sentences) == 0 {
		return ""
	}

	var b strings.Builder
	for _, s := range sentences {
		b.WriteString(wrap(textutil.EscapeLine(s), width))
	}
	return "\n" + heading + ":\n" + b.String()
}

func wrap(sentence string, width int) string {
	var b strings.Builder
	line := " "
	for word := range strings.SplitSeq(sentence, " ") {
		if width > 0 && strings.TrimSpace(line) != "" && utf8.RuneCountInString(line+word) >= width {
			b.WriteString(line + "\n")
			line = "   "
		}
		line += " " + word
	}
	return b.String() + line + "\n"
}
