package store

import (
	"fmt"
	"slices"

	"github.com/gdask/gdask/core/scheduler/journal/record"
)

// DropUnreadable removes the batches whose items cannot be read from saved, and describes them. It also
// removes the batches that wait for those, which would otherwise start.
func DropUnreadable(directory string, saved *record.State) (lost []string) {
	dropped := map[int64]bool{}
	for before := -1; before < len(lost); {
		before = len(lost)
		for _, e := range record.Batches.All(saved) {
			var single record.State
			single.Apply(record.Batches.Put(e.Key, e.Value))

			err := readItems(directory, &single)
			if i := slices.IndexFunc(e.Value.After, func(n int64) bool { return dropped[n] }); i >= 0 {
				err = fmt.Errorf("it depends on batch %d", e.Value.After[i])
			}
			if err != nil {
				dropped[e.Value.Number] = true
				saved.Apply(record.Batches.Delete(e.Key))
				lost = append(lost, fmt.Sprintf("batch %s: %v", e.Key, err))
			}
		}
	}
	return lost
}
