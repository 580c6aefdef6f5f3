package define

import (
	"fmt"
	"regexp"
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
	widest := 1
	for index := 1; index <= it.Count; index++ {
		if n := len(split(index)); n > all.Columns {
			all.Columns = n
			widest = index
		}
	}

	hasWarned := false
	for index := 1; index <= it.Count && len(all.Rows) <= batch.MaxItemBytes; index++ { // ListItems reports the excess
		values := split(index)
		if len(values) < all.Columns && !hasWarned {
			hasWarned = true
			it.warnings = append(it.warnings, fmt.Sprintf("%s has %d of %d columns, so the others are empty arguments; compare it with %s",
				it.locate(index), len(values), all.Columns, it.locate(widest)))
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
