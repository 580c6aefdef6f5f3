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
	rest  *otherLinks[T]
}

type otherLinks[T node] struct {
	list     []link[T]
	position map[T]int32 // index in list; nil until that is longer than maxScannedLinks
}

const maxScannedLinks = 16

func (l *links[T]) len() int {
	if l.first.node == nil {
		return 0
	}
	if l.rest == nil {
		return 1
	}
	return 1 + len(l.rest.list)
}

func (l *links[T]) at(i int) T { return l.ref(i).node }

func (l *links[T]) ref(i int) *link[T] {
	if i == 0 {
		return &l.first
	}
	return &l.rest.list[i-1]
}

// find returns the link to x, or nil.
func (l *links[T]) find(x T) *link[T] {
	if l.rest != nil && l.rest.position != nil && l.first.node != x {
		if i, ok := l.rest.position[x]; ok {
			return &l.rest.list[i]
		}
		return nil
	}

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
		l.rest = &otherLinks[T]{list: []link[T]{n}}
	default:
		l.rest.add(n)
	}
}

func (o *otherLinks[T]) add(n link[T]) {
	o.list = append(o.list, n)

	switch {
	case o.position != nil:
		o.position[n.node] = int32(len(o.list) - 1)
	case len(o.list) > maxScannedLinks:
		o.position = make(map[T]int32, len(o.list))
		for i := range o.list {
			o.position[o.list[i].node] = int32(i)
		}
	}
}

// remove removes a link returned by find or ref.
func (l *links[T]) remove(r *link[T]) {
	if l.rest == nil {
		l.first = link[T]{}
		return
	}

	end := len(l.rest.list) - 1
	last := l.rest.list[end]

	if position := l.rest.position; position != nil {
		if r == &l.first {
			delete(position, last.node)
		} else {
			position[last.node] = position[r.node]
			delete(position, r.node)
		}
	}

	*r = last
	l.rest.list[end] = link[T]{}

	if end == 0 {
		l.rest = nil
		return
	}
	l.rest.list = l.rest.list[:end]
}
