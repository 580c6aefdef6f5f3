package batch

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/gdask/gdask/sdk/helper/garbage"
)

// maxPieces limits how finely two arrays may interleave, since finding an item takes linear time in
// the number of ranges.
const maxPieces = 100_000

// merge is the result of submitting a list to a batch that already has items.
type merge struct {
	old   *ItemList
	all   *ItemList // the old items, followed by the new ones
	order []Span    // the tasks of the submitted items, in their order
	count int       // of all items

	inPlace bool // the submitted rows were overwritten
}

// MergeWith matches the items to those of an existing batch. An item that is listed twice needs two
// tasks. [Machine.Submit] reuses the result, so a caller can do this work outside the scheduler's loop.
// A long list is overwritten, so that memory holds two lists rather than three.
func (l *ItemList) MergeWith(old *ItemList) (err error) {
	if old == nil || !l.isSameKind(old) || (l.merge != nil && l.merge.old == old) {
		return nil
	}

	m := &merge{old: old, all: old, count: old.Count}
	all := old.Items
	switch {
	case sameItems(l.Items, old.Items):
		m.order = spanSet{}.complement(l.Count)
	case l.Columns > 0:
		all.Rows = m.addRows(l)
	default:
		all.Ranges, err = m.addRanges(l.Ranges)
	}

	if err == nil && m.count > old.Count {
		m.all, err = ListItems(all)
	}
	if err == nil {
		l.merge = m
	}
	return err
}

func (l *ItemList) isSameKind(other *ItemList) bool {
	return l.Columns == other.Columns && (len(l.Ranges) == 0) == (len(other.Ranges) == 0)
}

func (m *merge) ordered() spanSet { return newSpanSet(m.order) }

// assign gives the next submitted item the task at index, or a new task if that is 0.
func (m *merge) assign(index int) {
	if index == 0 {
		m.count++
		index = m.count
	}

	if n := len(m.order); n > 0 && m.order[n-1].Last == index-1 {
		m.order[n-1].Last = index
	} else {
		m.order = append(m.order, Span{First: index, Last: index})
	}
}

// addRows searches a sorted index, because a map would take more memory than the rows.
func (m *merge) addRows(l *ItemList) []byte {
	compare := func(index int32, row []byte) int { return bytes.Compare(m.old.rawRow(int(index)), row) }
	sorted := make([]int32, m.old.Count)
	for i := range sorted {
		sorted[i] = int32(i + 1)
	}
	slices.SortFunc(sorted, func(a, b int32) int { return cmp.Or(compare(a, m.old.rawRow(int(b))), int(a-b)) })

	m.inPlace = len(l.Rows) > partSize
	var added []byte
	if m.inPlace {
		added = l.Rows[:0]
	}

	taken := make([]int32, len(sorted)+1) // of equal rows, at the position of the first
	for index := 1; index <= l.Count; index++ {
		row := l.rawRow(index)
		first, _ := slices.BinarySearchFunc(sorted, row, compare)

		if i := first + int(taken[first]); i < len(sorted) && compare(sorted[i], row) == 0 {
			taken[first]++
			m.assign(int(sorted[i]))
		} else {
			added = append(added, row...)
			m.assign(0)
		}
	}

	if len(added) == 0 {
		return m.old.Rows
	}
	if len(m.old.Rows)+len(added) <= cap(added) {
		return slices.Insert(added, 0, m.old.Rows...)
	}
	return garbage.Exempt(slices.Concat(m.old.Rows, added))
}

// addRanges matches numbers a chunk at a time, so that it needs only one bit for each task.
func (m *merge) addRanges(ranges []Range) ([]Range, error) {
	all := slices.Clone(m.old.Ranges)
	if slices.ContainsFunc(slices.Concat(all, ranges), func(r Range) bool { return r.Step < 1 }) {
		return nil, errors.New("invalid items: a range does not count upward")
	}

	taken := make([]byte, m.old.Count/8+1)
	buffer := make([]int, 1<<16)
	for _, r := range ranges {
		for r.Count > 0 {
			chunk := buffer[:min(r.Count, len(buffer))]
			m.findNumbers(r, chunk, taken)

			for _, index := range chunk {
				if index == 0 {
					all = appendNumber(all, r.First)
				}
				m.assign(index)
				r.First += r.Step
			}
			r.Count -= len(chunk)

			if len(m.order) > maxPieces {
				return nil, errors.New("--array alternates between old and new numbers too often; " +
					"keep the batch's step, or list only the new numbers")
			}
		}
	}
	return all, nil
}

// findNumbers fills indexes with the old tasks for the first numbers of r, or 0 where none is left.
func (m *merge) findNumbers(r Range, indexes []int, taken []byte) {
	clear(indexes)
	width := int64(len(indexes)-1) * r.Step

	firstIndex := 1
	for _, old := range m.old.Ranges {
		for i := max(r.First-old.First+old.Step-1, 0) / old.Step; i < int64(old.Count); i++ {
			offset := old.First + i*old.Step - r.First
			if offset < 0 || offset > width {
				break
			}

			index := firstIndex + int(i)
			bit := byte(1) << (index % 8)
			if offset%r.Step == 0 && indexes[offset/r.Step] == 0 && taken[index/8]&bit == 0 {
				indexes[offset/r.Step] = index
				taken[index/8] |= bit
			}
		}
		firstIndex += old.Count
	}
}

func appendNumber(ranges []Range, n int64) []Range {
	last := &ranges[len(ranges)-1]
	if last.Count == 1 && n > last.First {
		last.Step = n - last.First
	}
	if n != last.First+int64(last.Count)*last.Step {
		return append(ranges, Range{First: n, Step: 1, Count: 1})
	}

	last.Count++
	return ranges
}
