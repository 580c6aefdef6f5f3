package define

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/placeholder"
)

// These match the text that a shell does not take literally, for each kind of quoting around it.
var (
	parsedUnquoted     = lazyregexp.New(`[ \t\n|&;<>()$\x60\\"'*?]|\[.*\]|\{.*(,|\.\.).*\}`)
	parsedDoubleQuoted = lazyregexp.New(`[$\x60"]|\\([\\\n]|$)`)
)

// changesArguments matches a script in which $1 may be something else than its first argument.
var changesArguments = lazyregexp.New(`\(\)|\b(function|shift|set --)\b`)

// checkNestedShell refuses args[i], the script of a command such as sh -c, if the shell would parse an item in it.
func (f *Flags) checkNestedShell(p *parser, args []string, i int, in Input) {
	s := parseScript(p.probe(), args[i])
	usesArguments := i == len(args)-1 && !changesArguments().MatchString(args[i])

	var problem error
	isEvaluated := false
	var script strings.Builder
	var values []string // the placeholders, which the corrected script gets as arguments or variables
	for offset := 0; offset < len(s.text); {
		part, n := placeholder.Part{}, 0
		if s.isCandidate(s.text[offset:]) && !isVariable(s.text, offset) {
			part, n = s.match(s.text[offset:])
		}
		if n == 0 {
			script.WriteByte(s.text[offset])
			offset++
			continue
		}

		at := s.positionOf(offset)
		isEvaluated = isEvaluated || at.evaluated != ""
		if problem == nil && part.Field > 0 && p.Columns > 0 {
			startsWord := offset == 0 || strings.ContainsRune(" \t\n;&|(<>", rune(s.text[offset-1]))
			problem = p.findParsedItem(part, at, startsWord)
		}

		text := s.text[offset : offset+n]
		if !slices.Contains(values, text) {
			values = append(values, text)
		}

		number := strconv.Itoa(slices.Index(values, text) + 1)
		if usesArguments {
			fmt.Fprintf(&script, strings.Replace(at.format, "{%s}", "%s", 1), number)
		} else {
			fmt.Fprintf(&script, at.format, "ITEM"+number)
		}
		offset += n
	}

	if problem == nil {
		return
	}

	asCode := f.corrected(in, slices.Concat(args[:i], []string{`eval "$CODE"`}, args[i+1:]), "--env", "CODE="+args[i])
	if isEvaluated {
		p.failf("%w; remove eval and the like from the script, or if the items are meant as code, run: %s", problem, asCode)
		return
	}
	p.failf("%w; run: %s; if the items are meant as code or several words, use instead: %s",
		problem, f.withoutNestedItems(args, i, script.String(), values, usesArguments, in), asCode)
}

func (p *parser) findParsedItem(part placeholder.Part, at position, startsWord bool) error {
	template := placeholder.Template{Parts: []placeholder.Part{part}}
	return p.each(func(index int, fields []string) error {
		item := expand(template, index, fields)
		var isParsed bool
		switch {
		case at.inComment:
			isParsed = strings.Contains(item, "\n")
		case at.format == unquoted || at.evaluated != "":
			isParsed = parsedUnquoted().MatchString(item) || (startsWord && strings.IndexAny(item, "#~") == 0)
		case at.format == singleQuoted:
			isParsed = strings.Contains(item, "'") || (at.refusal != "" && strings.Contains(item, `\`))
		default:
			isParsed = parsedDoubleQuoted().MatchString(item)
		}

		if isParsed {
			return fmt.Errorf("the shell would parse %.80q as part of its script", item)
		}
		return nil
	})
}

// withoutNestedItems returns the corrected command line. script has references instead of the given placeholders.
func (f *Flags) withoutNestedItems(args []string, i int, script string, values []string, usesArguments bool, in Input) string {
	if shell := path.Base(args[0]); len(args) == 3 && args[1] == "-c" && (shell == shellSh || shell == shellBash) {
		return f.corrected(in, args[2:], "--shell="+shell)
	}

	command := slices.Concat(args[:i], []string{script}, args[i+1:])
	if usesArguments {
		return f.corrected(in, slices.Concat(command, []string{"sh"}, values))
	}

	var flags []string
	for n, value := range values {
		flags = append(flags, "--env", fmt.Sprintf("ITEM%d=%s", n+1, value))
	}
	return f.corrected(in, command, flags...)
}
