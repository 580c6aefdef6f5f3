package define

import (
	"bytes"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// This file finds habits from GNU parallel and xargs that mean something else to gdask. A command
// line is refused if it can hardly be meant literally, and otherwise gets a warning.

var (
	// takesBraces matches commands that have placeholders of their own, or take {} as JSON.
	takesBraces = lazyregexp.New(`(^|[\s/|;&('])(-(exec|ok)(dir)?|xargs|(env_)?parallel|fd|fdfind|rush|jq|gdask)\s`)
	optionValue = lazyregexp.New(`(--[\w-]+ |-d |=)\{\}`)

	itemBraces     = lazyregexp.New(`^\{(/\.|//|/|\.)?\}`)
	numberedBraces = lazyregexp.New(`^\{-?[1-9]\d*(/\.|//|/|\.)?\}`)
	perlBraces     = lazyregexp.New(`^\{(-?\d*=.+?=|\d*/?\.{2,3}|\+[/.]+|##)\}|^\{\d*=$`)
	repeatable     = lazyregexp.New(`[[:alnum:]\]).]$`) // in a regular expression

	// shellSyntax matches an argument that is an operator or expansion, or has one next to a placeholder.
	shellSyntax = lazyregexp.New(`^([|&]{1,2}( \w.*)?|;|<|[12&]?>>?(&\d|\pL+| ?\S*[./{]\S+)?|\$\(.*|\$\{?[A-Z_]{3}\S*|~/.*)$|` +
		`\{[\d/.]*\}([\w. ]*;$|\S* (\||>>?|&&) |/\S*\*)|(\$\(|\x60)\w+ .*\{[\d/.]*\}`)

	parallelVariable = lazyregexp.New(`\$\{?PARALLEL_(SEQ|JOBSLOT)\b`)

	// nestedQuotes matches an argument that was quoted for a second shell.
	nestedQuotes = lazyregexp.New(`^([\w-]+=)?('[^']*'|"[^"\\]*")$`)

	// takesSyntax matches the start of a command whose next argument may look like shell syntax.
	takesSyntax = lazyregexp.New(`(^| )(-(exec|ok)(dir)?|ssh|expr|test|parallel|sqlite3) |` +
		`^(tr( \S+)?|([efz]?grep|\w*awk|sed|jq)( -\S+)*)$| (-[dtFs]|-\w*[ce]|--(sep|delim|wrap)\w*)$`)

	// needsItems matches commands that do nothing useful without an argument or input.
	needsItems = lazyregexp.New(`^(echo|z?cat|wc|sort|head|tail|b?gzip|gunzip|pigz|bzip2|xz|zstd|\w+\dsum)( -[^-Vh]\S*)*$`)
)

// objectf refuses the command line, or only warns.
func (p *parser) objectf(refuse bool, format string, args ...any) {
	if refuse {
		p.failf(format, args...)
	} else {
		p.warnf(format, args...)
	}
}

// checkLiteralBraces is called for braces at text[i] that are not a placeholder. bare means that
// they are not part of a quoted string or program.
func (p *parser) checkLiteralBraces(text string, i int, bare bool) {
	if p.command == "" || takesLists().MatchString(p.command) {
		return
	}

	objectf := func(refuse bool, format, found string) {
		if p.replace == "" {
			format += " (for literal braces, choose another placeholder, as in -I @@)"
		}
		p.objectf(refuse && p.replace == "" && !takesBraces().MatchString(p.command), format, found)
	}

	rest := text[i:]
	isCertain := bare || p.isNumbered()
	switch {
	case p.Columns+len(p.Ranges) == 0:
		found := itemBraces().FindString(rest)
		if found != "" && bare && p.replace == "" && !takesBraces().MatchString(p.command) {
			objectf(p.piped && !optionValue().MatchString(p.command), "%s is not replaced, because there are no items; "+
				"add --each-line - to read them from standard input, or ::: ITEMS after the command", found)
		}
	case strings.HasPrefix(rest, "{%}"):
		objectf(isCertain, "%s is not supported; use {#} for a unique number, or --gpus for a GPU", "{%}")
	case strings.HasPrefix(rest, "{0}") && (bare || p.isNumbered()): // common in format strings
		objectf(p.isNumbered(), "%s is not a placeholder; use {} for the item", "{0}")
	case perlBraces().MatchString(rest):
		objectf(isCertain, `%s is not supported; use --shell, as in 'f={}; echo "${f/R1/R2}" "${f%%.fq.gz}"'`,
			perlBraces().FindString(rest))
	case numberedBraces().MatchString(rest):
		isCount := repeatable().MatchString(text[:i])
		if !isCount || strings.HasPrefix(rest, "{1}") {
			objectf(isCertain && !isCount,
				"%s is not the number of a list after :::; use {} for the item, or --csv with a header and {COLUMN}",
				numberedBraces().FindString(rest))
		}
	}
}

// checkArguments looks for shell syntax that no shell will read.
func (f *Flags) checkArguments(p *parser, args []string, in Input) {
	const remedy = "add --shell, and put the whole command in single quotes"
	for i, arg := range args {
		before := strings.Join(args[:i], " ")
		if listSeparator().MatchString(arg) && !takesLists().MatchString(args[0]) {
			p.warnf("%s is an argument of the command here, and adds no items; to give gdask items, use --each-line", arg)
		} else if !f.shell && shellSyntax().MatchString(arg) && !takesSyntax().MatchString(before) {
			p.objectf(p.isNumbered(), "%s is an ordinary argument, because no shell runs the command; for shell syntax, %s",
				quote(arg), remedy)
		} else if !f.shell && p.Columns > 0 && nestedQuotes().MatchString(arg) {
			p.objectf(p.isNumbered(), "the program gets %s with its quotes, because no shell runs the command; "+
				"remove them, or %s", arg, remedy)
		}
	}

	t := p.probe().parse(args[0])
	isItem := len(args) == 1 && len(t.Parts) == 1 && !isConstant(t)
	if p.Count == 0 || (f.shell && !isItem) {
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

	// A path with spaces may exist only later, or on the workers.
	isCertain := end >= 0 && !strings.Contains(program[:end], "/") && f.dir == "" && f.after == nil
	if isItem {
		p.objectf(isCertain, "the item %.80q is not a program; %s", program, runItems)
	} else {
		hasItems := p.Columns+len(p.Ranges) > 0 // a single task fails with the documented exit code 127
		p.objectf(isCertain && hasItems, "%.80q is not a program; to run a command line or a function, %s", args[0], remedy)
	}
}

const runItems = "to run each item as a command line, use -- bash -c {} without --shell"

// checkItems looks for input that the tasks would miss, and for rows that are not meant as items.
func (f *Flags) checkItems(d *Definition, p *parser, in Input) error {
	// Loops and CI jobs also have piped input, so it is evidence only if the command is useless without it.
	if p.piped && p.Columns+len(p.Ranges) == 0 && f.stdin == "" && needsItems().MatchString(p.command) {
		p.failf("the task does not get gdask's standard input; to read items from it, add --each-line - and {}, " +
			"or else use --stdin FILE")
	}
	if d.ignoresRows() {
		p.objectf(f.stdin == "" && needsItems().MatchString(p.command),
			"the command has no placeholder such as {}, so it gets the items only as $GDASK_ITEM; add {} where they belong")
	}

	if parallelVariable().MatchString(p.command) && !takesLists().MatchString(p.command) {
		p.objectf(p.isNumbered(), "gdask does not set the variables of GNU parallel; use {#} for a unique number")
	}

	if f.csv != "" && len(p.used) == 0 && len(p.names) > 0 {
		p.objectf(strings.Contains(p.names[0], ".") && slices.ContainsFunc(p.names, in.isFile),
			"the first row of %s (%.80s) is the header, and gets no task; if it is an item, add a header or use --each-line",
			p.source, strings.Join(p.names, ", "))
	}

	if strings.Contains(p.command+f.stdout, ".}") && bytes.Contains(p.Rows, []byte(".\x00")) {
		p.warnf(`an item ends with a dot, which {.} keeps; to remove it, use --shell with f={} and "${f%%.*}"`)
	}

	if f.csv+f.eachLine == "" || bytes.IndexByte(p.Rows, '#') < 0 {
		return p.err
	}
	for index := 1; index <= p.Count; index++ {
		if strings.HasPrefix(p.Row(index)[0], "#") {
			p.warnf("%s starts with #, but is an item like any other; remove comments with grep -v '^#'", p.locate(index))
			break
		}
	}
	return p.err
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
		"C colsep header":                      "use --csv FILE, with a first row that names the columns, and {COLUMN}",
		"a arg-file d delimiter":               "use --each-line FILE, with -0 if the items end with NUL",
		"P max-procs":                          "use -j",
		"link xapply":                          "pair the lists with :::+",
		"halt halt-on-error":                   "use --max-failures",
		"joblog resume resume-failed":          "use --name: submitting again resumes, and gdask retry repeats failures",
		"results tag tagstring o output error": "for each task's output, use --stdout 'logs/{#}.out' and --stderr",
		"u ungroup line-buffer lb":             "for live output, use gdask output BATCH INDEX --follow",
		"pipe pipepart block":                  "split the input into files, and use --stdin {}",
		"plus rpl":                             `use --shell, as in 'f={}; echo "${f%.fq.gz}"'`,
		"wd workdir chdir":                     "use --dir",
		"cpus-per-task mem time gres job-name": "use --threads, --memory, --time-limit, --gpus or --name",
	} {
		if slices.Contains(strings.Fields(names), name) {
			return remedy
		}
	}
	return ""
}
