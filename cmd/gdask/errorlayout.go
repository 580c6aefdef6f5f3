package main

import (
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// This file lays out errors for a terminal. Messages have the form "what failed: step: cause; hint; hint".
// It works on their text, because many come from other processes.

// maxCause is the room, in bytes, for the steps that follow what failed on an error's first line.
const maxCause = 130

// packageNames are the steps that tell a Go programmer where an error comes from, and a user nothing.
var packageNames = []string{"client", "comm", "nanny", "wire", "worker"}

// goTimeouts words the errors of Go's contexts for a user.
var goTimeouts = strings.NewReplacer(" (context deadline exceeded)", "", "context deadline exceeded", "timed out")

// ownNames matches what the command's errors would say about itself, or about the one cluster that it starts.
var ownNames = lazyregexp.New(`^(?:gdask: )?((.*:\d+: )?cluster \S+ failed to start: )?`)

// layOutOwnError lays out the error that ends a command. Released Python packages, which run the hidden commands,
// choose an exception's type by the cluster's part.
func layOutOwnError(message string, isHidden bool) string {
	found := ownNames().FindStringSubmatch(message)
	cluster, fileAndLine := found[1], found[2]
	rest := message[len(found[0]):]
	if isHidden {
		return cluster + layOutErrors(rest)
	}
	return layOutErrors(fileAndLine + rest)
}

// layOutErrors gives each error in text a line for its cause, followed by indented hints.
// Lines that are already indented, such as a process's output, stay as they are.
func layOutErrors(text string) string {
	var lines, context []string
	for line := range strings.SplitSeq(text, "\n") {
		if strings.HasPrefix(line, " ") {
			lines = append(lines, line)
			continue
		}

		line = goTimeouts.Replace(line)
		line = strings.Join(splitOutsideQuotes(line, "? "), "?; ") // a suggestion ends its clause too
		clauses := splitOutsideQuotes(line, "; ")
		lines = append(lines, context...) // of the previous error, after the output that it quotes

		var cause string
		cause, context = shortenCause(clauses[0])
		lines = append(lines, cause)
		for _, hint := range clauses[1:] {
			lines = append(lines, "  "+hint)
		}
	}
	return strings.Join(append(lines, context...), "\n")
}

// endsInLineNumber matches a step that says where something failed, and leaves what failed to the next one.
var endsInLineNumber = lazyregexp.New(`^[^:]+:\d+$`)

// shortenCause keeps the start of a chain, which says what failed, and as many of the last steps as fit, which say why.
// It keeps at least two of those, since a cause such as "permission denied" has no subject.
// context is a line with the steps between them, if there are any.
func shortenCause(chain string) (cause string, context []string) {
	var steps []string
	all := splitOutsideQuotes(chain, ": ")
	for i, step := range all {
		isRedundant := slices.Contains(packageNames, step) || (len(steps) > 0 && repeatsSubject(step, all[i+1:]))
		if !isRedundant || i == len(all)-1 {
			steps = append(steps, step)
		}
	}

	from := 1
	if len(steps) > 1 && endsInLineNumber().MatchString(steps[0]) {
		from = 2
	}

	to := from
	for to < len(steps)-2 && len(strings.Join(steps[to:], ": ")) > maxCause {
		to++
	}

	if to > from {
		context = []string{"  context: " + strings.Join(steps[from:to], ": ")}
	}
	return strings.Join(slices.Delete(steps, from, to), ": "), context
}

// repeatsSubject reports whether a step, such as `listen on "tcp://node:80"`, only names something that a later one names too.
func repeatsSubject(step string, later []string) bool {
	subject := func(word string) string {
		if _, address, ok := strings.Cut(word, "://"); ok {
			word = address
		}
		return strings.Trim(word, `"`)
	}

	words := strings.Fields(step)
	return (len(words) == 2 || len(words) == 3) && slices.ContainsFunc(later, func(other string) bool {
		others := strings.Fields(other)
		return len(others) > 1 && subject(others[len(others)-1]) == subject(words[len(words)-1])
	})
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
