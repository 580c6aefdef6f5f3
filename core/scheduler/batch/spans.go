package batch

import (
	"slices"
	"sort"

	"github.com/gdask/gdask/core/scheduler/journal/record"
)

// Span is an inclusive range of task indexes.
type Span = record.BatchSpan

// CountTasks returns the number of tasks in spans that do not overlap.
func CountTasks(spans []Span) (n int) {
	for _, s := range spans {
		n += s.Last - s.First + 1
	}
	return n
}

// spanSet is a set of tasks, as ascending spans that do not touch.
type spanSet []Span

func newSpanSet(lists ...[]Span) spanSet {
	all := slices.Concat(lists...)
	slices.SortFunc(all, func(a, b Span) int { return a.First - b.First })

	var set spanSet
	for _, s := range all {
		if n := len(set); n > 0 && s.First <= set[n-1].Last+1 {
			set[n-1].Last = max(set[n-1].Last, s.Last)
		} else {
			set = append(set, s)
		}
	}
	return set
}

// skip returns the first index, from the given one on, that is not in the set.
func (set spanSet) skip(index int) int {
	i := sort.Search(len(set), func(i int) bool { return set[i].Last >= index })
	if i < len(set) && set[i].First <= index {
		return set[i].Last + 1
	}
	return index
}

func (set spanSet) contains(index int) bool { return set.skip(index) != index }

// complement returns the other tasks of a batch with count tasks.
func (set spanSet) complement(count int) (others spanSet) {
	next := 1
	for _, s := range set {
		if s.First > next {
			others = append(others, Span{First: next, Last: s.First - 1})
		}
		next = s.Last + 1
	}

	if next <= count {
		others = append(others, Span{First: next, Last: count})
	}
	return others
}

// countAfter returns the number of tasks in the set with a higher index.
func (set spanSet) countAfter(index int) (n int) {
	for _, s := range set {
		n += max(s.Last-max(s.First-1, index), 0)
	}
	return n
}

// without returns the tasks of a batch with count tasks that are in set, but not in other.
func (set spanSet) without(other spanSet, count int) spanSet {
	return newSpanSet(set.complement(count), other).complement(count)
}

// add appends an index that is higher than all in the set.
func (set spanSet) add(index int) spanSet {
	if n := len(set); n > 0 && set[n-1].Last == index-1 {
		set[n-1].Last = index
		return set
	}
	return append(set, Span{First: index, Last: index})
}

// all yields the indexes in ascending order.
func (set spanSet) all(yield func(index int) bool) {
	for _, s := range set {
		for index := s.First; index <= s.Last; index++ {
			if !yield(index) {
				return
			}
		}
	}
}

// OtherTasks returns the tasks of a batch with count tasks that are not among the given ones.
func OtherTasks(tasks []Span, count int) []Span { return newSpanSet(tasks).complement(count) }
