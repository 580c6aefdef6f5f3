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

	slices.SortFunc(all, compareFunctions) // a prefix joins the busiest function of its name
	all = mergePrefixes(all)
	slices.SortFunc(all, compareFunctions)
	return all
}

func compareFunctions(a, b Function) int {
	return cmp.Or(cmp.Compare(b.Own, a.Own), cmp.Compare(b.Total, a.Total), strings.Compare(a.File+a.Name, b.File+b.Name))
}

// mergePrefixes merges each task prefix from [Tree.Below], which has no file, into the function
// that it is named after. That function would otherwise seem to be listed twice.
func mergePrefixes(all []Function) []Function {
	merged := slices.DeleteFunc(slices.Clone(all), func(f Function) bool { return f.File == "" })
	for _, prefix := range all {
		if prefix.File != "" {
			continue
		}

		i := slices.IndexFunc(merged, func(f Function) bool { return f.Name == prefix.Name })
		if i < 0 {
			merged = append(merged, prefix)
			continue
		}
		merged[i].Own += prefix.Own
		merged[i].Total += prefix.Own
	}
	return merged
}

// addFunctions sums the samples of each function. callers holds the functions on the
// current stack, so that recursive calls are counted once.
func (t *Tree) addFunctions(rows map[string]*Function, callers map[string]bool) {
	for _, c := range t.children {
		name, file, _ := c.Describe()
		if i := strings.LastIndex(file, "/src/gdask_"); i >= 0 { // each worker has its own copy of gdask's Python packages
			file = file[i+len("/src/"):]
		}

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
