package manual

import (
	"fmt"
	"regexp"
	"strings"
)

// notes matches incidental output: the go command's messages about downloading modules,
// and gdask's warnings that the dashboard port is in use or that the machine is slow.
var notes = regexp.MustCompile(`(?m)^(?:go: (?:downloading|finding|found|creating) .*|go: to add .*\n\t.*|` +
	`.*(?:dashboard address already in use|waiting for workers to (?:start|exit)|creating the local directory was slow).*)\n`)

// MatchOutput compares a command's output with the output shown on a page. In wanted, a line
// consisting of "..." matches any number of lines, and "..." within a line matches any
// text. Port 8787 matches any port, because the dashboard picks another one if 8787 is in
// use.
func MatchOutput(wanted, printed string) error {
	if match(wanted, printed, `\s*$`) {
		return nil
	}
	return difference(wanted, printed, "end of output")
}

// MatchPrefix is like [MatchOutput] but allows trailing output, for commands that are still running.
func MatchPrefix(wanted, printed string) error {
	if match(wanted, printed, `(?:\n|$)`) {
		return nil
	}
	return difference(wanted, printed, "")
}

// difference returns an error that identifies the first line of wanted that the output
// does not match.
func difference(wanted, printed, end string) error {
	lines := strings.SplitAfter(strings.TrimSpace(wanted), "\n")
	for n := range lines {
		if !match(strings.Join(lines[:n+1], ""), printed, `(?:\n|$)`) {
			end = fmt.Sprintf("%q", strings.TrimSpace(lines[n]))
			break
		}
	}
	return fmt.Errorf("output mismatch: expected %s\n--- the page shows:\n%s", end, wanted)
}

// match reports whether printed starts with the lines in wanted, followed by a match for
// the regular expression end.
func match(wanted, printed, end string) bool {
	if !strings.Contains(wanted, "go: ") {
		printed = notes.ReplaceAllString(printed, "")
	}

	var pattern strings.Builder
	pattern.WriteString(`^\s*`)

	lines := strings.Split(strings.TrimSpace(wanted), "\n")
	for i, line := range lines {
		last := i == len(lines)-1
		switch {
		case strings.TrimSpace(line) == "..." && last:
			pattern.WriteString(`(?s:.*)`)
		case strings.TrimSpace(line) == "...":
			pattern.WriteString(`(?:.*\n)*?`)
		default:
			text := strings.ReplaceAll(regexp.QuoteMeta(strings.TrimRight(line, " \t\r")), `\.\.\.`, `.*`)
			pattern.WriteString(strings.ReplaceAll(text, ":8787", `:\d+`) + `[ \t\r]*`)
			if !last {
				pattern.WriteString(`\n`)
			}
		}
	}

	matched, err := regexp.MatchString(pattern.String()+end, printed)
	return err == nil && matched
}
