package define

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/wire"
)

// readsCallStack matches what logging functions use to name their caller.
var readsCallStack = lazyregexp.New(`BASH_SOURCE\[[^0]|BASH_LINENO|FUNCNAME|\bcaller\b`)

// storedText returns the text that a batch stores for a script. Bash sets BASH_SOURCE only for a file, so the
// script's references to its own path become $0.
func storedText(script string) string {
	if !strings.Contains(script, "BASH_SOURCE") {
		return script
	}
	file, err := syntax.NewParser().Parse(strings.NewReader(script), "")
	if err != nil {
		return script
	}

	var edits [][2]uint
	for node := range syntax.Preorder(file) {
		p, ok := node.(*syntax.ParamExp)
		switch {
		case !ok || p.Param == nil || p.Param.Value != "BASH_SOURCE":
		case p.Index == nil:
			edits = append(edits, [2]uint{p.Param.Pos().Offset(), p.Param.End().Offset()})
		case slices.Contains([]string{"0", "-1"}, extentOf(p.Index, script)) && script[p.Index.End().Offset()] == ']':
			edits = append(edits, [2]uint{p.Param.Pos().Offset(), p.Index.End().Offset() + 1})
		}
	}

	slices.SortFunc(edits, func(a, b [2]uint) int { return int(b[0]) - int(a[0]) }) // here-documents are out of order
	for _, e := range edits {
		script = script[:e[0]] + "0" + script[e[1]:]
	}
	return script
}

// ChangedScript returns the path of the script that a spec has stored, if the file no longer has that text, or else "".
func ChangedScript(spec []byte) string {
	env, _ := wire.Opaque{Raw: spec}.Field("env")
	path, _ := env.Field(command.ScriptPathEnv)
	text, _ := env.Field(command.ScriptEnv)

	if storedText(string(readScript(path.Text()))) == text.Text() {
		return ""
	}
	return path.Text()
}
