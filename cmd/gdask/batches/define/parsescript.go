package define

import (
	"bytes"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

var (
	continuedComment = lazyregexp.New(`(?m)((^|[ \t])#.*)\\$`)
	unclosedHeredoc  = lazyregexp.New("unclosed here-document `(.*)`")
)

func parseScript(p *parser, text string) *script {
	// Masks have the length of what they hide, so that offsets in the tree apply to text.
	masked := []byte(text)
	for i, c := range masked {
		if c >= 0x80 || c == '\r' { // unlike shells, the parser rejects invalid UTF-8 and skips CR
			masked[i] = '.'
		}
	}

	probe := p.probe() // braces in comments must cause no errors
	for i := range len(text) {
		if !isVariable(text, i) {
			_, n := probe.match(text[i:])
			copy(masked[i:], strings.Repeat("x", n))
		}
	}

	s := &script{parser: p, text: text}
	s.buildTree(masked)

	// Hide what shells accept, but the parser does not.
	if s.err != nil {
		masked = continuedComment().ReplaceAll(masked, []byte("$1."))
		maskArithmetic(masked)
		s.buildTree(masked)
	}
	if s.err != nil {
		if m := unclosedHeredoc().FindStringSubmatch(s.err.Error()); m != nil {
			s.buildTree(append(masked, "\n"+m[1]...))
		}
	}
	return s
}

func (s *script) buildTree(masked []byte) {
	parse := func(language syntax.LangVariant) (*syntax.File, error) {
		return syntax.NewParser(syntax.Variant(language), syntax.KeepComments(true)).Parse(bytes.NewReader(masked), "")
	}

	var posix, file *syntax.File
	posix, s.posixErr = parse(syntax.LangPOSIX)
	file, s.err = parse(syntax.LangBash)
	if s.err != nil && s.posixErr == nil {
		file = posix
		s.err = nil
	}
	if s.err == nil {
		s.nodes = slices.Collect(syntax.Preorder(file))
	}
}

// maskArithmetic turns each $((EXPRESSION)) into one word. Shells parse an expression only after
// expanding it, so variables may supply its operators.
func maskArithmetic(text []byte) {
	type parenthesis struct{ hidden, startsExpression bool }

	open := []parenthesis{{}}
	for i, c := range text {
		last := open[len(open)-1]
		hide := (last.hidden || last.startsExpression) && strings.IndexByte(" \t\n(+-*/%<>=!&|^~?:", c) >= 0
		if c == '(' {
			hide = hide && text[i-1] != '$'
			open = append(open, parenthesis{hidden: hide, startsExpression: bytes.HasSuffix(text[:i], []byte("$("))})
		} else if c == ')' && len(open) > 1 {
			hide = last.hidden
			open = open[:len(open)-1]
		}

		if hide {
			text[i] = 'x'
		}
	}
}
