package define

import (
	"cmp"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/core/scheduler/batch"
	commandruntime "github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

const listSource = "the input after :::"

var (
	listSeparator  = lazyregexp.New(`^::::?\+?$`)
	anyPlaceholder = lazyregexp.New(`\{\d*[/.#]*\}`)
	numberedColumn = lazyregexp.New(`\{(\d{1,9})[/.]*\}`)

	// takesLists matches the start of a command to which a ::: after it belongs.
	takesLists = lazyregexp.New(`(^|[\s/|;&(])((env_|rust-)?parallel|parset|gdask submit)(\s|$)|^[efz]?grep( -\S+)*$`)

	// forwardsLists matches a script line that passes all arguments to parallel, and has no other source of items.
	forwardsLists = lazyregexp.New(`(?m)^\s*(exec )?([\w/.]*/|env_)?parallel\s([^:\n]|:[^:\n])*"?\$\{?[@*]\}?"?\s*$`)
)

// readCommand returns the command and its items, from ::: or from a flag.
func (f *Flags) readCommand(args []string, in Input) (command []string, it *items, err error) {
	command, lists := f.cutLists(args, in)
	if f.Runtime == commandruntime.Runtime && (len(command) == 0 || command[0] == "") {
		return nil, nil, usagef("no command given; put it after --, as in: gdask submit --array 1-3 -- echo {}; %s", runItems)
	}
	if lists == nil {
		if it, err = f.readItems(in); err == nil {
			err = f.checkLiteralLists(args, it, in)
		}
		return command, it, err
	}

	f.lists = lists
	if err := f.checkFlagsInLists(command, in); err != nil {
		return nil, nil, err
	}
	if f.eachLine != "" {
		return f.combineWithFile(command, lists, in)
	}

	it, err = f.combineLists(nil, lists, command, in)
	return command, it, err
}

// checkFlagsInLists refuses a flag of gdask that follows ordinary items. A list of flags is a sweep over the command's own.
func (f *Flags) checkFlagsInLists(command []string, in Input) error {
	first := 0
	for i, arg := range f.lists {
		name, isLong := strings.CutPrefix(arg, "--")
		name, _, _ = strings.Cut(name, "=")
		isFlag := (isLong && f.set.Lookup(name) != nil) || strings.TrimRight(arg, "0123456789") == "-j"
		if listSeparator().MatchString(arg) {
			first = i + 1
		} else if isFlag && f.lists[first] != "" && !strings.HasPrefix(f.lists[first], "-") {
			flags := f.lists[i:]
			if end := slices.IndexFunc(flags, listSeparator().MatchString); end >= 0 {
				flags = flags[:end]
			}

			f.lists = slices.Concat(f.lists[:i], f.lists[i+len(flags):])
			return usagef("%s would be an item, because gdask's flags go before the command; run: %s", arg, f.corrected(in, command, flags...))
		}
	}
	return nil
}

// combineWithFile returns the combinations of a --colsep file's lines with the lists.
func (f *Flags) combineWithFile(command, lists []string, in Input) (_ []string, it *items, err error) {
	file, err := f.readItems(in)
	if err != nil || file.Count == 0 {
		return command, file, err
	}

	columns := *file
	if err := columns.splitColumns(f.colsep); err != nil {
		return nil, nil, err
	}

	highest := 0
	text := strings.Join(slices.Concat(command, f.env, []string{f.dir, f.stdin, f.stdout, f.stderr}), " ")
	for _, m := range numberedColumn().FindAllStringSubmatch(text, -1) {
		n, _ := strconv.Atoi(m[1]) // the pattern has only digits
		highest = max(highest, n)
	}

	if highest > 0 && highest <= columns.Columns {
		next := fmt.Sprintf("{%d}", columns.Columns+1)
		return nil, nil, usagef("the command does not use the items after :::; put %s where they belong, as in: %s",
			next, f.corrected(in, append(command, next)))
	}

	it, err = f.combineLists(file, lists, command, in)
	return command, it, err
}

// cutLists splits args before the first :::, unless that is an argument of the command.
func (f *Flags) cutLists(args []string, in Input) (command, lists []string) {
	i := slices.IndexFunc(args, listSeparator().MatchString)
	if i < 0 || f.array+f.csv != "" || (f.eachLine != "" && f.colsep == "") || isLiteralList(args, i, in) {
		return args, nil
	}
	return args[:i:i], args[i:]
}

// isLiteralList reports whether the command takes the ::: at args[i] itself.
func isLiteralList(args []string, i int, in Input) bool {
	text := strings.Join(args[:i], " ")
	takesText := args[0] == "echo" || args[0] == "printf" || takesSyntax().MatchString(text)
	isDecoration := takesText && args[len(args)-1] == ":::" && !strings.Contains(text, "{") // echo ::: done :::
	return isDecoration || takesLists().MatchString(text) || in.wrapsParallel(args[:i])
}

// checkLiteralLists refuses lists next to another source of items, which would reach every task as arguments.
func (f *Flags) checkLiteralLists(args []string, it *items, in Input) error {
	i := slices.IndexFunc(args, listSeparator().MatchString)
	if i <= 0 || isLiteralList(args, i, in) || (f.array != "" && it.Count == 1) {
		return nil
	}

	isValue := strings.HasPrefix(args[i-1], "-") || takesSyntax().MatchString(strings.Join(args[:i], " "))
	if isValue && len(args)-i <= 3 { // as in: cut -d ::: -f2 {}
		return nil
	}

	if f.fromHeader["array"] != "" {
		return usagef("::: cannot add items to a script that has #SBATCH --array; remove one of the two")
	}

	literal := f.corrected(in, []string{quoteAll(args)}, "--shell")
	if f.eachLine != "" {
		f.lists = args[i:]
		return usagef("::: adds no items to --each-line without --colsep; to combine them as {1} and {2}, run: %s; "+
			"if the command takes ::: itself, run: %s", f.corrected(in, args[:i], "--colsep", `\t`), literal)
	}
	return usagef("::: cannot add items to an array or to --csv; give all values as ::: lists or as columns; "+
		"if the command takes ::: itself, run: %s", literal)
}

// wrapsParallel reports whether a command runs a script that passes its arguments to GNU parallel.
func (in Input) wrapsParallel(command []string) bool {
	if len(command) > 1 && (command[0] == "sh" || command[0] == "bash") {
		command = command[1:]
	}
	if len(command) == 0 {
		return false
	}

	path := in.path(command[0])
	if !in.isFile(command[0]) {
		path, _ = exec.LookPath(command[0])
	}
	return forwardsLists().Match(readText(path, maxOtherBytes))
}

// combineLists returns all combinations of the lists, with the last varying fastest. A list
// after :::+ is paired with the one before it. The lines of file, unless it is nil, are the first list.
func (f *Flags) combineLists(file *items, args, command []string, in Input) (_ *items, err error) {
	it := &items{source: listSource}
	var lists [][]string // of encoded fields
	if file != nil {
		lists = append(lists, strings.SplitAfter(string(file.Rows), "\x00")[:file.Count])
		it.names = []string{"1"}
	}

	for len(args) > 0 {
		separator := args[0]
		var list []string
		for args = args[1:]; len(args) > 0 && !listSeparator().MatchString(args[0]); args = args[1:] {
			list = append(list, args[0]+"\x00")
		}
		it.names = append(it.names, strconv.Itoa(len(it.names)+1))

		switch last := len(lists) - 1; {
		case strings.HasPrefix(separator, "::::"):
			return nil, f.refuseListFile(separator, command, in)
		case separator == ":::" || last < 0:
			lists = append(lists, list)
		case len(list) != len(lists[last]):
			return nil, usagef(":::+ cannot pair lists of %d and %d items; give them the same length",
				len(lists[last]), len(list))
		default:
			for i, field := range list {
				lists[last][i] += field
			}
		}
	}

	count, rowBytes := 1.0, 0.0 // integers could overflow
	for _, list := range lists {
		if len(list) == 0 {
			return nil, usagef("a list after ::: is empty; give it items, or use --each-line for a list that may be empty")
		}
		count *= float64(len(list))
		rowBytes += float64(len(strings.Join(list, ""))) / float64(len(list))
	}
	if count*rowBytes > batch.MaxItemBytes {
		return nil, usagef("the %.0f combinations after ::: exceed the limit of %d MiB; split a list",
			count, batch.MaxItemBytes>>20)
	}

	rows := appendCombinations(make([]byte, 0, int(count*rowBytes)+1), "", lists)
	it.ItemList, err = batch.ListItems(batch.Items{Columns: len(it.names), Rows: rows})
	return it, err
}

func (f *Flags) refuseListFile(separator string, command []string, in Input) error {
	if len(f.lists) != 2 {
		return usagef("%s FILE is not supported; use --each-line FILE, or %s $(cat FILE)", separator, separator[1:])
	}

	file := f.lists[1]
	f.lists = nil
	if !anyPlaceholder().MatchString(strings.Join(command, " ")) {
		command = append(command, "{}")
	}
	return usagef("%s FILE is not supported; run: %s", separator, f.corrected(in, command, "--each-line", file))
}

func appendCombinations(rows []byte, prefix string, lists [][]string) []byte {
	if len(lists) == 0 {
		return append(rows, prefix...)
	}
	for _, fields := range lists[0] {
		rows = appendCombinations(rows, prefix+fields, lists[1:])
	}
	return rows
}

// appendItems adds placeholders for the lists to a command that would not get their items, as GNU parallel does.
func (f *Flags) appendItems(p *parser, args []string) []string {
	if !p.isNumbered() {
		return args
	}

	var columns []string
	for _, name := range p.names {
		columns = append(columns, "{"+name+"}")
	}
	if i := slices.Index(args, cmp.Or(f.replace, "{}")); i >= 0 && f.colsep != "" {
		return slices.Concat(args[:i], columns, args[i+1:])
	}

	text := strings.Join(slices.Concat(args, f.env, []string{f.stdin, f.dir}), " ")
	if strings.Contains(text, "GDASK_ITEM") || !isConstant(p.probe().parse(text)) {
		return args
	}

	return slices.Concat(args, columns)
}

// isNumbered reports whether the columns come from ::: or --colsep. A CSV header cannot have only numbers.
func (it *items) isNumbered() bool {
	return len(it.names) > 0 && strings.Trim(strings.Join(it.names, ""), "0123456789") == ""
}
