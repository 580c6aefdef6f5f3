package main

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// maxHelpWidth keeps paragraphs readable in a wide terminal. It also applies if there is no terminal.
const maxHelpWidth = 100

// helpWidth also asks stderr, which is still the terminal in `gdask --help | less`.
func (a *app) helpWidth() int {
	for _, w := range []any{textutil.RawWriter(a.out), textutil.RawWriter(a.err)} {
		if f, ok := w.(*os.File); ok {
			if width, _, err := term.GetSize(int(f.Fd())); err == nil && width > 0 {
				return min(width, maxHelpWidth)
			}
		}
	}

	if width, _ := strconv.Atoi(a.getenv("COLUMNS")); width > 0 {
		return min(width, maxHelpWidth)
	}
	return maxHelpWidth
}

// lastColumn matches an indented line up to the start of its last column, such as a flag's description.
var lastColumn = lazyregexp.New(`^ +(?:.*\S  +)?`)

// wrapHelp fits text to width. It refills the paragraphs that are too wide, and continues an indented line below its last
// column. Examples stay whole, so that they can be copied. The library's own are indented with a tab.
func wrapHelp(text string, width int) string {
	tooWide := func(line string) bool { return utf8.RuneCountInString(line) > width }
	isIndented := func(line string) bool { return line == "" || line[0] == ' ' || line[0] == '\t' }

	var wrapped []string
	var heading string
	for lines := strings.Split(text, "\n"); len(lines) > 0; {
		n := max(slices.IndexFunc(append(slices.Clip(lines), ""), isIndented), 1)
		unit := lines[:n]
		lines = lines[n:]

		switch first := unit[0]; {
		case !slices.ContainsFunc(unit, tooWide), heading == "Examples:", first[0] == '\t':
			wrapped = append(wrapped, unit...)
		case isIndented(first):
			columns := lastColumn().FindString(first)
			wrapped = append(wrapped, fill(columns, first[len(columns):], width)...)
		default:
			wrapped = append(wrapped, fill("", strings.Join(unit, " "), width)...)
		}

		if !strings.HasPrefix(unit[0], " ") {
			heading = unit[n-1]
		}
	}
	return strings.Join(wrapped, "\n")
}

// fill puts the words of text in a column to the right of start or, if that would be too narrow, below it.
func fill(start, text string, width int) (lines []string) {
	const minColumn, indentBelow = 30, 10

	words := strings.Fields(text)
	indent := utf8.RuneCountInString(start)
	isTooLong := func(word string) bool { return max(len(word), minColumn) > width-indent }
	if slices.ContainsFunc(words, isTooLong) && indent > indentBelow {
		lines = append(lines, strings.TrimRight(start, " "))
		indent = indentBelow
		start = strings.Repeat(" ", indent)
	}

	line := start
	for i, word := range words {
		if i > 0 && utf8.RuneCountInString(line+word) > width {
			lines = append(lines, strings.TrimRight(line, " "))
			line = strings.Repeat(" ", indent)
		}
		line += word + " "
	}
	return append(lines, strings.TrimRight(line, " "))
}
