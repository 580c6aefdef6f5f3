package define

import (
	"bytes"
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// This file finds habits from GNU parallel and xargs that mean something else to gdask. It refuses those that
// cannot do what their user wants, and warns about those that may be meant literally.

// expressionCommand matches the start of a command whose next argument is a regular expression or a program.
const expressionCommand = `^(tr( \S+)?|([efz]?grep|\w*awk|sed|jq)( -\S+)*)$`

var (
	// takesBraces matches commands that have placeholders of their own, or take {} as JSON.
	takesBraces = lazyregexp.New(`(^|[\s/|;&('])(-(exec|ok)(dir)?|xargs|(env_)?parallel|fd|fdfind|rush|jq|gdask)\s`)

	itemBraces = lazyregexp.New(`^\{(/\.|//|/|\.)?\}`)
	anyBraces  = lazyregexp.New(`^\{[^{}]*\}?`)

	// shellSyntax matches an argument that is an operator or expansion, or has one next to a placeholder.
	shellSyntax = lazyregexp.New(`^([|&]{1,2}( \w.*)?|;|<|[12&]?>>?(&\d|\pL+| ?\S*[./{]\S+)?|\$\(.*|\$\{?[A-Z_]{3}\S*|~/.*)$|` +
		`\{[\d/.]*\}([\w. ]*;$|\S* (\||>>?|&&) |/\S*\*)|(\$\(|\x60)\w+ .*\{[\d/.]*\}`)

	parallelVariable = lazyregexp.New(`\$\{?PARALLEL_(SEQ|JOBSLOT)\b`)

	// nestedQuotes matches an argument that was quoted for a second shell.
	nestedQuotes = lazyregexp.New(`^([\w-]+=)?('[^']*'|"[^"\\]*")$`)

	// takesSyntax matches the start of a command whose next argument may look like shell syntax.
	takesSyntax = lazyregexp.New(`(^| )(-(exec|ok)(dir)?|ssh|expr|test|parallel|sqlite3) |` +
		expressionCommand + `| (-[dtFs]|-\w*[ce]|--(sep|delim|wrap)\w*)$`)
	takesPattern = lazyregexp.New(`(^|/)([efz]?grep|rg|\w*awk|sed|jq|perl|tr)$`)

	// needsItems matches commands, and pipelines that start with one, that do nothing useful without an argument or input.
	needsItems = lazyregexp.New(`^echo( -[^-Vh]\S*)*$|^((z?cat|wc|sort|uniq|head|tail|tac|nl|cut|base64|b?gzip|gunzip|pigz|bzip2|xz|zstd|\w+\dsum)` +
		`( -[ndfck] ([\d,+-]+\w?|\S)| -[^-Vh\s]\S*)*|[ef]?grep( -[ivcwxnoEF]+)* [^-\s]\S*|sed( -[nE])* [^-\s]\S*|tr [^<|]*?)( *$| +[|>][^<]*$)`)

	// filterOption matches the options of jq and awk that only change the format of input or output.
	filterOption = lazyregexp.New(`^-([rcsRSj]+|F.+)$`)

	columnInBraces = lazyregexp.New(`^\{([1-9]\d?|\pL\w*)(/\.|//|/|\.)?\}$`)
)

// addLiteralBraces is called for the braces at the start of text, which are not a placeholder. bare means that they are
// not part of a quoted string or program.
func (p *parser) addLiteralBraces(text string, bare bool) {
	found := anyBraces().FindString(text)
	switch {
	case p.command == "" || (p.replace != "" && found == "{}"):
	case strings.ContainsAny(found, " $;\"") && !strings.HasPrefix(found, "{="): // a program, as for awk or jq
	case p.Columns+len(p.Ranges) > 0:
		p.literal = append(p.literal, found)
		if m := columnInBraces().FindStringSubmatch(found); m != nil && bare && p.names != nil && !takesBraces().MatchString(p.command) {
			p.missing = append(p.missing, m[1])
		}
	case itemBraces().MatchString(text) && (bare || p.piped) && !takesBraces().MatchString(p.command):
		p.warnf("%s is not replaced, because there are no items; if you want some, "+
			"add --each-line - to read them from standard input, or ::: ITEMS after the command", found)
	}
}

// warnOfLiteralBraces gives one warning for all braces that are not placeholders.
func (p *parser) warnOfLiteralBraces() {
	if len(p.literal) == 0 || p.Count == 0 {
		return
	}

	others := ""
	if slices.ContainsFunc(p.literal, func(text string) bool { return text != p.literal[0] }) {
		others = ", like other braces"
	}

	placeholders := "{}, {.}, {/}, {/.}, {//}"
	if p.literal[0] == "{1}" && p.Columns == 1 {
		others += " (for columns, add --colsep)"
	}
	if len(p.names) > 1 || (len(p.names) == 1 && !p.isNumbered()) {
		placeholders = "{" + strings.Join(p.names, "}, {") + "}"
	}
	p.warnf("%s is left unchanged%s; the placeholders are %s and {#}", textutil.Shorten(p.literal[0], 40), others, placeholders)
}

// checkGlobs warns about the first pattern that GNU parallel's shell would expand: one beside a placeholder, or one that matches a file.
func (p *parser) checkGlobs(args []string, in Input) {
	for i, arg := range args {
		if p.Count == 0 || !strings.ContainsAny(arg, "*?[") || isScript(args, i) {
			continue
		}

		matches, _ := filepath.Glob(in.path(arg)) // an invalid pattern matches nothing
		if len(matches) > 0 || !isConstant(p.probe().parse(arg)) {
			p.warnf("the pattern %s is not expanded, because no shell runs the command; to expand it, %s", quote(arg), shellRemedy)
			return
		}
	}
}

const shellRemedy = "add --shell=bash, and put the whole command in single quotes"

// checkArguments looks for shell syntax that no shell will read.
func (f *Flags) checkArguments(p *parser, args []string, in Input) {
	hasShell := f.shell.isSet()
	if !hasShell {
		p.checkGlobs(args, in)
	}

	for i, arg := range args {
		before := strings.Join(args[:i], " ")
		if !hasShell && shellSyntax().MatchString(arg) && !takesSyntax().MatchString(before) {
			p.warnf("%s is an ordinary argument, because no shell runs the command; for shell syntax, %s",
				quote(arg), shellRemedy)
		} else if !hasShell && p.Columns > 0 && nestedQuotes().MatchString(arg) {
			p.warnf("the program gets %s with its quotes, because no shell runs the command; "+
				"remove them, or %s", arg, shellRemedy)
		}
	}

	t := p.probe().parse(args[0])
	isItem := len(args) == 1 && len(t.Parts) == 1 && !isConstant(t)
	if p.Count == 0 || (hasShell && !isItem) {
		return
	}

	program := expand(t, 1, p.Row(1))
	end := strings.IndexAny(program, " \t\n|;<>=")
	if (end < 0 && !in.hasFunction(program)) || in.isFile(program) {
		return
	}
	if _, err := exec.LookPath(program); err == nil {
		return
	}

	if isItem {
		p.warnf("the item %.80q is not a program; %s", program, runItems)
	} else {
		p.warnf("%.80q is not a program; to run a command line or a function, %s", args[0], shellRemedy)
	}
}

const runItems = "to run each item as a command line, use -- bash -c {} without --shell"

// readsOnlyStdin reports whether a command is a filter that names no input.
func readsOnlyStdin(args []string, in Input) bool {
	operands := slices.DeleteFunc(slices.Clone(args[1:]), func(arg string) bool { return filterOption().MatchString(arg) })
	switch args[0] {
	case "sh", "bash":
		return len(args) == 1
	case "jq":
		return len(operands) == 1 && !strings.HasPrefix(operands[0], "-")
	case "awk", "gawk", "mawk":
		return len(operands) == 1 && !strings.HasPrefix(operands[0], "-") && !strings.Contains(operands[0], "BEGIN")
	}

	command := strings.Join(args, " ")
	firstStage, _, _ := strings.Cut(strings.ReplaceAll(command, ">", "|"), "|")
	if !needsItems().MatchString(command) || strings.Contains(firstStage, "<") {
		return false
	}
	return !slices.ContainsFunc(strings.Fields(firstStage)[1:], in.isFile)
}

// checkItems looks for input that the tasks would miss, and for rows that are not meant as items.
func (f *Flags) checkItems(d *Definition, p *parser, args []string, in Input) error {
	// Loops and CI jobs also have piped input, so it is evidence only if the command is useless without it.
	needsInput := f.stdin == "" && !d.isRetry && readsOnlyStdin(args, in)
	if p.piped && p.Columns+len(p.Ranges) == 0 && needsInput {
		return usagef("the task would not get gdask's standard input; save that to a file and run: %s; to run the command for each line, run: %s",
			f.corrected(in, args, "--stdin", "FILE"), f.corrected(in, slices.Concat(args, []string{"{}"}), "--each-line", "-"))
	}

	if err := cmp.Or(p.checkShortRows(f.colsep), p.checkMissingColumns(args)); err != nil {
		return err
	}

	ignoresRows := d.ignoresRows()
	if ignoresRows && slices.Contains(p.literal, "{1}") && p.Columns == 1 && p.names == nil {
		return usagef("the lines have no columns, so {1} stands for nothing; to split them at blanks, run: %s", f.corrected(in, args, "--colsep", `\s+`))
	}

	// A placeholder in the name of a log does not give a filter its input.
	hasRows := p.Columns > 0 && p.Count > 0 && !p.isNumbered()
	if ignoresRows || (hasRows && needsInput && isConstant(p.probe().parse(p.command))) {
		placeholder := cmp.Or(f.replace, "{}")
		if len(p.names) > 0 {
			placeholder = "{" + p.names[0] + "}"
		}
		return usagef("the command has no placeholder, so all tasks would do the same; run: %s; if the program reads $GDASK_ITEM, add --env 'ITEM=%s'",
			f.corrected(in, slices.Concat(args, []string{placeholder})), placeholder)
	}

	if parallelVariable().MatchString(p.command) && !takesLists().MatchString(p.command) {
		p.warnf("gdask does not set the variables of GNU parallel; use {#} for a unique number")
	}

	if f.csv != "" && len(p.used) == 0 && len(p.names) > 0 {
		p.warnf("the first row of %s (%.80s) is the header, and gets no task; if it is an item, add a header or use --each-line",
			p.source, strings.Join(p.names, ", "))
	}

	if strings.Contains(p.command+f.stdout, ".}") && bytes.Contains(p.Rows, []byte(".\x00")) {
		p.warnf(`an item ends with a dot, which {.} keeps; to remove it, use --shell=bash with f={} and "${f%%.*}"`)
	}

	if f.csv+f.eachLine == "" || bytes.IndexByte(p.Rows, '#') < 0 {
		return nil
	}
	for index := 1; index <= p.Count; index++ {
		if strings.HasPrefix(p.Row(index)[0], "#") {
			p.warnf("%s starts with #, but is an item like any other; remove comments with grep -v '^#'", p.locate(index))
			break
		}
	}
	return nil
}

// checkMissingColumns returns an error for a word that has a placeholder for a list or column that does not exist.
func (p *parser) checkMissingColumns(args []string) error {
	for _, name := range p.missing {
		_, err := strconv.Atoi(name)
		isNumber := err == nil

		// Other braces may belong to the program, as in a regular expression or an output template.
		i := slices.IndexFunc(args, func(arg string) bool { return strings.Contains(arg, "{"+name) })
		before, _, _ := strings.Cut(p.command, "{"+name)
		isMeant := !p.isNumbered() && len(p.used) < len(p.names) && slices.Contains(args, "{"+name+"}")
		if isNumber {
			startsWord := strings.LastIndexAny(" "+before, " /=") == len(before)
			isMeant = p.isNumbered() && (startsWord || (len(p.used) > 0 && !strings.HasSuffix(before, "@")))
		}

		if isMeant && p.Count > 0 && (i < 0 || !slices.ContainsFunc(args[:i], takesPattern().MatchString)) {
			return usagef(`%s has no column {%s}, only {%s}; if the braces are not a placeholder, use --shell and write \{%[2]s} outside quotes`,
				p.source, name, strings.Join(p.names, "}, {"))
		}
	}
	return nil
}

func (in Input) isFile(name string) bool {
	info, err := os.Stat(in.path(name))
	return err == nil && !info.IsDir()
}

// FlagRemedy returns what to do instead of using a flag of GNU parallel, xargs or sbatch, or "".
// name has no dashes.
func FlagRemedy(name string) string {
	for names, remedy := range map[string]string{
		"k keep-order group":                   "omit it: --wait prints each task's output in the order of the items",
		"bar eta progress":                     "use --wait, which shows the progress",
		"r no-run-if-empty q quote will-cite":  "omit it: that is the default",
		"n N L X m max-args max-lines xargs":   "each task gets one item, as {}; for several values, use --csv",
		"header":                               "use --csv FILE, with a first row that names the columns, and {COLUMN}",
		"a arg-file d delimiter":               "use --each-line FILE, with -0 if the items end with NUL",
		"P max-procs":                          "use -j",
		"link xapply":                          "pair the lists with :::+",
		"halt halt-on-error":                   "use --max-failures",
		"joblog resume resume-failed":          "use --name: submitting again resumes, and gdask retry repeats failures",
		"results tag tagstring o output error": "for each task's output, use --stdout 'logs/{#}.out' and --stderr",
		"u ungroup line-buffer lb":             "for live output, use gdask output BATCH INDEX --follow",
		"pipe pipepart block":                  "split the input into files, and use --stdin {}",
		"plus rpl":                             `use --shell=bash, as in 'f={}; echo "${f%.fq.gz}"'`,
		"wd workdir chdir":                     "use --dir",
		"cpus-per-task mem time gres job-name": "use --threads, --memory, --time-limit, --gpus or --name, or else --sbatch=OPTION",
		"qos constraint ntasks nodes exclusive exclude nodelist reservation mail-user mail-type comment nice begin " +
			"licenses mem-per-cpu gpus-per-node gpus-per-task ntasks-per-node tmp hint clusters": "pass it to Slurm, as in --sbatch=--" + name + "=VALUE",
	} {
		if slices.Contains(strings.Fields(names), name) {
			return remedy
		}
	}
	return ""
}
