package config

import (
	"bytes"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// yamlProblem returns the first line that is not valid YAML and advice on fixing it. The
// parser often reports a different line.
func yamlProblem(text []byte, err error) (line int, advice string) {
	lines := bytes.SplitAfter(text, []byte("\n"))
	// The parser gives up on the rest of the file.
	if found := section.FindIndex(text); found != nil && strings.Contains(err.Error(), "document start") {
		return 1 + bytes.Count(text[:found[1]], []byte("\n")), otherFormat
	}
	line = len(lines)
	for line > 1 && yaml.Unmarshal(bytes.Join(lines[:line-1], nil), new(yaml.Node)) != nil {
		line--
	}
	at := func(n int) string { return strings.TrimRight(string(lines[n-1]), " \r\n") }
	problem := strings.TrimPrefix(err.Error(), "yaml: ")
	if line > 1 && (missingBlank.MatchString(at(line-1)) || noKey.MatchString(at(line-1))) && !strings.Contains(at(line), "\t") {
		line--
	}
	now := at(line)
	has := func(words ...string) bool {
		for _, w := range words {
			if strings.Contains(problem, w) {
				return true
			}
		}
		return false
	}
	switch indentation := now[:len(now)-len(strings.TrimLeft(now, " \t"))]; {
	case strings.Contains(indentation, "\t"):
		return line, "the line begins with a tab; indent it with blanks"
	case missingBlank.MatchString(now):
		return line, "there is no blank after the colon; write " + missingBlank.ReplaceAllString(now, "$1: $2")
	case assignment.MatchString(now) || section.MatchString(now):
		return line, otherFormat
	case beginsWithColon.MatchString(now) && has("expected node content"):
		return line, "a value that begins with a colon needs quotation marks here; write " + beginsWithColon.ReplaceAllString(now, `$1 "$2"$3`)
	case has("control characters"):
		return line, "the file has characters that are not text; save it as UTF-8"
	case has("',' or"):
		return line, "a bracket is opened and not closed; close it, or put a comma between its items"
	case has("unexpected end of stream"):
		return line, "a quotation mark has no counterpart; add it at the end of the text"
	case has("cannot start any token"):
		return line, "the value begins with a character that has a meaning in YAML; put the value in quotation marks"
	case has("mapping values are not allowed") && strings.Count(now, ": ") > 1:
		return line, "the value has a colon and a blank; put it in quotation marks"
	case has("expected ':'") || noKey.MatchString(now):
		return line, "the line has no colon; write a key, a colon, a blank and the value"
	case has("mapping values are not allowed", "did not find expected key", "block"):
		return line, "the line is not indented like the others of its mapping; give all of them the same number of blanks"
	case has("unknown anchor"):
		return line, "the value begins with *, which refers to another place of the file; put it in quotation marks"
	}
	return line, problem
}

// noKey matches a line without a colon that is not blank, a comment, a list item or part
// of JSON.
var noKey = regexp.MustCompile(`^\s*[A-Za-z][^:#\]},"']*$`)

// otherFormat is the advice for files in TOML, INI and similar formats.
const otherFormat = "configuration files are YAML or JSON, and not TOML or INI; write a key, a colon, a blank and the value, such as\n  cluster:\n    n-workers: 4"

var (
	section         = regexp.MustCompile(`(?m)^\s*\[+[\w.-]+\]+\s*$`)           // [cluster]
	assignment      = regexp.MustCompile(`(?m)^\s*[\w.-]+\s*=`)                 // n-workers = 4
	beginsWithColon = regexp.MustCompile(`([{,]\s*[\w-]+:)\s+(:[^\s,}]*)(.*)$`) // {dashboard-address: :8787}
)

// missingBlank matches a key and a value with no space after the colon.
var missingBlank = regexp.MustCompile(`^\s*([A-Za-z][A-Za-z0-9_-]*):([^\s/:][^:]*)$`)
