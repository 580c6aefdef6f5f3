package define

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/placeholder"
)

var (
	comparison   = lazyregexp.New(`^-(eq|ne|lt|le|gt|ge)$`)
	evaluator    = lazyregexp.New(`^(eval|let|trap|alias|compgen|(mapfile|readarray) .*-\w*C)\b( |$)`)
	shellName    = lazyregexp.New(`^(ba|da|a|k|z|c|tc|fi)?sh$`)
	scriptOption = lazyregexp.New(`^-[a-z]*c[a-z]*$`)
	plainInteger = lazyregexp.New(`^-?(0|[1-9]\d{0,17})$`) // a leading zero would mean octal

	// takesName matches the builtins that may take a value for a variable's name, which can have a subscript.
	takesName = lazyregexp.New(`^((declare|typeset|local|export|readonly) (-|(.* )?[^\s=]*[${])|` +
		`(read|unset|wait|getopts|mapfile|readarray) .*[${]|(printf|test|\[) (.* )?-v)`)
	evaluatesVariable = lazyregexp.New(`\$\{!|\b(S?RANDOM|OPTIND|HISTCMD|SECONDS)\+?=`)
	expandsTwice      = lazyregexp.New(`@P\}|\bPS4=|>& *"?\$|[\s("']\w+\["?[${]`)
	substitution      = lazyregexp.New("`|[$<>]\\(|\\$\\{")
)

// arithmetic returns the parts of a node that the shell evaluates as expressions. Some may be nil.
func arithmetic(node syntax.Node) []syntax.Node {
	switch n := node.(type) {
	case *syntax.ArithmExp, *syntax.ArithmCmd, *syntax.LetClause, *syntax.CStyleLoop:
		return []syntax.Node{n}
	case *syntax.Assign:
		return []syntax.Node{n.Index}
	case *syntax.ArrayElem:
		return []syntax.Node{n.Index}
	case *syntax.ParamExp:
		if n.Slice != nil {
			return []syntax.Node{n.Index, n.Slice.Offset, n.Slice.Length}
		}
		return []syntax.Node{n.Index}
	case *syntax.BinaryTest:
		if comparison().MatchString(n.Op.String()) {
			return []syntax.Node{n}
		}
	case *syntax.UnaryTest:
		if n.Op == syntax.TsVarSet {
			return []syntax.Node{n}
		}
	}
	return nil
}

// evaluatedArgument says where the offset is, if it is in an argument that the command runs as code.
func (s *script) evaluatedArgument(call *syntax.CallExpr, offset int) string {
	i := slices.IndexFunc(call.Args, func(arg *syntax.Word) bool { return covers(arg, offset) })
	if m := evaluator().FindStringSubmatch(s.simpleCommand(call)); m != nil && i > 0 {
		return "in " + m[1]
	}
	if isScript(s.words(call), i) {
		return "in the script of another shell"
	}
	return ""
}

func (s *script) checkEvaluated(where string, part placeholder.Part) {
	if err := s.requireIntegers([]placeholder.Part{part}); err != nil {
		s.failf("%w, and the shell would evaluate it %s; pass the placeholder as an argument of a command instead",
			err, where)
	}
}

// checkIndirectEvaluation refuses an item such as a[$(command)] if it could reach an expression
// through a variable, as in n={}; echo $((n)). Other items are harmless there, so values need no tracing.
func (s *script) checkIndirectEvaluation() {
	isComputed := func(n syntax.Node) bool { return n != nil && strings.Trim(s.textOf(n), "@*-0123456789") != "" }
	evaluates := func(n syntax.Node) bool {
		return slices.ContainsFunc(arithmetic(n), isComputed) || takesName().MatchString(s.simpleCommand(n))
	}

	twice := expandsTwice().MatchString(s.text)
	if !twice && s.err == nil && !evaluatesVariable().MatchString(s.text) && !slices.ContainsFunc(s.nodes, evaluates) {
		return
	}

	err := s.each(func(_ int, fields []string) error {
		item := strings.Join(fields, ",")
		isExpanded := twice || strings.Contains(item, "[") || strings.HasPrefix(item, "(") || strings.Contains(item, "=(")
		if isExpanded && substitution().MatchString(item) {
			return fmt.Errorf("%.80q contains a shell substitution", item)
		}
		return nil
	})
	if err != nil {
		s.failf("%w, which Bash could run in the script's arithmetic or variable names; rename or remove the item", err)
	}
}

// isScript reports whether words[i] is the script in a command such as sh -c SCRIPT.
func isScript(words []string, i int) bool {
	if i < 2 || strings.HasPrefix(words[i], "-") {
		return false
	}

	// Other options may come between -c and the script.
	for i > 0 && strings.HasPrefix(words[i-1], "-") && !scriptOption().MatchString(words[i-1]) {
		i--
	}

	if i < 2 || !scriptOption().MatchString(words[i-1]) {
		return false
	}

	// After an operand, -c belongs to another program. flock and su take one before their own.
	operands := 0
	for j := i - 2; j >= 0 && operands < 2; j-- {
		name := path.Base(words[j])
		if (operands == 0 && shellName().MatchString(name)) || name == "flock" || name == "su" {
			return true
		}

		isValue := j > 0 && takesValue().MatchString(words[j-1])
		if !isValue && strings.IndexAny(words[j], "-+") != 0 {
			operands++
		}
	}
	return false
}

// takesValue matches the options of shells and flock that are followed by a value.
var takesValue = lazyregexp.New(`^([-+]\w*[oO]|-w|--rcfile|--init-file)$`)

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
