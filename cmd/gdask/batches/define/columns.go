package define

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/core/scheduler/batch"
)

// splitColumns applies --colsep. As in GNU parallel, blanks around a value are removed, and missing values are empty.
func (it *items) splitColumns(expression string) error {
	separator, err := regexp.Compile(expression)
	switch {
	case err != nil:
		return usagef("invalid --colsep: %w", err)
	case separator.MatchString(""):
		return usagef(`--colsep %q matches between all characters; it is a regular expression, so write '\|' for a bar`, expression)
	case it.Columns == 0 || (it.names != nil && !it.isNumbered()):
		return usagef("--colsep requires --each-line or :::")
	}

	split := func(index int) (values []string) {
		for _, field := range it.Row(index) {
			values = append(values, separator.Split(field, -1)...)
		}
		return values
	}

	all := batch.Items{Columns: 1}
	for index := 1; index <= it.Count; index++ {
		all.Columns = max(all.Columns, len(split(index)))
	}

	it.shortRows = map[int]int{}
	for index := 1; index <= it.Count && len(all.Rows) <= batch.MaxItemBytes; index++ { // ListItems reports the excess
		values := split(index)
		if n := len(values); n < all.Columns && it.shortRows[n] == 0 {
			it.shortRows[n] = index
		}

		for _, value := range append(values, make([]string, all.Columns-len(values))...) {
			all.Rows = append(all.Rows, strings.Trim(value, " \t\r\n")+"\x00"...)
		}
	}

	it.names = nil
	for column := range all.Columns {
		it.names = append(it.names, strconv.Itoa(column+1))
	}
	it.ItemList, err = batch.ListItems(all)
	return err
}

// checkShortRows returns an error if a row lacks a column that the command uses. An empty value would turn a path
// such as runs/{1}/{2} into its parent directory.
func (p *parser) checkShortRows(separator string) error {
	if len(p.used) == 0 {
		return nil
	}

	// Aligned columns have several blanks between them.
	isBlank := slices.Contains([]string{" ", `\s`, "[ ]"}, separator)
	for index := 1; isBlank && index <= p.Count; index++ {
		row := p.Row(index)
		if i := slices.Index(row, ""); i >= 0 && p.used[i+1] && strings.Join(row[i:], "") != "" {
			return usagef("%s has an extra blank, so its column %d is empty; to split at any number of blanks, use --colsep '\\s+', "+
				"and remove those at the start", p.locate(index), i+1)
		}
	}

	highest := slices.Max(slices.Collect(maps.Keys(p.used)))
	for _, columns := range slices.Sorted(maps.Keys(p.shortRows)) {
		if index := p.shortRows[columns]; columns < highest {
			return usagef("%s (%.80q) has no column %d, which the command uses; complete or remove it, or end it with "+
				"another separator (%q) if the value is empty", p.locate(index), strings.Join(p.Row(index)[:columns], " "), highest, separator)
		}
	}
	return nil
}
