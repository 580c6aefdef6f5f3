// Package progress displays task progress, as bars that update in place on a terminal and
// as plain lines elsewhere.
package progress

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/gdask/gdask/sdk/helper/textutil"
)

// Prefix holds the task counts for one task prefix.
type Prefix struct {
	Name  string
	Total int
	Done  int // completed tasks, including failures
	Erred int // failed tasks
}

const (
	maxBar = 40 // maximum bar width in columns
	minBar = 5  // narrower bars are omitted
)

// Bars returns one line per task prefix, fitted to a terminal of the given size. If there
// are too many prefixes, the last line aggregates the rest.
func Bars(prefixes []Prefix, elapsed time.Duration, width, height int) []string {
	prefixes = limit(prefixes, max(1, height))

	names := make([]string, len(prefixes))
	numbers := make([]string, len(prefixes))
	nameWidth := 0
	numberWidth := 0
	for i, k := range prefixes {
		names[i] = shorten(textutil.EscapeLine(k.Name), max(8, width/3))
		numbers[i] = k.numbers()
		if i == len(prefixes)-1 {
			numbers[i] += "  " + round(elapsed).String()
		}
		nameWidth = max(nameWidth, utf8.RuneCountInString(names[i]))
		numberWidth = max(numberWidth, len(numbers[i]))
	}

	bar := min(maxBar, width-nameWidth-numberWidth-len(" []  "))
	lines := make([]string, len(prefixes))
	for i, k := range prefixes {
		line := names[i] + strings.Repeat(" ", nameWidth-utf8.RuneCountInString(names[i])) + " "
		if bar >= minBar {
			line += "[" + k.bar(bar) + "]  "
		}
		lines[i] = shorten(line+numbers[i], width)
	}
	return lines
}

// limit reduces kinds to n entries by moving unfinished ones to the front and merging the tail.
func limit(prefixes []Prefix, n int) []Prefix {
	if len(prefixes) <= n {
		return prefixes
	}

	prefixes = slices.Clone(prefixes)
	slices.SortStableFunc(prefixes, func(a, b Prefix) int {
		return cmp.Compare(min(b.Total-b.Done, 1), min(a.Total-a.Done, 1))
	})

	others := Prefix{Name: fmt.Sprint(len(prefixes)-n+1, " others")}
	for _, k := range prefixes[n-1:] {
		others.Total += k.Total
		others.Done += k.Done
		others.Erred += k.Erred
	}
	return append(prefixes[:n-1], others)
}

// bar draws successful tasks as # and failed tasks as x.
func (k *Prefix) bar(width int) string {
	done := width * k.Done / max(k.Total, 1)
	erred := width * k.Erred / max(k.Total, 1)
	if k.Erred > 0 && done > 0 {
		erred = max(erred, 1)
	}
	return strings.Repeat("#", done-erred) + strings.Repeat("x", erred) + strings.Repeat(" ", width-done)
}

func (k *Prefix) numbers() string {
	text := fmt.Sprintf("%d/%d", k.Done, k.Total)
	if k.Erred > 0 {
		text += fmt.Sprintf(", %d failed", k.Erred)
	}
	return text
}

// Line formats all task prefixes on one line, for files and pipes.
func Line(prefixes []Prefix, elapsed time.Duration) string {
	parts := make([]string, len(prefixes))
	for i, k := range prefixes {
		parts[i] = textutil.EscapeLine(k.Name) + " " + k.numbers()
	}
	return strings.Join(parts, "; ") + " after " + round(elapsed).String()
}

func round(d time.Duration) time.Duration {
	if d < 10*time.Second {
		return d.Round(100 * time.Millisecond)
	}
	return d.Round(time.Second)
}

// shorten truncates text to width, ending it with an ellipsis.
func shorten(text string, width int) string {
	if utf8.RuneCountInString(text) <= width {
		return text
	}
	return string([]rune(text)[:max(width-1, 0)]) + "…"
}
