package define

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/placeholder"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// parser finds placeholders, and collects the first error and the warnings.
type parser struct {
	*items
	used    map[int]bool // by field
	unknown []string     // names in braces that are not columns
	literal []string     // braces that are not placeholders
	missing []string     // names and numbers among those that are in a plain word
	err     error

	replace string // what stands for the item, if not {}
	command string // the whole command line; empty for other runtimes
	piped   bool   // see Input
}

// probe returns a parser whose errors and warnings are discarded.
func (p *parser) probe() *parser {
	it := *p.items
	it.warnings = nil
	return &parser{items: &it, used: map[int]bool{}, replace: p.replace}
}

// isCandidate reports whether text may start with a placeholder.
func (p *parser) isCandidate(text string) bool {
	return text[0] == '{' || (p.replace != "" && strings.HasPrefix(text, p.replace))
}

func (p *parser) failf(format string, args ...any) { p.err = cmp.Or(p.err, usagef(format, args...)) }

func (p *parser) warnf(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(p.warnings, text) {
		p.warnings = append(p.warnings, text)
	}
}

var (
	braces     = lazyregexp.New(`^\{([^{}]*)\}`)
	columnLike = lazyregexp.New(`^(\pL(?:[\pL\pN_ -]*[\pL\pN])?|_\w+)(?:/\.|//|/|\.)?$`)
)

// match returns the placeholder at the start of text and its length, which is 0 if there is none.
func (p *parser) match(text string) (placeholder.Part, int) {
	m := braces().FindStringSubmatch(text)
	if p.replace != "" && strings.HasPrefix(text, p.replace) {
		m = []string{p.replace, ""}
		if p.Columns+len(p.Ranges) == 0 {
			p.failf("there are no items to replace %s with; add --each-line - or ::: ITEMS", p.replace)
		}
	} else if m == nil || (p.replace != "" && m[1] == "") {
		return placeholder.Part{}, 0
	}

	column := slices.Index(p.names, m[1])
	switch generic := slices.Contains(placeholder.Modifiers, m[1]); {
	case column >= 0 && (generic || m[1] == "#"):
		p.failf("%s is ambiguous, because a column is named %q; rename the column", m[0], m[1])
	case column >= 0:
		p.used[column+1] = true
		return placeholder.Part{Field: column + 1}, len(m[0])
	case m[1] == "#":
		return placeholder.Part{}, len(m[0])
	case generic && p.Columns > 1:
		p.failf("%s is ambiguous, because %s has several columns; use one of {%s}",
			m[0], p.source, strings.Join(p.names, m[1]+"}, {")+m[1])
	case generic && p.Columns+len(p.Ranges) > 0: // without items, find -exec needs its braces
		return placeholder.Part{Field: 1, Modifier: m[1]}, len(m[0])
	}

	for _, modifier := range placeholder.Modifiers {
		name, ok := strings.CutSuffix(m[1], modifier)
		if column := slices.Index(p.names, name); ok && column >= 0 {
			p.used[column+1] = true
			return placeholder.Part{Field: column + 1, Modifier: modifier}, len(m[0])
		}
	}

	if name := columnLike().FindStringSubmatch(m[1]); name != nil && p.names != nil && !p.isNumbered() {
		p.unknown = append(p.unknown, name[1])
	}

	return placeholder.Part{}, 0
}

// variable is called for the text after a dollar sign, where braces are not a placeholder.
func (p *parser) variable(text string) {
	if m := braces().FindStringSubmatch(text); m != nil && slices.Contains(p.names, m[1]) {
		p.warnf("$%s is left unchanged, as a variable; for the column, write %[1]s", m[0])
	}
}

// finish reports likely misspellings of columns, and returns the first error.
func (p *parser) finish() error {
	for _, name := range p.unknown {
		closest := textutil.Closest(name, p.names)
		switch {
		case name == "print" || name == "next" || name == "exit": // awk
		case closest != "" && !p.used[slices.Index(p.names, closest)+1]:
			p.failf("%s has no column %q; did you mean {%s}? If the braces are not a placeholder, write { %[2]s }",
				p.source, name, closest)
		default:
			p.literal = append(p.literal, "{"+name+"}")
		}
	}

	p.warnOfLiteralBraces()
	return p.err
}

// parse splits text into literal parts and placeholders.
func (p *parser) parse(text string) placeholder.Template {
	t := placeholder.Template{Type: placeholder.String}
	start := 0
	literal := func(end int) {
		if end > start {
			t.Parts = append(t.Parts, placeholder.Part{Text: text[start:end]})
		}
	}

	for i := range len(text) {
		if i < start || !p.isCandidate(text[i:]) {
			continue
		}

		if i > 0 && text[i-1:i+1] == "${" && !strings.HasPrefix(text[i:], "{}") {
			p.variable(text[i:])
		} else if part, n := p.match(text[i:]); n > 0 {
			literal(i)
			t.Parts = append(t.Parts, part)
			start = i + n
		} else {
			p.addLiteralBraces(text[i:], plainWord().MatchString(text))
		}
	}

	literal(len(text))
	return t
}

func isConstant(t placeholder.Template) bool {
	return !slices.ContainsFunc(t.Parts, func(p placeholder.Part) bool { return p.Text == "" })
}

// expand returns the text of a template from parse, which cannot refer to a missing field.
func expand(t placeholder.Template, index int, fields []string) string {
	text, _ := t.Expand(index, fields)
	return text
}

// specValue returns what stands for a string template in a spec.
func specValue(t placeholder.Template) any {
	if isConstant(t) {
		return expand(t, 0, nil)
	}
	return t
}
