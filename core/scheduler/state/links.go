package state

// A node is a worker that holds a task's result or a client that wants it. Each node
// keeps a list of its tasks.
type node interface{ *worker | *client }

// link connects a task to a node. index is the task's position in the node's list.
type link[T node] struct {
	node  T
	index int32
}

// links is the set of nodes linked to a task. The common case of a single node requires
// no allocation.
type links[T node] struct {
	first link[T]
	rest  *[]link[T]
}

func (l *links[T]) len() int {
	if l.first.node == nil {
		return 0
	}
	if l.rest == nil {
		return 1
	}
	return 1 + len(*l.rest)
}

func (l *links[T]) at(i int) T { return l.ref(i).node }

func (l *links[T]) ref(i int) *link[T] {
	if i == 0 {
		return &l.first
	}
	return &(*l.rest)[i-1]
}

// find returns the link to x, or nil.
func (l *links[T]) find(x T) *link[T] {
	for i := range l.len() {
		if r := l.ref(i); r.node == x {
			return r
		}
	}
	return nil
}

func (l *links[T]) add(x T, pos int) {
	n := link[T]{x, int32(pos)}
	switch {
	case l.first.node == nil:
		l.first = n
	case l.rest == nil:
		l.rest = &[]link[T]{n}
	default:
		*l.rest = append(*l.rest, n)
	}
}

// remove removes a link returned by find or ref.
func (l *links[T]) remove(r *link[T]) {
	if l.rest == nil {
		l.first = link[T]{}
		return
	}

	end := len(*l.rest) - 1
	*r = (*l.rest)[end]
	(*l.rest)[end] = link[T]{}

	if end == 0 {
		l.rest = nil
		return
	}
	*l.rest = (*l.rest)[:end]
}
