package config

import (
	"bytes"
	"cmp"
	"errors"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// maxReparsed is the number of bytes that firstInvalidLine may parse.
const maxReparsed = 2 * maxFileSize

// firstInvalidLine returns the line that follows the longest valid start of a file, searching
// upward from the given line. If that is too far away, it returns the line that err names.
func firstInvalidLine(lines [][]byte, from int, err error) int {
	parsed := 0
	for line := from; parsed < maxReparsed; line-- {
		start := bytes.Join(lines[:line-1], nil)
		if line == 1 || yaml.Unmarshal(start, new(yaml.Node)) == nil {
			return line
		}
		parsed += len(start)
	}

	// The context is where the unfinished value starts. Not all errors have one, or name a line at all.
	if syntax, ok := errors.AsType[*yaml.LoadError](err); ok {
		return min(cmp.Or(syntax.ContextMark.Line, syntax.Mark.Line, from), from)
	}
	return from
}

// yamlProblem returns the first line that is not valid YAML and advice on fixing it. The
// parser, which stopped after the given number of bytes, often reports a different line.
func yamlProblem(text []byte, read int, err error) (line int, advice string) {
	lines := bytes.SplitAfter(text, []byte("\n"))

	// The parser gives up on the rest of the file.
	if found := section().FindIndex(text); found != nil && strings.Contains(err.Error(), "document start") {
		return 1 + bytes.Count(text[:found[1]], []byte("\n")), otherFormat
	}

	line = firstInvalidLine(lines, lineOf(text, int64(read)), err)
	if strings.Contains(err.Error(), parserDepth) {
		return line, errTooDeep.Error()
	}

	lineAt := func(n int) string { return strings.TrimRight(string(lines[n-1]), " \r\n") }
	problem := strings.TrimPrefix(err.Error(), "yaml: ")

	// The parser notices a missing colon or space only on the next line.
	if line > 1 && (missingSpace().MatchString(lineAt(line-1)) || noKey().MatchString(lineAt(line-1))) &&
		!strings.Contains(lineAt(line), "\t") {
		line--
	}

	current := lineAt(line)
	has := func(words ...string) bool {
		for _, w := range words {
			if strings.Contains(problem, w) {
				return true
			}
		}
		return false
	}

	indentation := current[:len(current)-len(strings.TrimLeft(current, " \t"))]
	switch {
	case strings.Contains(indentation, "\t"):
		return line, "line is indented with a tab; use spaces"
	case missingSpace().MatchString(current):
		return line, "missing space after the colon; write " + missingSpace().ReplaceAllString(current, "$1: $2")
	case assignment().MatchString(current) || section().MatchString(current):
		return line, otherFormat
	case has("control characters"):
		return line, "file contains control characters; save it as UTF-8"
	case has("',' or"):
		return line, "unclosed bracket; close it, or add a comma between its items"
	case has("unexpected end of stream"):
		return line, "unterminated string; add the closing quote"
	case has("cannot start any token"):
		return line, "value starts with a character that is reserved in YAML; quote the value"
	case has("mapping values are not allowed") && strings.Count(current, ": ") > 1:
		return line, "value contains a colon followed by a space; quote the value"
	case has("expected ':'") || noKey().MatchString(current):
		return line, "missing colon; write the line as key: value"
	case has("mapping values are not allowed", "did not find expected key", "block"):
		return line, "inconsistent indentation; indent all keys of a mapping by the same number of spaces"
	case has("unknown anchor"):
		return line, "value starts with *, which YAML reads as an alias; quote the value"
	}

	return line, problem
}

// noKey matches a line without a colon that is not blank, a comment, a list item or part
// of JSON.
var noKey = lazyregexp.New(`^\s*[A-Za-z][^:#\]},"']*$`)

// otherFormat is the advice for files in TOML, INI and similar formats.
const otherFormat = "configuration files must be YAML or JSON, not TOML or INI; use key: value syntax, such as\n" +
	"  cluster:\n" +
	"    n-workers: 4"

var (
	section    = lazyregexp.New(`(?m)^\s*\[+[\w.-]+\]+\s*$`) // [cluster]
	assignment = lazyregexp.New(`(?m)^\s*[\w.-]+\s*=`)       // n-workers = 4
)

// missingSpace matches a key and a value with no space after the colon.
var missingSpace = lazyregexp.New(`^\s*([A-Za-z][A-Za-z0-9_-]*):([^\s/:][^:]*)$`)
