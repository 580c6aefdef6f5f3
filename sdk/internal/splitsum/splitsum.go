// Package splitsum tells whether two runs of a task divided their rows among a shuffle's partitions in the same way.
//
// Equal keys do not show that: rows can trade keys, as when a map's entries are dealt into numbered batches. Nor
// can equal rows be required, since a timestamp or the last digit of a sum may differ without harm. A [Sum] therefore
// describes each field twice, by its values alone and by the partitions that they went to. All of it is
// computed by addition, so the order of rows, and of the elements within them, does not matter.
package splitsum

import (
	"reflect"
	"unsafe"

	"github.com/gdask/gdask/sdk/internal/keyhash"
)

// A Sum describes how one run divided its rows.
type Sum struct {
	Keys   uint64 // the sum of the hashes of all rows' keys
	Fields []Field
}

// A Field describes the values within one field of all rows.
type Field struct {
	Name    string
	Hashes  Total
	Amounts Total // of integers, which shows a count that was divided differently between keys
}

// A Total adds up numbers, once as they are and once weighted by their partition.
type Total struct{ Plain, Placed uint64 }

func (t *Total) add(n, weight uint64) {
	t.Plain += n
	t.Placed += n * weight
}

func (t Total) hasMoved(other Total) bool { return t.Plain == other.Plain && t.Placed != other.Placed }

// Compare reports whether keys or values went to other partitions than in another run. If none
// did, changed names the fields that have other values, for which that cannot be known.
func (s Sum) Compare(other Sum) (hasMoved bool, changed []string) {
	if s.Keys != other.Keys || len(s.Fields) != len(other.Fields) {
		return true, nil
	}

	for i, f := range s.Fields {
		o := other.Fields[i]
		if f.Hashes.hasMoved(o.Hashes) || f.Amounts.hasMoved(o.Amounts) {
			return true, nil
		}
		if f != o {
			changed = append(changed, f.Name)
		}
	}
	return false, changed
}

// Of returns the sum of rows, given the hash of each one's key and the number of partitions.
func Of[T any](rows []T, keyHashes []uint64, n int) Sum {
	t := reflect.TypeFor[T]()
	fields := dataFields(t)
	if fields == nil {
		fields = []reflect.StructField{{Name: t.String(), Type: t}}
	}

	s := Sum{Fields: make([]Field, len(fields))}
	w := walker{readers: map[reflect.Type]*reader{}, large: map[address]content{}}
	readers := make([]reader, len(fields))
	for i := range fields {
		s.Fields[i].Name = fields[i].Name
		readers[i] = w.readerOf(fields[i].Type)
	}

	for i, hash := range keyHashes {
		s.Keys += hash
		weight := mix(uint64(keyhash.Partition(hash, n))) | 1
		for j, read := range readers {
			c := read(unsafe.Add(unsafe.Pointer(&rows[i]), fields[j].Offset))
			s.Fields[j].Hashes.add(c.hashes, weight)
			s.Fields[j].Amounts.add(c.amounts, weight)
		}
	}
	return s
}

// mix is the finalizer of SplitMix64.
func mix(n uint64) uint64 {
	n += 0x9e3779b97f4a7c15
	n = (n ^ n>>30) * 0xbf58476d1ce4e5b9
	n = (n ^ n>>27) * 0x94d049bb133111eb
	return n ^ n>>31
}
