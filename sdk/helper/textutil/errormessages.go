package textutil

import (
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// startsOthersText matches the step after which a message quotes a plugin's error or panic, or a Python exception.
var startsOthersText = lazyregexp.New(`\b(?:setup|setup failed|panic|rejected by admission plugin \S+|(?:[A-Z]\w*)?(?:Error|Exception)): `)

// LayOut gives each message in text a line for its cause, followed by a line for each hint. Messages have the form
// "what failed: cause; hint; hint". LayOut works on their text, because many come from other processes.
//
// It only breaks lines, and not within quotations, in the error of a user's code, or in lines that are already
// indented, such as a process's output.
func LayOut(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if strings.HasPrefix(line, " ") {
			continue
		}

		end := len(line)
		if found := startsOthersText().FindStringIndex(line); found != nil {
			end = found[1]
		}

		own := strings.Join(splitOutsideQuotes(line[:end], "? "), "?; ") // a suggestion ends its clause too
		lines[i] = strings.Join(splitOutsideQuotes(own, "; "), "\n  ") + line[end:]
	}
	return strings.Join(lines, "\n")
}

// splitOutsideQuotes is like strings.Split, but keeps quoted and bracketed text whole, since it is a value or a command.
func splitOutsideQuotes(text, separator string) []string {
	var parts []string
	var open []byte // the closing characters that are still to come, innermost last
	start := 0

	for i := 0; i < len(text); i++ {
		var closer byte
		if len(open) > 0 {
			closer = open[len(open)-1]
		}
		startsWord := i == 0 || text[i-1] == ' ' || text[i-1] == '='

		switch c := text[i]; {
		case closer == '"' && c == '\\':
			i++
		case len(open) > 0 && c == closer:
			open = open[:len(open)-1]
		case strings.IndexByte("\"'`", closer) >= 0: // only the end of the quotation counts
		case closers[c] != 0 && (c != '\'' || startsWord): // within a word, it is an apostrophe
			open = append(open, closers[c])
		case len(open) == 0 && strings.HasPrefix(text[i:], separator):
			parts = append(parts, text[start:i])
			start = i + len(separator)
		}
	}
	return append(parts, text[start:])
}

var closers = map[byte]byte{'"': '"', '\'': '\'', '`': '`', '(': ')', '[': ']', '{': '}'}
