package state

// This file implements task.whoHas and task.whoWants. Each reference records the task's position in the worker's or
// client's own list, so that both sides can remove it in constant time.

// A node is a worker that holds a task's result or a client that wants it. Each node
// keeps a list of its tasks.
type node interface{ *worker | *client }

// reference points from a task to a node. index is the task's position in the node's list.
type reference[T node] struct {
	node  T
	index int32
}

// referenceSet is the set of nodes that hold or want a task. The common case of a single node requires no allocation.
type referenceSet[T node] struct {
	first reference[T]        // its node is nil if the set is empty
	rest  *otherReferences[T] // nil unless there are several
}

// otherReferences holds the references after the first.
type otherReferences[T node] struct {
	list     []reference[T]
	position map[T]int32 // index in list; nil until that is longer than maxScannedReferences
}

// maxScannedReferences is the length up to which a linear search is used instead of a map.
const maxScannedReferences = 16

func (s *referenceSet[T]) len() int {
	if s.first.node == nil {
		return 0
	}
	if s.rest == nil {
		return 1
	}
	return 1 + len(s.rest.list)
}

// at returns the node at position i. Removals change the order.
func (s *referenceSet[T]) at(i int) T { return s.ref(i).node }

// ref returns the reference at position i. It is valid until the set changes.
func (s *referenceSet[T]) ref(i int) *reference[T] {
	if i == 0 {
		return &s.first
	}
	return &s.rest.list[i-1]
}

// find returns the reference to x, or nil.
func (s *referenceSet[T]) find(x T) *reference[T] {
	if s.rest != nil && s.rest.position != nil && s.first.node != x {
		if i, ok := s.rest.position[x]; ok {
			return &s.rest.list[i]
		}
		return nil
	}

	for i := range s.len() {
		if ref := s.ref(i); ref.node == x {
			return ref
		}
	}
	return nil
}

// add adds x, which must not be in the set. pos is the task's position in x's list.
func (s *referenceSet[T]) add(x T, pos int) {
	ref := reference[T]{x, int32(pos)}
	switch {
	case s.first.node == nil:
		s.first = ref
	case s.rest == nil:
		s.rest = &otherReferences[T]{list: []reference[T]{ref}}
	default:
		s.rest.add(ref)
	}
}

func (o *otherReferences[T]) add(ref reference[T]) {
	o.list = append(o.list, ref)

	switch {
	case o.position != nil:
		o.position[ref.node] = int32(len(o.list) - 1)
	case len(o.list) > maxScannedReferences:
		o.position = make(map[T]int32, len(o.list))
		for i := range o.list {
			o.position[o.list[i].node] = int32(i)
		}
	}
}

// remove removes a reference returned by find or ref, and moves the last one into its place.
func (s *referenceSet[T]) remove(ref *reference[T]) {
	if s.rest == nil {
		s.first = reference[T]{}
		return
	}

	end := len(s.rest.list) - 1
	last := s.rest.list[end]

	if position := s.rest.position; position != nil {
		if ref == &s.first {
			delete(position, last.node)
		} else {
			position[last.node] = position[ref.node]
			delete(position, ref.node)
		}
	}

	*ref = last
	s.rest.list[end] = reference[T]{}

	if end == 0 {
		s.rest = nil
		return
	}
	s.rest.list = s.rest.list[:end]
}
