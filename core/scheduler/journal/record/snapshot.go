package record

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// minTrim is the number of tasks below which Trim does nothing.
const minTrim = 1 << 14

// Trim drops the tasks that nobody needs, if the number of tasks has doubled since that
// was last done. Like [State.Tasks], it must only be called between groups of records.
func (s *State) Trim() {
	if len(s.order) > max(2*s.kept, minTrim) {
		s.Tasks()
	}
}

// Records returns records that add up to the state. Later changes do not affect them.
func (s *State) Records() []Record {
	tasks := s.Tasks()

	// Consecutive tasks of the same graph share a record.
	var records []Record
	for rest := tasks; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].Graph == rest[0].Graph && rest[n].generation == rest[0].generation {
			n++
		}
		records = append(records, define(rest[:n]))
		rest = rest[n:]
	}

	var want *Want
	for _, t := range tasks {
		if t.Amendment != nil {
			records = append(records, &Amend{Key: t.Key, Amendment: *t.Amendment})
		}

		for _, c := range t.Clients {
			if want == nil || want.Client != c {
				want = &Want{Client: c}
				records = append(records, want)
			}
			want.Keys = append(want.Keys, t.Key)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(s.tables)) {
		table := s.tables[name]
		byInsertion := func(a, b string) int { return cmp.Compare(table[a].added, table[b].added) }
		for _, key := range slices.SortedFunc(maps.Keys(table), byInsertion) {
			records = append(records, &Put{Table: name, Key: key, Value: table[key].value})
		}
	}

	return records
}

// ApplySnapshotStart applies the first of the records from [State.Records] if they are consistent
// without the rest. It returns the table in which they end, or "" if it applied nothing.
func (s *State) ApplySnapshotStart(records []Record) (table string) {
	hasPlugins := false
	for _, r := range records {
		if put, ok := r.(*Put); ok {
			table = put.Table
			hasPlugins = hasPlugins || strings.HasSuffix(table, "-plugin")
		}
	}

	switch {
	case table == BatchEvents.name: // the definitions are complete, and the events are in order
	case table < Queues.name: // tasks would run without their clients, programs or plugins
		return ""
	case hasPlugins && table <= Uploads.name: // disabled plugins would apply again
		return ""
	case table == Shuffles.name || table == ShuffleWorkers.name:
		return ""
	}

	s.Apply(records...)
	for _, e := range Batches.All(s) {
		last, _ := LastBatch.Get(s, "")
		s.Apply(LastBatch.Put("", max(last, e.Value.Number)))
	}
	return table
}

// define returns the record that defines tasks, which all have the same Graph and generation.
func define(tasks []*Task) Record {
	if tasks[0].Graph == nil {
		keys := make([]wire.Key, len(tasks))
		for i, t := range tasks {
			keys[i] = t.Key
		}
		return &Data{Keys: keys, KeyGeneration: tasks[0].generation}
	}

	g := *tasks[0].Graph
	if len(g.Tasks) != len(tasks) ||
		!slices.IsSortedFunc(tasks, func(a, b *Task) int { return cmp.Compare(a.index, b.index) }) {
		g.Tasks = make([]wire.TaskDef, len(tasks))
		for i, t := range tasks {
			g.Tasks[i] = *t.Definition
		}
	}
	return &g
}

// NewValue returns a pointer to a new value of a table's type, or nil if the table is unknown.
func NewValue(table string) any {
	if allocate := valueTypes[table]; allocate != nil {
		return allocate()
	}
	return nil
}

// TableNames returns the sorted names of all tables.
func TableNames() []string { return slices.Sorted(maps.Keys(valueTypes)) }
