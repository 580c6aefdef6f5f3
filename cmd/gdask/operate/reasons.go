package operate

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/gdask/gdask/sdk/status"
)

// sentences returns the texts of the reasons with some levels.
func sentences(reasons []status.Reason, levels ...status.Level) (texts []string) {
	for _, r := range reasons {
		if slices.Contains(levels, r.Level) {
			texts = append(texts, r.Text)
		}
	}
	return texts
}

// section returns sentences below a heading, and "" when there are none. They are wrapped for a terminal of that width, unless it is 0.
func section(heading string, sentences []string, width int) string {
	if len(sentences) == 0 {
		return ""
	}
	var b strings.Builder
	for _, s := range sentences {
		b.WriteString(wrap(printable(s), width))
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

// printable keeps names and errors of tasks from giving orders to a terminal, and from breaking a table.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text)
}
