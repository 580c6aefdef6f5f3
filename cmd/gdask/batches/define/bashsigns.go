package define

import (
	"bytes"
	"os/exec"
	"slices"
	"strings"
	"unicode/utf8"

	"mvdan.cc/sh/v3/syntax"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// These match what is valid in the POSIX grammar, but has its intended meaning only in Bash. The list exists for
// compatibility and must not grow: scripts outside commonshell.go get a warning, and users can name the shell.
var (
	bashCommand = lazyregexp.New(`(?s)^((source|declare|typeset|shopt|pushd|popd|dirs|mapfile|readarray|disown|compgen|` +
		`caller|printf -v|(test|\[) (.* (==|-[no]t)|(! )?-[avN]))( |$)|` +
		`trap .* (ERR|DEBUG|RETURN|SIG\w+)( [A-Z\d]+)*$|` +
		`set (.*o (pipefail|errtrace|functrace)|-\w*[ETBHP])|read( -r)?$|read (.* )?-r?[adeinNstu]|` +
		`(export|local|readonly) +-[^p]|(wait|type|exec) -\w|kill (-s |-)SIG|ulimit -\w*u)`)
	bashHandler   = lazyregexp.New(`echo -e|\[\[|&>|LINENO|SECONDS|BASH|\{\S+,`)
	bashEcho      = lazyregexp.New(`^echo( -n)* -[neE]*[eE]n?( |$)`)
	bashPrintf    = lazyregexp.New(`^printf .*%b.*\\[xuUE]`)
	bashFormat    = lazyregexp.New(`(^|[^%])%[-\d.]*[q(']|(^|[^\\])\\[xuUeE]`)
	bashWord      = lazyregexp.New(`^(\w+=~(/|$)|~[+-]|/dev/(tcp|udp)/)|\[\^`)
	bashOperator  = lazyregexp.New(`^\$\[|\*\*|\d#`)
	bashMessage   = lazyregexp.New(`^\$"\pL`)
	bashVariables = lazyregexp.New(`\b(S?RANDOM|SECONDS|EPOCH(SECONDS|REALTIME)|BASH(PID|_\w+)?|PIPESTATUS|FUNCNAME|` +
		`LINENO|HOSTNAME|(HOST|OS|MACH)TYPE|E?UID|GROUPS|_)\b`)
)

var (
	echoEscape       = lazyregexp.New(`\\[abcefnrtv0-7\\]`)
	countsCharacters = lazyregexp.New(`\$\{(#\w|\w+[%#][^}]*\?)`)
	identifier       = lazyregexp.New(`[\w:.-]+`)
	descriptor       = lazyregexp.New(`^"?(\d|-|\$\w+|\$\{\w+(:?-\d)?\})"?$`)
)

// guessShell returns the shell for a plain --shell: shellSh, shellBash or shellBashIfPresent. One release always
// used /bin/sh, and the next used Bash on seeing the signs in this file. Both kinds of script must keep working, so a sign
// that /bin/sh merely reads differently loses against a sign of /bin/sh. files holds the scripts that this one names.
func (s *script) guessShell(in Input, env map[string]any, files string) string {
	if s.needsBash() {
		return shellBash
	}

	isMultibyte := func(r rune) bool { return r >= utf8.RuneSelf } // dash takes each byte for a character
	mayNeedBash := s.err != nil || (countsCharacters().MatchString(s.text) && bytes.ContainsFunc(s.Rows, isMultibyte))
	usesVariable := false
	echoesEscapes := false
	mayEchoEscapes := false
	assignsReserved := slices.ContainsFunc(s.nodes, assignsBashVariable)
	for _, node := range s.nodes {
		text := s.simpleCommand(node)
		name, args, _ := strings.Cut(text, " ")
		variable := s.bashVariable(node, env)
		switch {
		case in.hasFunction(name):
			return shellBash
		case variable != "" && variable != "BASH_VERSION" && !strings.Contains(s.text, variable+":-"):
			usesVariable = true
		case name == ".":
			mayNeedBash = true
			assignsReserved = assignsReserved || slices.ContainsFunc(parseScript(s.parser, files).nodes, assignsBashVariable)
		case name == "eval" || isBeyondSh(name) || (name == "trap" && bashHandler().MatchString(args)) || variable != "":
			mayNeedBash = true
		case name == "echo" && !bashEcho().MatchString(text):
			printsItemEscapes := strings.ContainsAny(args, "{$") && bytes.IndexByte(s.Rows, '\\') >= 0
			mayEchoEscapes = mayEchoEscapes || printsItemEscapes || echoEscape().MatchString(args)
			echoesEscapes = echoesEscapes || hasQuotedEscape(node)
		}
	}

	// Dash removes exported functions from the environment of its children.
	passesFunction := slices.ContainsFunc(identifier().FindAllString(s.text+" "+files, -1), in.hasFunction)
	switch suggestsBash := slices.ContainsFunc(s.nodes, s.suggestsBash); {
	case assignsReserved || (suggestsBash && echoesEscapes):
		return shellSh
	case suggestsBash || ((usesVariable || passesFunction) && !mayEchoEscapes):
		return shellBash
	case mayNeedBash || usesVariable:
		return shellBashIfPresent
	}
	return shellSh
}

// hasQuotedEscape reports whether a command's own arguments have an escape sequence, as in "a\tb".
func hasQuotedEscape(command syntax.Node) (found bool) {
	syntax.Walk(command, func(node syntax.Node) bool {
		switch n := node.(type) {
		case *syntax.CmdSubst, *syntax.ParamExp:
			return false
		case *syntax.SglQuoted:
			found = found || (!n.Dollar && echoEscape().MatchString(n.Value))
		case *syntax.Lit:
			found = found || echoEscape().MatchString(n.Value)
		}
		return true
	})
	return found
}

// assignsBashVariable reports whether the node sets a variable that Bash does not let scripts set.
func assignsBashVariable(node syntax.Node) bool {
	var name *syntax.Lit
	switch n := node.(type) {
	case *syntax.Assign:
		name = n.Name
	case *syntax.WordIter:
		name = n.Name
	}
	return name != nil && slices.Contains([]string{"GROUPS", "UID", "EUID"}, name.Value)
}

// bashVariable returns the name of a variable that the node reads and only Bash sets, or "".
func (s *script) bashVariable(node syntax.Node, env map[string]any) (name string) {
	switch n := node.(type) {
	case *syntax.ParamExp:
		if n.Param != nil {
			name = bashVariables().FindString(n.Param.Value)
		}
	case *syntax.ArithmExp:
		name = bashVariables().FindString(s.textOf(n))
	}

	// A POSIX script may use such a name for a variable of its own. Bash scripts seed RANDOM and reset SECONDS.
	isAssigned := name != "" && (strings.Contains(s.text, name+"=") || strings.Contains(s.text, "for "+name))
	if env[name] != nil || (isAssigned && name != "RANDOM" && !strings.Contains(s.text, "SECONDS=0")) {
		return ""
	}
	return name
}

// needsBash reports whether the script has syntax or commands that /bin/sh lacks.
func (s *script) needsBash() bool {
	return s.err == nil && (s.posixErr != nil || slices.ContainsFunc(s.nodes, s.isBashOnly))
}

func (s *script) isBashOnly(node syntax.Node) bool {
	switch n := node.(type) {
	case *syntax.TestClause, *syntax.ArithmCmd, *syntax.LetClause, *syntax.CoprocClause:
		return true
	case *syntax.FuncDecl:
		return n.RsrvWord
	case *syntax.TimeClause: // sh runs the program, which has other options and output
		_, err := exec.LookPath("time")
		return err != nil && (n.Stmt == nil || !strings.HasPrefix(s.textOf(n.Stmt), "-"))
	case *syntax.Assign:
		return n.Append || n.Index != nil
	case *syntax.ArithmExp:
		return bashOperator().MatchString(s.textOf(n))
	case *syntax.UnaryArithm:
		return n.Op == syntax.Inc || n.Op == syntax.Dec
	case *syntax.BinaryArithm:
		return n.Op == syntax.Comma
	case *syntax.CmdSubst: // $(< file)
		return len(n.Stmts) == 1 && n.Stmts[0].Cmd == nil
	case *syntax.Redirect:
		toFile := n.Op == syntax.DplOut && !descriptor().MatchString(s.textOf(n.Word))
		return toFile || (n.N != nil && len(n.N.Value) > 1)
	}
	return bashCommand().MatchString(s.simpleCommand(node))
}

// suggestsBash reports whether the node is valid in both shells, but probably meant as Bash reads it.
func (s *script) suggestsBash(node syntax.Node) bool {
	switch n := node.(type) {
	case *syntax.SglQuoted:
		return n.Dollar
	case *syntax.Word:
		return bashMessage().MatchString(s.textOf(n))
	case *syntax.CaseItem:
		return slices.ContainsFunc(n.Patterns, isBashWord)
	case *syntax.WordIter:
		return slices.ContainsFunc(n.Items, isBashWord)
	case *syntax.Redirect:
		return isBashWord(n.Word)
	case *syntax.CallExpr:
		words := s.words(n)
		for i, arg := range n.Args {
			isExpression := !strings.HasPrefix(words[i], "-") && takesExpression().MatchString(strings.Join(words[:i], " "))
			isFormat := i == 1 && words[0] == "printf"
			if (isBashWord(arg) && !isExpression) || (isFormat && bashFormat().MatchString(s.textOf(arg))) {
				return true
			}
		}
	}

	text := s.simpleCommand(node)
	return bashEcho().MatchString(text) || bashPrintf().MatchString(text)
}

func isBashWord(word *syntax.Word) bool {
	return hasBraceExpansion(word) || hasUnquoted(word, bashWord().MatchString)
}

func hasBraceExpansion(word *syntax.Word) bool {
	split := *word
	syntax.SplitBraces(&split)

	return slices.ContainsFunc(split.Parts, func(part syntax.WordPart) bool {
		_, isBraces := part.(*syntax.BraceExp)
		return isBraces
	})
}

// hasFunction reports whether the submitter has exported a Bash function. Red Hat's Bash 4 uses the second form.
func (in Input) hasFunction(name string) bool {
	return in.getenv("BASH_FUNC_"+name+"%%") != "" || in.getenv("BASH_FUNC_"+name+"()") != ""
}
