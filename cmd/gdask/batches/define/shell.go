package define

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/placeholder"
)

// script scans a shell script, and replaces each placeholder with a reference to an
// environment variable. The shell therefore never parses a value, even if the scanner
// misjudges the quoting.
type script struct {
	*parser
	rest     string
	out      strings.Builder
	values   []placeholder.Part // that the variables hold
	word     []placeholder.Part // in the current word, outside of command substitutions
	heredocs [][]string         // matches of heredocStart whose text starts on the next line
	refusal  string             // where the scanner is, if placeholders are not allowed there
	lost     string             // a construct after which the quoting is uncertain
}

// rewriteScript returns the script for sh, and adds the variables that it needs to env.
func rewriteScript(p *parser, text string, env map[string]any) string {
	s := &script{parser: p, rest: text}
	s.commands(false)
	for i, part := range s.values {
		env[variableName(i)] = placeholder.Template{Type: placeholder.String, Parts: []placeholder.Part{part}}
	}
	return s.out.String()
}

// variableName avoids the prefix GDASK_, which a nested gdask would read as configuration.
func variableName(i int) string { return fmt.Sprint("_GDASK_", i+1) }

func (s *script) at(prefix string) bool { return strings.HasPrefix(s.rest, prefix) }

func (s *script) copy(n int) {
	n = min(n, len(s.rest))
	s.out.WriteString(s.rest[:n])
	s.rest = s.rest[n:]
}

func (s *script) accept(prefix string) bool {
	ok := s.at(prefix)
	if ok {
		s.copy(len(prefix))
	}
	return ok
}

// within scans only the next n bytes.
func (s *script) within(n int, scan func()) {
	after := s.rest[n:]
	s.rest = s.rest[:n]
	scan()
	s.rest = after
}

func (s *script) withoutPlaceholders(where string, scan func()) {
	outer := s.refusal
	s.refusal = where
	scan()
	s.refusal = outer
}

// substitute replaces a placeholder with a reference in the given format, or copies one byte.
func (s *script) substitute(format string) {
	part, n := s.match(s.rest)
	if n == 0 {
		s.copy(1)
		return
	}

	if where := cmp.Or(s.refusal, s.lost); where != "" {
		s.failf(`--shell cannot substitute %s %s; use --env 'NAME=%[1]s' and "$NAME" instead`, s.rest[:n], where)
	}
	if !slices.Contains(s.values, part) {
		s.values = append(s.values, part)
	}

	fmt.Fprintf(&s.out, format, "${"+variableName(slices.Index(s.values, part))+"}")
	s.word = append(s.word, part)
	s.rest = s.rest[n:]
}

var heredocStart = lazyregexp.New(`^<<(-?)[ \t]*((?:'[^']*'|"[^"]*"|[^\s;&|<>()])+)`)

// commands scans to the end of the text or, if nested, past the closing parenthesis.
func (s *script) commands(nested bool) {
	outer := s.word
	defer func() { s.word = outer }()

	var words []string
	var values [][]placeholder.Part
	for s.rest != "" {
		m := heredocStart().FindStringSubmatch(s.rest)
		switch c := s.rest[0]; {
		case s.accept(" ") || s.accept("\t") || s.accept("\\\n") || s.accept("<<<"):
		case m != nil:
			s.heredocs = append(s.heredocs, m)
			s.withoutPlaceholders("in the delimiter of a here-document", func() { s.within(len(m[0]), s.literal) })
		case s.accept(">&"): // bash expands this word twice
			s.copy(len(s.rest) - len(strings.TrimLeft(s.rest, " \t")))
			s.evaluated("after >&", s.scanWord())
		case s.accept("<&") || s.accept("<") || s.accept(">"):
		case c == '#':
			s.copy(strings.IndexByte(s.rest+"\n", '\n'))
		case s.accept("(("):
			s.arithmetic("(", ")", 2)
		case strings.IndexByte(";&|()\n", c) >= 0:
			if !slices.Contains(words, "[[") || slices.Contains(words, "]]") {
				s.checkCommand(words, values, nested)
				words = nil
				values = nil
			}

			s.copy(1)

			if c == '(' {
				s.commands(true)
			} else if c == '\n' {
				s.heredocTexts()
			} else if c == ')' && nested {
				return
			}
		default:
			before := s.rest
			values = append(values, s.scanWord())
			words = append(words, before[:len(before)-len(s.rest)])
		}
	}

	s.checkCommand(words, values, nested)
}

// scanWord scans a word and returns its placeholders.
func (s *script) scanWord() []placeholder.Part {
	s.word = nil
	for s.rest != "" && strings.IndexByte(" \t\n;&|<>()", s.rest[0]) < 0 {
		s.unquoted()
	}
	return s.word
}

// unquoted scans a quoted string, an expansion or a character.
func (s *script) unquoted() {
	switch {
	case s.at(`\`):
		s.copy(2)
	case s.at("'") || s.at("$'"):
		dollar := s.accept("$")
		s.copy(1)

		end := strings.IndexByte(s.rest+"'", '\'')
		if dollar && strings.HasSuffix(s.rest[:end], `\`) {
			s.lost = `after \' in $'...'`
		}

		if dollar {
			s.withoutPlaceholders("inside $'...'", func() { s.within(end, s.literal) })
		} else {
			s.within(end, s.literal)
		}
		s.copy(1)
	case s.accept(`"`):
		s.quoted(`"`)
	case !s.expansion():
		s.substitute(`"%s"`)
	}
}

// literal scans the text between single quotes.
func (s *script) literal() {
	for s.rest != "" {
		if s.at("${") && !s.at("${}") {
			s.variable(s.rest[1:])
			s.copy(2)
		} else {
			s.substitute(`'"%s"'`)
		}
	}
}

// quoted scans the text of a here-document, or a string in double quotes and its end.
func (s *script) quoted(end string) {
	for s.rest != "" && (end == "" || !s.accept(end)) {
		switch {
		case s.at(`\{`): // this backslash is literal, and must not escape a reference
			s.copy(1)
			s.substitute(`\%s`)
		case s.at(`\`):
			s.copy(2)
		case !s.expansion():
			s.substitute("%s")
		}
	}
}

// expansion scans an expansion that starts with $ or a backtick, and reports whether there is one.
func (s *script) expansion() bool {
	switch {
	case s.accept("$$"):
	case s.accept("$(("):
		s.arithmetic("(", ")", 2)
	case s.accept("$["):
		s.arithmetic("[", "]", 1)
	case s.accept("$("):
		s.commands(true)
	case s.at("${}"): // not a valid expansion, so a dollar sign before a placeholder
		s.out.WriteByte('\\')
		s.copy(1)
	case s.at("${"):
		s.variable(s.rest[1:])
		s.copy(2)

		s.withoutPlaceholders("inside ${...}", func() {
			for s.rest != "" && !s.accept("}") {
				if s.at("'") && strings.Count(s.rest[:strings.IndexByte(s.rest+"}", '}')], "'")%2 == 1 {
					s.lost = "after an unpaired quote in ${...}"
				}
				s.unquoted()
			}
		})
	case s.accept("`"):
		end := strings.IndexByte(s.rest+"`", '`')
		text := s.rest[:end] + "`"
		escapes := []string{"\\`", `\\`, `\"`, `\$`}
		if slices.ContainsFunc(escapes, func(e string) bool { return strings.Contains(text, e) }) {
			s.lost = "after a backslash escape in backticks"
		}
		s.within(end, func() { s.commands(false) })
		s.copy(1)
	default:
		return false
	}

	return true
}

func (s *script) arithmetic(open, end string, depth int) {
	first := len(s.word)
	for s.rest != "" && depth > 0 {
		if s.accept(open) {
			depth++
		} else if s.accept(end) {
			depth--
		} else if !s.expansion() {
			s.substitute("%s")
		}
	}
	s.evaluated("in arithmetic", s.word[first:])
}

func (s *script) heredocTexts() {
	pending := s.heredocs
	s.heredocs = nil

	for _, m := range pending {
		delimiter := strings.NewReplacer(`'`, "", `"`, "", `\`, "").Replace(m[2])
		textLen, delimiterLen := 0, 0
		for line := range strings.Lines(s.rest) {
			text := strings.TrimSuffix(line, "\n")
			if text == delimiter || (m[1] == "-" && strings.TrimLeft(text, "\t") == delimiter) {
				delimiterLen = len(line)
				break
			}
			textLen += len(line)
		}

		if delimiter == m[2] {
			s.within(textLen, func() { s.quoted("") })
		} else {
			s.withoutPlaceholders("in a here-document with a quoted delimiter", func() { s.within(textLen, s.literal) })
		}
		s.copy(delimiterLen)
	}
}

var (
	commandPrefix = lazyregexp.New(`^(\w+=|(if|then|elif|else|while|until|do|time|command|builtin|[!{])$)`)
	subscript     = lazyregexp.New(`^\w+\[.*\]\+?=`)
	comparison    = lazyregexp.New(`^-(eq|ne|lt|le|gt|ge|v)$`)
	shellName     = lazyregexp.New(`^(ba|da|a|k|z|c|tc|fi)?sh$`)
	scriptOption  = lazyregexp.New(`^-[a-z]*c[a-z]*$`)
	plainInteger  = lazyregexp.New(`^-?(0|[1-9]\d{0,17})$`) // a leading zero would mean octal
)

// checkCommand finds the words of a simple command that are evaluated after their expansion.
func (s *script) checkCommand(words []string, values [][]placeholder.Part, nested bool) {
	isComparison := func(i int) bool { return i < len(words) && comparison().MatchString(words[i]) }

	name := ""
	for i, word := range words {
		switch {
		case name == "eval" || name == "let" || name == "trap" || name == "alias":
			s.evaluated("in "+name, values[i])
		case name == "[[" && (isComparison(i-1) || isComparison(i+1)),
			subscript().MatchString(word) && strings.Contains(word[:strings.IndexByte(word, ']')], "{"):
			s.evaluated("in arithmetic", values[i])
		case isScript(words, i):
			s.evaluated("in the script of another shell", values[i])
		case name == "" && !commandPrefix().MatchString(word):
			name = word
			if name == "case" && nested { // its patterns have unpaired parentheses
				s.lost = "after a case statement in parentheses"
			}
		}
	}
}

// isScript reports whether words[i] is the script in a command such as sh -c SCRIPT.
func isScript(words []string, i int) bool {
	if i > 0 && words[i-1] == "--" {
		i--
	}
	return i > 1 && scriptOption().MatchString(words[i-1]) &&
		slices.ContainsFunc(words[:i-1], func(word string) bool { return shellName().MatchString(path.Base(word)) })
}

func (s *script) evaluated(where string, parts []placeholder.Part) {
	if err := s.requireIntegers(parts); err != nil {
		s.failf("%w, and the shell would evaluate it %s; pass the placeholder as an argument of a command instead",
			err, where)
	}
}

// requireIntegers returns an error unless the placeholders among parts are integers for all items.
func (p *parser) requireIntegers(parts []placeholder.Part) error {
	parts = slices.DeleteFunc(slices.Clone(parts), func(part placeholder.Part) bool { return part.Field == 0 })
	if len(parts) == 0 {
		return nil
	}

	return p.each(func(index int, fields []string) error {
		for i := range parts {
			text := expand(placeholder.Template{Parts: parts[i : i+1]}, index, fields)
			if !plainInteger().MatchString(text) {
				return fmt.Errorf("%.80q is not a plain integer", text)
			}
		}
		return nil
	})
}
