package batch

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/garbage"
)

// Limits of a batch's items.
const (
	MaxTasks     = 100_000_000
	MaxItemBytes = 512 << 20
)

// Items lists the items of a batch, one for each task. They are either numbers or rows. The
// zero value stands for a single task without an item.
type Items = record.BatchItems

// Range is an arithmetic sequence.
type Range = record.BatchRange

// Row returns the fields of the item at index, from 1. It takes linear time in the number of
// ranges.
func (l *ItemList) Row(index int) []string {
	if l.Columns > 0 {
		row := l.Rows[l.starts[index-1] : l.starts[index]-1]
		return strings.Split(string(row), "\x00")
	}

	for _, r := range l.Ranges {
		if index <= r.Count {
			return []string{strconv.FormatInt(r.First+int64(index-1)*r.Step, 10)}
		}
		index -= r.Count
	}
	return nil
}

// ItemList gives access to items by index.
type ItemList struct {
	Items
	Count  int
	starts []uint32 // offset of each row, and of the end
	merge  *merge   // see MergeWith
}

// rawRow returns the NUL-terminated fields of the row at index.
func (l *ItemList) rawRow(index int) []byte { return l.Rows[l.starts[index-1]:l.starts[index]] }

// ListItems validates items and indexes them.
func ListItems(items Items) (*ItemList, error) {
	l := &ItemList{Items: items}
	if len(items.Rows) > MaxItemBytes {
		return nil, fmt.Errorf("the items take %d bytes, and the limit is %d; split them into several batches",
			len(items.Rows), MaxItemBytes)
	}

	switch {
	case items.Columns > 0 && len(items.Ranges) == 0:
		fields := bytes.Count(items.Rows, []byte{0})
		if fields%items.Columns != 0 || (len(items.Rows) > 0 && items.Rows[len(items.Rows)-1] != 0) {
			return nil, errors.New("invalid items: the last row is incomplete")
		}
		l.Count = fields / items.Columns
	case items.Columns != 0 || len(items.Rows) > 0:
		return nil, errors.New("invalid items: they must be either ranges or rows")
	case len(items.Ranges) == 0:
		l.Count = 1
	}

	for _, r := range items.Ranges {
		l.Count += min(max(r.Count, 0), MaxTasks+1)
		if r.Count < 1 {
			return nil, errors.New("invalid items: a range is empty")
		}
	}

	if l.Count > MaxTasks {
		return nil, fmt.Errorf("the batch has more than %d tasks; split it into several batches", MaxTasks)
	}

	if items.Columns > 0 {
		l.indexRows()
	}

	return l, nil
}

func (l *ItemList) indexRows() {
	l.starts = garbage.Exempt(make([]uint32, 1, l.Count+1))
	for offset := 0; offset < len(l.Rows); {
		for range l.Columns {
			offset += bytes.IndexByte(l.Rows[offset:], 0) + 1
		}
		l.starts = append(l.starts, uint32(offset))
	}
}
