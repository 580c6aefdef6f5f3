package define

import (
	"bytes"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// This file lists the constructs on which /bin/sh and Bash are known to agree. Everything else may differ.

// builtins holds the commands that Bash or dash implements itself. Any other is the same program in both.
const builtins = ` . : [ alias bg bind break builtin caller cd chdir command compgen complete compopt continue declare dirs ` +
	`disown echo enable eval exec exit export false fc fg getopts hash help history jobs kill let local logout mapfile popd ` +
	`printf pushd pwd read readarray readonly return set shift shopt source suspend test times trap true type typeset ulimit ` +
	`umask unalias unset wait `

// shBuiltins holds those that a script can use under any /bin/sh. Job control needs an interactive shell there.
const shBuiltins = ` . : [ alias break cd chdir command continue echo eval exec exit export false getopts hash kill local printf ` +
	`pwd read readonly return set shift test times trap true type ulimit umask unalias unset wait `

// isBeyondSh reports whether a command is a builtin that /bin/sh is not known to provide.
func isBeyondSh(name string) bool {
	word := " " + name + " "
	return strings.Contains(builtins, word) && !strings.Contains(shBuiltins, word)
}

var (
	// commonBuiltin matches the uses of builtins that agree, apart from echo.
	commonBuiltin = lazyregexp.New(`(?s)^((:|true|false|cd|exit|exec|break|continue)( [^-].*)?|pwd|wait|set -u|` +
		`(test|\[) (! )?(-[defnrswxz] \S+|\S+ (=|!=|-eq|-ne|-lt|-le|-gt|-ge) \S+)( \])?|printf ([^-%\\$]|%[%sd]|\\[nt])*)$`)

	// commonText matches unquoted text without brace or tilde expansion, and without the patterns that depend on the locale.
	commonText       = lazyregexp.New(`^(\[|(~/)?[^?\[{~]*)$`)
	commonArithmetic = lazyregexp.New(`^\$\(\(([\w$ ()/%]|[-+*][\w$ (])*\)\)$`)
	commonParameter  = lazyregexp.New(`^\$(\w+|[?!$]|\{\w+((:?[-+]|%%?|##?)[^{}\\'"]*)?\})$`)

	// ownVariable matches names that neither shell gives a meaning.
	ownVariable = lazyregexp.New(`[a-z]|^(GDASK|SLURM)_`)
)

// firstUncommon returns the first part of the script that is not known to mean the same in both shells, or "".
func (s *script) firstUncommon(in Input, env map[string]any) string {
	if s.err != nil {
		return s.text
	}

	for _, node := range s.nodes {
		if !s.isCommon(node, in, env) {
			return s.textOf(node)
		}
	}
	return ""
}

func (s *script) isCommon(node syntax.Node, in Input, env map[string]any) bool {
	isOwn := func(name string) bool {
		isKnown := ownVariable().MatchString(name) || env[name] != nil || in.getenv(name) != "" || strings.Contains(s.text, name+"=")
		return isKnown && !bashVariables().MatchString(name)
	}

	switch n := node.(type) {
	case *syntax.File, *syntax.Comment, *syntax.Stmt, *syntax.Block, *syntax.Subshell, *syntax.IfClause, *syntax.WhileClause,
		*syntax.Lit, *syntax.BinaryArithm, *syntax.UnaryArithm, *syntax.ParenArithm:
		return true
	case *syntax.BinaryCmd:
		return n.Op != syntax.PipeAll
	case *syntax.ForClause:
		return !n.Select
	case *syntax.WordIter:
		return isOwn(n.Name.Value) && !slices.ContainsFunc(n.Items, isGlob)
	case *syntax.SglQuoted:
		return !n.Dollar
	case *syntax.DblQuoted:
		return !n.Dollar
	case *syntax.CmdSubst:
		return !s.isBashOnly(n)
	case *syntax.ArithmExp:
		return commonArithmetic().MatchString(s.maskedTextOf(n)) && !bashVariables().MatchString(s.textOf(n))
	case *syntax.ParamExp:
		return commonParameter().MatchString(s.maskedTextOf(n)) && (slices.Contains([]string{"?", "!", "$"}, n.Param.Value) || isOwn(n.Param.Value))
	case *syntax.Assign:
		return !n.Append && n.Index == nil && n.Name != nil && isOwn(n.Name.Value)
	case *syntax.DeclClause:
		return n.Variant.Value == "export"
	case *syntax.Redirect:
		operators := []syntax.RedirOperator{syntax.RdrIn, syntax.RdrOut, syntax.AppOut, syntax.DplOut, syntax.Hdoc}
		return slices.Contains(operators, n.Op) && !s.isBashOnly(n) && !isBashWord(n.Word) && !isGlob(n.Word)
	case *syntax.Word:
		return !hasUnquoted(n, func(text string) bool { return !commonText().MatchString(text) })
	case *syntax.CallExpr:
		return len(n.Args) == 0 || (!slices.ContainsFunc(n.Args, isGlob) && s.isCommonCommand(n, in))
	}
	return false
}

func (s *script) isCommonCommand(call *syntax.CallExpr, in Input) bool {
	name := call.Args[0].Lit()
	text := s.maskedTextOf(call)[call.Args[0].Pos().Offset()-call.Pos().Offset():]

	switch {
	case name == "" || strings.Contains(name, `\`) || in.hasFunction(name):
		return false
	case name == "echo": // its arguments must be known to have no backslashes, and not to be options
		itemsDiffer := bytes.IndexByte(s.Rows, '\\') >= 0 || bytes.HasPrefix(s.Rows, []byte("-")) || bytes.Contains(s.Rows, []byte("\x00-"))
		hasOption := len(call.Args) > 1 && strings.HasPrefix(s.words(call)[1], "-")
		return !hasOption && !itemsDiffer && !strings.ContainsAny(strings.ReplaceAll(text, "$((", ""), "$`\\")
	case name == "printf" && len(call.Args) > 1: // only the format matters
		text = "printf " + s.words(call)[1]
	}
	return !strings.Contains(builtins, " "+name+" ") || commonBuiltin().MatchString(text)
}

// isGlob reports whether the shell may expand a word to file names, which Bash sorts by the locale.
func isGlob(word *syntax.Word) bool {
	return hasUnquoted(word, func(text string) bool { return strings.Contains(text, "*") })
}

func hasUnquoted(word *syntax.Word, matches func(text string) bool) bool {
	return slices.ContainsFunc(word.Parts, func(part syntax.WordPart) bool {
		literal, isLiteral := part.(*syntax.Lit)
		return isLiteral && matches(literal.Value)
	})
}
