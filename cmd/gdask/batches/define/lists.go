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
		it, err = f.readItems(in)
		return command, it, err
	}

	if f.eachLine != "" {
		return f.combineWithFile(command, lists, in)
	}

	// Invalid lists are ordinary arguments, as they were before ::: had a meaning. That is not safe if the command has
	// a placeholder, since `rm {}.tmp` would remove the items themselves, or if a shell would run them.
	it, listErr := f.combineLists(nil, lists)
	if listErr == nil || strings.Contains(strings.Join(command, " "), "{") || f.replace != "" ||
		(f.shell.isSet() && quoteAll(lists) != strings.Join(lists, " ")) {
		return command, it, listErr
	}

	it, err = f.readItems(in)
	if err == nil {
		it.listErr = listErr
	}
	return args, it, err
}

// combineWithFile returns the combinations of a --colsep file's lines with the lists. A command that names columns,
// but only the file's, gets ::: as an argument.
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
		file.listErr = fmt.Errorf("to run each line with each of its items, use them as {%d}", columns.Columns+1)
		return slices.Concat(command, lists), file, nil
	}

	it, err = f.combineLists(file, lists)
	return command, it, err
}

// cutLists splits args before the first :::, unless that is an argument of the command.
func (f *Flags) cutLists(args []string, in Input) (command, lists []string) {
	i := slices.IndexFunc(args, listSeparator().MatchString)
	if i < 0 || f.array+f.csv != "" || (f.eachLine != "" && f.colsep == "") {
		return args, nil
	}

	text := strings.Join(args[:i], " ")
	takesText := args[0] == "echo" || args[0] == "printf" || takesSyntax().MatchString(text)
	isDecoration := takesText && args[len(args)-1] == ":::" && !strings.Contains(text, "{") // echo ::: done :::
	if isDecoration || takesLists().MatchString(text) || in.wrapsParallel(args[:i]) {
		return args, nil
	}
	return args[:i:i], args[i:]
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
	return forwardsLists().Match(readScript(path))
}

// combineLists returns all combinations of the lists, with the last varying fastest. A list
// after :::+ is paired with the one before it. The lines of file, unless it is nil, are the first list.
func (f *Flags) combineLists(file *items, args []string) (_ *items, err error) {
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
			if name, ok := strings.CutPrefix(args[0], "--"); ok && f.set.Lookup(name) != nil {
				it.warnings = append(it.warnings, args[0]+" is an item here; gdask's flags go before the command")
			}
		}
		it.names = append(it.names, strconv.Itoa(len(it.names)+1))

		switch last := len(lists) - 1; {
		case strings.HasPrefix(separator, "::::"):
			return nil, usagef("%s FILE is not supported; use --each-line FILE, or %s $(cat FILE)", separator, separator[1:])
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

	// These programs succeed with any arguments, so nothing else would show that ::: was meant as text.
	if args[0] == "echo" || args[0] == "printf" {
		p.warnf("the items after ::: are appended to the command; write {} where they belong, or pass ::: on by adding --array 1")
	}
	return slices.Concat(args, columns)
}

// isNumbered reports whether the columns come from ::: or --colsep. A CSV header cannot have only numbers.
func (it *items) isNumbered() bool {
	return len(it.names) > 0 && strings.Trim(strings.Join(it.names, ""), "0123456789") == ""
}
