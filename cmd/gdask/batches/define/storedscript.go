package define

import (
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/wire"
)

// readsCallStack matches what logging functions use to name their caller.
var readsCallStack = lazyregexp.New(`BASH_SOURCE\[[^0]|BASH_LINENO|FUNCNAME|\bcaller\b`)

// findScript returns the index and text of the first argument that names a script with #SBATCH lines, or -1.
func findScript(args []string, in Input) (i int, script string) {
	i = slices.IndexFunc(args, func(arg string) bool {
		script = string(readScript(in.path(arg)))
		return slurm.ParseHeader(script) != nil
	})
	return i, script
}

// storeScript stores the text of the script args[i] with the batch, and returns the command that runs it.
func (d *Definition) storeScript(args []string, i int, script string, in Input) []string {
	d.script = args[i]
	d.scriptText = script

	// Like sbatch, this needs neither ./ nor permission to execute. The path is absolute because of --chdir.
	args = slices.Clone(args)
	args[i] = filepath.Clean(in.path(args[i]))
	d.scriptVariables = map[string]string{command.ScriptPathEnv: args[i], command.ScriptEnv: storedText(script)}
	if i == 0 {
		args = append(interpreterWords(script), args...)
	}
	return args
}

// interpreterWords returns the words of a script's #! line, if it has one.
func interpreterWords(script string) []string {
	first, _, _ := strings.Cut(script, "\n")
	if rest, ok := strings.CutPrefix(first, "#!"); ok {
		return strings.Fields(rest)
	}
	return nil
}

// replaceScript is storeScript for a retry's command, if the batch has stored a script and the command names one.
func (d *Definition) replaceScript(spec []byte, args []string, in Input) []string {
	_, old := scriptOf(spec)
	i, script := findScript(args, in)
	if old == "" || i < 0 {
		return args
	}

	if !slices.Equal(slurm.ParseHeader(old), slurm.ParseHeader(script)) {
		d.Warnings = append(d.Warnings, "a retry does not apply changed #SBATCH lines; pass them as flags, or submit the script again")
	}
	return d.storeScript(args, i, script, in)
}

// scriptOf returns the path and the text of the script that a spec has stored, if any.
func scriptOf(spec []byte) (path, text string) {
	env, _ := wire.Opaque{Raw: spec}.Field("env")
	pathField, _ := env.Field(command.ScriptPathEnv)
	textField, _ := env.Field(command.ScriptEnv)
	return pathField.Text(), textField.Text()
}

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
	path, text := scriptOf(spec)
	if storedText(string(readScript(path))) == text {
		return ""
	}
	return path
}
