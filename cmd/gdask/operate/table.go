package operate

import (
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units/digits"
)

// Table formats rows as aligned columns. The first row is the header. Cells are escaped,
// so each row is one line.
func Table(rows [][]string) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	for _, r := range rows {
		cells := make([]string, len(r))
		for i := range r {
			cells[i] = textutil.EscapeLine(r[i])
		}
		_, _ = fmt.Fprintln(w, strings.Join(cells, "\t"))
	}

	_ = w.Flush() // writes to a strings.Builder cannot fail
	return b.String()
}

// truncate truncates lines to width so that rows do not wrap. A width of 0 disables truncation.
func truncate(text string, width int) string {
	if width == 0 {
		return text
	}

	var b strings.Builder
	for line := range strings.Lines(text) {
		body := strings.TrimSuffix(line, "\n")
		if utf8.RuneCountInString(body) > width {
			line = string([]rune(body)[:width-1]) + "…\n"
		}
		b.WriteString(line)
	}
	return b.String()
}

// widthOf returns the width of w in columns, or 0 if w is not a terminal.
func widthOf(w io.Writer) int {
	f, ok := textutil.RawWriter(w).(*os.File)
	if !ok {
		return 0
	}

	width, _, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return 0
	}
	return width
}

// memoryOf formats a byte count and its limit, if any.
func memoryOf(used, limit int64) string {
	if limit <= 0 {
		return digits.Bytes(used)
	}
	return digits.Bytes(used) + " of " + digits.Bytes(limit)
}
