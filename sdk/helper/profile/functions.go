package profile

import (
	"cmp"
	"slices"
	"strings"
)

// Function holds the samples of one function, aggregated over all call sites.
type Function struct {
	Name, File string
	Own        int64 // samples in the function itself
	Total      int64 // samples in the function or its callees
}

// Functions returns all functions in descending order of self time.
func (t *Tree) Functions() []Function {
	rows := map[string]*Function{}
	t.addFunctions(rows, map[string]bool{})

	all := make([]Function, 0, len(rows))
	for _, f := range rows {
		all = append(all, *f)
	}

	slices.SortFunc(all, func(a, b Function) int {
		return cmp.Or(cmp.Compare(b.Own, a.Own), cmp.Compare(b.Total, a.Total),
			strings.Compare(a.File+a.Name, b.File+b.Name))
	})
	return all
}

// addFunctions sums the samples of each function. callers holds the functions on the
// current stack, so that recursive calls are counted once.
func (t *Tree) addFunctions(rows map[string]*Function, callers map[string]bool) {
	for _, c := range t.children {
		name, file, _ := c.Describe()
		id := file + " " + name
		if rows[id] == nil {
			rows[id] = &Function{Name: name, File: file}
		}

		selfCount := c.count
		for _, callee := range c.children {
			selfCount -= callee.count
		}
		rows[id].Own += selfCount

		if callers[id] {
			c.addFunctions(rows, callers)
			continue
		}

		rows[id].Total += c.count
		callers[id] = true
		c.addFunctions(rows, callers)
		delete(callers, id)
	}
}
