package record

import (
	"cmp"
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// State is the sum of a sequence of records. The zero value is empty.
type State struct {
	taskIndex
	tables map[string]map[string]tableEntry
	puts   uint64
	kept   int      // number of tasks after the last call of Tasks
	single []string // the latest list of one client, which tasks share
}

// Task is a task that clients have defined.
type Task struct {
	Key        wire.Key
	Definition *wire.TaskDef // nil for scattered data
	Graph      *Graph        // the graph that defined it; nil for scattered data. Its Tasks are not valid.
	Amendment  *Amendment    // nil if there is none
	Clients    []string      // clients that want the result; may be shared with other tasks
	generation int64         // of its definition
	index      int32         // of Definition in its graph
	hash       uint32
	reached    bool
}

// Dependencies returns the keys of the tasks that t needs in order to run.
func (t *Task) Dependencies() []wire.Key {
	if t.Definition == nil || (t.Amendment != nil && t.Amendment.Lost != "") {
		return nil
	}
	return t.Definition.Dependencies
}

// KeyGeneration returns the task's current generation, or 0 if an older release defined it.
func (t *Task) KeyGeneration() int64 {
	if t.Amendment != nil {
		return cmp.Or(t.Amendment.KeyGeneration, t.generation)
	}
	return t.generation
}

// Apply adds records to the state.
func (s *State) Apply(records ...Record) {
	for _, r := range records {
		r.apply(s)
	}
}

// task returns the task with key k, which it adds as scattered data if necessary.
func (s *State) task(k wire.Key) *Task { return s.find(k, true) }

func (r *Graph) apply(s *State) {
	for i := range r.Tasks {
		t := s.task(r.Tasks[i].Key)
		t.Definition = &r.Tasks[i]
		t.Graph = r
		t.Amendment = nil
		t.generation = r.KeyGeneration
		t.index = int32(i)
	}
}

func (r *Data) apply(s *State) {
	for _, k := range r.Keys {
		t := s.task(k)
		t.Definition = nil
		t.Graph = nil
		t.Amendment = nil
		t.generation = r.KeyGeneration
	}
}

func (r *Want) apply(s *State) {
	if len(s.single) == 0 || s.single[0] != r.Client {
		s.single = []string{r.Client}
	}

	for _, k := range r.Keys {
		t := s.task(k)
		if len(t.Clients) == 0 {
			t.Clients = s.single
		} else if !slices.Contains(t.Clients, r.Client) {
			t.Clients = append(t.Clients, r.Client)
		}
	}
}

func (r *Release) apply(s *State) {
	for _, k := range r.Keys {
		t := s.find(k, false)
		if t == nil {
			continue
		}

		if len(t.Clients) == 1 && t.Clients[0] == r.Client {
			t.Clients = nil // the list may be shared
		} else {
			t.Clients = slices.DeleteFunc(t.Clients, func(c string) bool { return c == r.Client })
		}
	}
}

func (r *Amend) apply(s *State) {
	t := s.find(r.Key, false)
	if t == nil {
		return
	}

	a := r.Amendment
	if t.Amendment != nil && t.Definition != nil && len(t.Definition.RunSpec.Raw) == 0 &&
		t.Definition.RunSpec.Ref == nil {
		// Keep Lost, because the scheduler does not know that the run spec could not be saved.
		a.Lost = cmp.Or(a.Lost, t.Amendment.Lost)
	}
	t.Amendment = &a
}

// Tasks returns the tasks that clients want and their transitive dependencies, in order
// of definition, and drops all others. A dependency that has no definition is returned as
// scattered data.
func (s *State) Tasks() []*Task {
	var stack []*Task
	for _, t := range s.order {
		t.reached = len(t.Clients) > 0
		if t.reached {
			stack = append(stack, t)
		}
	}

	for len(stack) > 0 {
		t := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		for _, k := range t.Dependencies() {
			if d := s.task(k); !d.reached {
				d.reached = true
				stack = append(stack, d)
			}
		}
	}

	before := len(s.order)
	s.order = slices.DeleteFunc(s.order, func(t *Task) bool {
		if !t.reached {
			*t = Task{} // its neighbors in memory must not keep its definition alive
		}
		return !t.reached
	})

	s.kept = len(s.order)
	if s.kept < before {
		s.rebuild(2 * min(before, max(2*s.kept, minTrim)))
	}

	return s.order
}

// tableEntry is the latest value of a key in a table.
type tableEntry struct {
	value any
	added uint64 // sequence number of the Put that added the key
}

func (r *Put) apply(s *State) {
	if s.tables == nil {
		s.tables = map[string]map[string]tableEntry{}
	}

	table := s.tables[r.Table]
	if table == nil {
		table = map[string]tableEntry{}
		s.tables[r.Table] = table
	}

	s.puts++
	table[r.Key] = tableEntry{value: r.Value, added: cmp.Or(table[r.Key].added, s.puts)}
}

func (r *Delete) apply(s *State) { delete(s.tables[r.Table], r.Key) }

// Table is a named collection of entries of type T, in which the latest value of each key
// counts. Keys may hold any bytes. Values are stored as msgpack.
type Table[T any] struct{ name string }

// valueTypes maps the name of each table to a function that allocates one of its values.
var valueTypes = map[string]func() any{}

func newTable[T any](name string) Table[T] {
	valueTypes[name] = func() any { return new(T) }
	return Table[T]{name}
}

// Put returns a record that stores v under key.
func (t Table[T]) Put(key string, v T) Record { return &Put{Table: t.name, Key: key, Value: &v} }

// Delete returns a record that removes key.
func (t Table[T]) Delete(key string) Record { return &Delete{Table: t.name, Key: key} }

// Name returns the table's name, as in [Put] and [Delete].
func (t Table[T]) Name() string { return t.name }

// ValueIn returns the value that r puts in the table, or nil if r is another kind of record.
func (t Table[T]) ValueIn(r Record) *T {
	if put, ok := r.(*Put); ok && put.Table == t.name {
		return put.Value.(*T)
	}
	return nil
}

// Entry is a key in a table, and its value.
type Entry[T any] struct {
	Key   string
	Value T
}

// Get returns the value of key, and whether there is one.
func (t Table[T]) Get(s *State, key string) (v T, ok bool) {
	if p, ok := s.tables[t.name][key].value.(*T); ok {
		return *p, true
	}
	return v, false
}

// All returns the table's entries, in the order in which their keys were added.
func (t Table[T]) All(s *State) []Entry[T] {
	table := s.tables[t.name]
	all := make([]Entry[T], 0, len(table))
	for key := range table {
		v, _ := t.Get(s, key)
		all = append(all, Entry[T]{Key: key, Value: v})
	}

	slices.SortFunc(all, func(a, b Entry[T]) int { return cmp.Compare(table[a.Key].added, table[b.Key].added) })
	return all
}
