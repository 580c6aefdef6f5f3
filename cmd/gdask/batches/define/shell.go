package define

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/placeholder"
)

// script is the command of --shell. Each placeholder in it becomes a reference to an
// environment variable, so the shell never parses a value.
type script struct {
	*parser
	text     string
	shell    string        // that runs it; set by shellCommand
	nodes    []syntax.Node // of the syntax tree, parents first
	posixErr error         // why it is not a POSIX script
	err      error         // why it is not a Bash script either
}

// isVariable reports whether text[i] is the brace of ${NAME}. ${} is not a valid expansion.
func isVariable(text string, i int) bool {
	before, afterDollar := strings.CutSuffix(text[:i], "$")
	return afterDollar && text[i] == '{' && !strings.HasPrefix(text[i:], "{}") &&
		!isEscaped(text, i-1) && !strings.HasSuffix(before, "$")
}

func isEscaped(text string, i int) bool { return (i-len(strings.TrimRight(text[:i], `\`)))%2 == 1 }

func covers(n syntax.Node, offset int) bool {
	return n != nil && int(n.Pos().Offset()) <= offset && offset < int(n.End().Offset())
}

func (s *script) textOf(n syntax.Node) string {
	end := min(int(n.End().Offset()), len(s.text))
	return s.text[min(int(n.Pos().Offset()), end):end]
}

// rewrite returns the script for the shell, and adds the variables that it needs to env.
func (s *script) rewrite(env map[string]any) string {
	var out []byte
	var values []placeholder.Part
	for i := 0; i < len(s.text); {
		part, n, at := s.placeholderAt(i)
		if n == 0 {
			out = append(out, s.text[i])
			i++
			continue
		}

		if !slices.Contains(values, part) {
			values = append(values, part)
		}

		// A nested gdask would read the prefix GDASK_ as configuration.
		name := fmt.Sprint("_GDASK_", slices.Index(values, part)+1)
		env[name] = placeholder.Template{Type: placeholder.String, Parts: []placeholder.Part{part}}

		// A literal dollar sign or backslash must not combine with the reference.
		if at.afterDollar || (at.format == expanded && isEscaped(s.text, i)) {
			out = slices.Insert(out, len(out)-1, '\\')
		}
		out = fmt.Appendf(out, at.format, name)
		i += n
	}

	s.checkIndirectEvaluation()
	return string(out)
}

// placeholderAt is like match, and also checks that a placeholder is allowed at the offset.
func (s *script) placeholderAt(offset int) (part placeholder.Part, n int, at position) {
	rest := s.text[offset:]
	if !s.isCandidate(rest) {
		return part, 0, at
	}
	if isVariable(s.text, offset) {
		s.variable(rest)
		return part, 0, at
	}

	at = s.positionOf(offset)
	if at.inComment || (at.format == unquoted && isEscaped(s.text, offset)) {
		return part, 0, at
	}

	part, n = s.match(rest)
	if n == 0 {
		if !s.isShellBrace(offset) {
			s.addLiteralBraces(rest, at.format == unquoted)
		}
	} else if s.err != nil {
		s.checkUnparsed(rest[:n], part)
	} else if at.refusal != "" {
		s.failf(`--shell cannot substitute %s %s; use --env 'NAME=%[1]s' and "$NAME" instead`, rest[:n], at.refusal)
	} else if at.format == unquoted && inSequence().MatchString(s.text[:offset]+"\x00"+rest[n:]) {
		s.warnf("the shell does not expand {FIRST..LAST} if it contains %s; use $(seq FIRST LAST) instead", rest[:n])
	} else if at.evaluated != "" {
		s.checkEvaluated(at.evaluated, part)
	}
	return part, n, at
}

// isShellBrace reports whether the brace at the offset starts a command list, or a brace expansion that Bash performs.
func (s *script) isShellBrace(offset int) bool {
	return slices.ContainsFunc(s.nodes, func(node syntax.Node) bool {
		switch n := node.(type) {
		case *syntax.Block:
			return int(n.Lbrace.Offset()) == offset
		case *syntax.Word:
			return s.shell != shellSh && covers(n, offset) && hasBraceExpansion(n)
		}
		return false
	})
}

// checkUnparsed handles a placeholder in a script that only a shell may be able to parse. Nothing tells whether the
// shell evaluates the item there, so it must be harmless as code.
func (s *script) checkUnparsed(text string, part placeholder.Part) {
	s.warnf("gdask cannot parse the script (%v), so check its quoting with --dry-run", s.err)

	err := s.each(func(index int, fields []string) error {
		if item := expand(placeholder.Template{Parts: []placeholder.Part{part}}, index, fields); strings.ContainsAny(item, "$`;&|<>()\n") {
			return fmt.Errorf("%.80q has shell syntax", item)
		}
		return nil
	})
	if err != nil {
		s.failf(`%w, so --shell cannot substitute %s in a script that it cannot parse (%v); use --env 'NAME=%[2]s' and "$NAME" instead`,
			err, text, s.err)
	}
}

// formatByQuotes returns the format for the place after text, judging only by its quotes.
func formatByQuotes(text string) string {
	format := unquoted
	for i := range len(text) {
		switch c := text[i]; {
		case c == '\'' && format == singleQuoted:
			format = unquoted
		case format == singleQuoted || isEscaped(text, i):
		case c == '"' && format == expanded:
			format = unquoted
		case c == '"':
			format = expanded
		case c == '\'' && format == unquoted:
			format = singleQuoted
		}
	}
	return format
}

// The formats of a reference to a variable, for each kind of quoting around it.
const (
	unquoted     = `"${%s}"`
	singleQuoted = `'"${%s}"'`
	expanded     = `${%s}` // in double quotes, here-documents and arithmetic
)

// position describes how the shell reads a place in a script.
type position struct {
	format      string
	refusal     string // where it is, if a reference does not work there
	evaluated   string // where it is, if the shell evaluates values there
	inComment   bool
	afterDollar bool
}

var (
	backtickEscape = lazyregexp.New("\\\\[`\\\\\"$]")
	inSequence     = lazyregexp.New(`\{(\x00\.\.|[\w.-]+\.\.\x00)[^\s,]*\}`) // NUL stands for the placeholder
)

func (s *script) positionOf(offset int) position {
	if s.err != nil {
		return position{format: formatByQuotes(s.text[:offset])}
	}

	at := position{format: unquoted}
	for _, node := range s.nodes {
		if r, ok := node.(*syntax.Redirect); ok && r.Hdoc != nil && covers(r.Hdoc, offset) {
			at.format = expanded
			if strings.ContainsAny(s.textOf(r.Word), `'"\`) {
				at.refusal = "in a here-document with a quoted delimiter"
			}
		}
		if !covers(node, offset) {
			continue
		}

		if slices.ContainsFunc(arithmetic(node), func(n syntax.Node) bool { return covers(n, offset) }) {
			at.format = expanded
			at.evaluated = "in arithmetic"
			continue
		}

		switch n := node.(type) {
		case *syntax.Comment:
			at.inComment = true
		case *syntax.DblQuoted:
			at.format = expanded
		case *syntax.SglQuoted:
			at.format = singleQuoted
			if n.Dollar {
				at.refusal = "inside $'...'"
			}
		case *syntax.ParamExp:
			at.afterDollar = int(n.Pos().Offset()) == offset-1
			if !n.Short {
				at.refusal = "inside ${...}"
			}
		case *syntax.CmdSubst, *syntax.ProcSubst:
			at = position{format: unquoted, refusal: at.refusal}
			if text := s.textOf(n); strings.HasPrefix(text, "`") && backtickEscape().MatchString(text) {
				at.refusal = "in backticks with a backslash escape"
			}
		case *syntax.Redirect:
			if covers(n.Word, offset) && (n.Op == syntax.Hdoc || n.Op == syntax.DashHdoc) {
				at.refusal = "in the delimiter of a here-document"
			} else if n.Op == syntax.DplOut { // Bash expands this word twice
				at.evaluated = "after >&"
			}
		case *syntax.CallExpr:
			at.evaluated = cmp.Or(s.evaluatedArgument(n, offset), at.evaluated)
		}
	}

	return at
}

var (
	commandPrefix = lazyregexp.New(`^((command|builtin)( -[p-])* )+`)
	quoting       = lazyregexp.New(`['"]|^\\`)
)

// words returns a command's words, without quotes.
func (s *script) words(call *syntax.CallExpr) (words []string) {
	for _, arg := range call.Args {
		words = append(words, quoting().ReplaceAllString(s.textOf(arg), ""))
	}
	return words
}

// simpleCommand returns the text of a node from the command's name on, or "" if it is not a simple command.
func (s *script) simpleCommand(node syntax.Node) string {
	switch n := node.(type) {
	case *syntax.CallExpr:
		return commandPrefix().ReplaceAllString(strings.Join(s.words(n), " "), "")
	case *syntax.DeclClause:
		return s.textOf(n)
	}
	return ""
}

func hasBraceExpansion(word *syntax.Word) bool {
	split := *word
	syntax.SplitBraces(&split)

	return slices.ContainsFunc(split.Parts, func(part syntax.WordPart) bool {
		_, isBraces := part.(*syntax.BraceExp)
		return isBraces
	})
}
