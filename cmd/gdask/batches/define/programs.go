package define

import (
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// launchers are the commands whose arguments can be another command.
var launchers = strings.Fields("exec command eval trap time env nice nohup timeout stdbuf setsid taskset numactl flock " +
	"xargs parallel sh bash apptainer singularity conda")

var wordInText = lazyregexp.New(`[\w./-]+`)

// A call is a place where a script may run a program.
type call struct {
	word    string
	isFirst bool // of its command, and not the argument of a launcher
}

// calls returns the words of a script that are in command position. The start of an assigned value counts too, as in
// LAUNCH="srun -n1". In a script of another language, every word outside comments counts.
func calls(text string) (found []call) {
	file, err := syntax.NewParser().Parse(strings.NewReader(text), "")
	if err != nil {
		for _, word := range wordInText().FindAllString(comment().ReplaceAllString(text, ""), -1) {
			found = append(found, call{word: word})
		}
		return found
	}

	addIndirect := func(word *syntax.Word) {
		for _, c := range calls(literalText(word)) {
			found = append(found, call{word: c.word})
		}
	}

	for node := range syntax.Preorder(file) {
		switch n := node.(type) {
		case *syntax.Assign:
			if n.Array != nil && len(n.Array.Elems) > 0 {
				addIndirect(n.Array.Elems[0].Value)
			} else {
				addIndirect(n.Value)
			}
		case *syntax.CallExpr:
			if len(n.Args) == 0 {
				continue
			}

			word := literalText(n.Args[0])
			found = append(found, call{word: word, isFirst: true})
			if slices.Contains(launchers, filepath.Base(word)) {
				for _, arg := range n.Args[1:] {
					addIndirect(arg)
				}
			}
		}
	}
	return found
}

// literalText returns a word without its quotes and expansions. The default of ${NAME:-default} stays.
func literalText(word *syntax.Word) (text string) {
	if word == nil {
		return ""
	}

	for _, part := range word.Parts {
		switch p := part.(type) {
		case *syntax.Lit:
			text += p.Value
		case *syntax.SglQuoted:
			text += p.Value
		case *syntax.DblQuoted:
			text += literalText(&syntax.Word{Parts: p.Parts})
		case *syntax.ParamExp:
			if p.Exp != nil {
				text += literalText(p.Exp.Word)
			}
		}
	}
	return text
}

// callsOf returns the calls of the given programs in some scripts.
func callsOf(scripts []string, programs ...string) (found []call) {
	for _, text := range scripts {
		if !slices.ContainsFunc(programs, func(name string) bool { return strings.Contains(text, name) }) {
			continue
		}

		for _, c := range calls(text) {
			dir, name := filepath.Split(c.word)
			mayBeProgram := c.isFirst || dir == "" || dir == "/" || strings.HasSuffix(dir, "bin/") // unlike results/srun
			if mayBeProgram && slices.Contains(programs, name) {
				found = append(found, c)
			}
		}
	}
	return found
}
