package state

import (
	"slices"
	"strings"
)

// WorkersWithoutClasses returns the sorted names of the workers outside the pools that have the classes of
// no pool, and the lists of classes that the pools have. A worker may have further classes.
func (m *Machine) WorkersWithoutClasses() (names, lists []string) {
	for _, p := range m.workers.pools {
		lists = append(lists, p.Next.Class)
	}
	slices.Sort(lists)
	lists = slices.Compact(lists)

	needsNothing := func(list string) bool { return hasClasses("", list) }
	if len(lists) == 0 || slices.ContainsFunc(lists, needsNothing) {
		return nil, nil
	}

	for _, w := range m.workers.list {
		isMember := func(p *workerPool) bool { return p.includes(w) }
		matches := func(list string) bool { return hasClasses(w.registration.Class, list) }
		if !slices.ContainsFunc(m.workers.pools, isMember) && !slices.ContainsFunc(lists, matches) {
			names = append(names, w.registration.Name)
		}
	}

	slices.Sort(names)
	return names, lists
}

// hasClasses reports whether a list of classes has all of the wanted ones, apart from those that only select an engine.
func hasClasses(list, wanted string) bool {
	for class := range strings.SplitSeq(wanted, ",") {
		selectsEngine := slices.Contains([]string{"", "threadpool", "subprocess", "python", "dask"}, class)
		if !selectsEngine && !slices.Contains(strings.Split(list, ","), class) {
			return false
		}
	}
	return true
}
