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

// preferBash runs the script in $1 with Bash if the host has it. As under the host's sh, echo may
// interpret backslashes, aliases work, and sourcing a missing file is fatal.
const preferBash = `command -v bash >/dev/null || exec /bin/sh -c "$1"; ` +
	`exec bash --norc -O expand_aliases "$([ "$(echo "\t")" = "\t" ] && echo +O || echo -O)" xpg_echo -c ` +
	`"shopt -s inherit_errexit 2>/dev/null; trap '[[ \$BASH_COMMAND != .\ */* || -r \$_ ]] || exit 2' ERR; $1" /bin/sh`

// These match what is valid in the POSIX grammar, but has its intended meaning only in Bash.
var (
	bashCommand = lazyregexp.New(`(?s)^((source|declare|typeset|shopt|pushd|popd|dirs|mapfile|readarray|disown|compgen|` +
		`caller|echo( -n)* -[neE]*[eE]n?|(test|\[) (.* (==|-[no]t)|(! )?-[avN]))( |$)|` +
		`trap .* (ERR|DEBUG|RETURN|SIG\w+)( [A-Z\d]+)*$|` +
		`set (.*o (pipefail|errtrace|functrace)|-\w*[ETBHP])|read( -r)?$|read (.* )?-r?[adeinNstu]|` +
		`(export|local|readonly) +-[^p]|(wait|type|exec) -\w|kill (-s |-)SIG|ulimit -\w*u)`)
	bashHandler   = lazyregexp.New(`echo -e|\[\[|&>|LINENO|SECONDS|BASH|\{\S+,`)
	bashPrintf    = lazyregexp.New(`^printf (-v|.*%b.*\\[xuUE])`)
	bashFormat    = lazyregexp.New(`(^|[^%])%[-\d.]*[q(']|(^|[^\\])\\[xuUeE]`)
	bashWord      = lazyregexp.New(`^(\w+=~(/|$)|~[+-]|/dev/(tcp|udp)/)|\[\^`)
	bashOperator  = lazyregexp.New(`^\$\[|\*\*|\d#`)
	bashMessage   = lazyregexp.New(`^\$"\pL`)
	bashVariables = lazyregexp.New(`\b(S?RANDOM|SECONDS|EPOCH(SECONDS|REALTIME)|BASH(PID|_\w+)?|PIPESTATUS|FUNCNAME|` +
		`LINENO|HOSTNAME|(HOST|OS|MACH)TYPE|E?UID|GROUPS|_)\b`)
)

var (
	echoEscape       = lazyregexp.New(`\\[abcefnrtv0-7\\]`)
	readsText        = lazyregexp.New(`(\$\(|\x60)(cat|jq|curl) |\bread -r`)
	countsCharacters = lazyregexp.New(`\$\{(#\w|\w+[%#][^}]*\?)`)
	identifier       = lazyregexp.New(`[\w:.-]+`)
	descriptor       = lazyregexp.New(`^"?(\d|-|\$\w+|\$\{\w+(:?-\d)?\})"?$`)
)

// shell returns the command that runs the script, given as one more argument. POSIX scripts get
// /bin/sh, which every host has and which starts faster. files holds the scripts that this one names.
func (s *script) shell(in Input, env map[string]any, files string) []any {
	bash := []any{"bash", "--norc", "-c"} // under sshd, Bash would read .bashrc
	if s.needsBash() {
		return bash
	}

	isMultibyte := func(r rune) bool { return r >= utf8.RuneSelf } // dash takes each byte for a character
	mayNeedBash := s.err != nil || (countsCharacters().MatchString(s.text) && bytes.ContainsFunc(s.Rows, isMultibyte))
	echoesInput := false
	usesVariable := false
	echoDiffers := false
	for _, node := range s.nodes {
		if quoted, ok := node.(*syntax.DblQuoted); ok && quoted.Dollar {
			s.objectf(s.isNumbered(), `only some shells keep the dollar sign of $"..."; remove it, or write \$`)
		}

		name, args, _ := strings.Cut(s.simpleCommand(node), " ")
		variable := s.bashVariable(node, env)
		switch {
		case in.hasFunction(name):
			return bash
		case variable != "" && variable != "BASH_VERSION" && !strings.Contains(s.text, variable+":-"):
			usesVariable = true
		case name == "." || name == "eval" || (name == "trap" && bashHandler().MatchString(args)) || variable != "":
			mayNeedBash = true
		case name == "echo":
			printsItem := strings.ContainsAny(args, "{$") && bytes.IndexByte(s.Rows, '\\') >= 0
			echoDiffers = echoDiffers || printsItem || echoEscape().MatchString(args)
			echoesInput = echoesInput || (strings.Contains(args, "$") && readsText().MatchString(s.text))
		}
	}

	// Dash removes exported functions from the environment of its children.
	if !echoDiffers && (usesVariable || slices.ContainsFunc(identifier().FindAllString(s.text+" "+files, -1), in.hasFunction)) {
		return bash
	}

	if echoDiffers || echoesInput {
		s.warnf(`the echo of /bin/sh may interpret backslashes, unlike that of Bash; ` +
			`write echo -e to interpret them, or echo -E to print them`)
	}
	if mayNeedBash || usesVariable {
		return []any{"/bin/sh", "-c", preferBash, "sh"}
	}
	return []any{"/bin/sh", "-c"}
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
	case *syntax.SglQuoted:
		return n.Dollar
	case *syntax.Assign:
		return n.Append || n.Index != nil
	case *syntax.ArithmExp:
		return bashOperator().MatchString(s.textOf(n))
	case *syntax.UnaryArithm:
		return n.Op == syntax.Inc || n.Op == syntax.Dec
	case *syntax.BinaryArithm:
		return n.Op == syntax.Comma
	case *syntax.Word:
		return bashMessage().MatchString(s.textOf(n))
	case *syntax.CmdSubst: // $(< file)
		return len(n.Stmts) == 1 && n.Stmts[0].Cmd == nil
	case *syntax.CaseItem:
		return slices.ContainsFunc(n.Patterns, isBashWord)
	case *syntax.WordIter:
		return slices.ContainsFunc(n.Items, isBashWord)
	case *syntax.Redirect:
		toFile := n.Op == syntax.DplOut && !descriptor().MatchString(s.textOf(n.Word))
		return toFile || (n.N != nil && len(n.N.Value) > 1) || isBashWord(n.Word)
	case *syntax.CallExpr:
		isPrintf := len(n.Args) > 1 && n.Args[0].Lit() == "printf"
		if (isPrintf && bashFormat().MatchString(s.textOf(n.Args[1]))) || slices.ContainsFunc(n.Args, isBashWord) {
			return true
		}
	}

	text := s.simpleCommand(node)
	return bashCommand().MatchString(text) || bashPrintf().MatchString(text)
}

func isBashWord(word *syntax.Word) bool {
	split := *word
	syntax.SplitBraces(&split)

	return slices.ContainsFunc(split.Parts, func(part syntax.WordPart) bool {
		_, isBraces := part.(*syntax.BraceExp)
		literal, isLiteral := part.(*syntax.Lit)
		return isBraces || (isLiteral && bashWord().MatchString(literal.Value))
	})
}

// hasFunction reports whether the submitter has exported a Bash function. Red Hat's Bash 4 uses the second form.
func (in Input) hasFunction(name string) bool {
	return in.getenv("BASH_FUNC_"+name+"%%") != "" || in.getenv("BASH_FUNC_"+name+"()") != ""
}
