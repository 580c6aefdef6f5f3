// Package heap provides priority queues. Unlike container/heap, it does not box items in
// interfaces, which would slow down the scheduler.
package heap

// Heap is a priority queue. Create one with New or NewIndexed.
type Heap[T any] struct {
	items    []T // binary heap
	less     func(a, b T) bool
	setIndex func(item T, index int) // nil if indexes are not tracked
}

// New returns an empty min-heap ordered by less.
func New[T any](less func(a, b T) bool) Heap[T] { return Heap[T]{less: less} }

// NewIndexed is like New, but calls setIndex whenever an item's index changes, so that
// the caller can pass the index to Remove.
func NewIndexed[T any](less func(a, b T) bool, setIndex func(item T, index int)) Heap[T] {
	return Heap[T]{less: less, setIndex: setIndex}
}

// Len returns the number of items.
func (h *Heap[T]) Len() int { return len(h.items) }

// Items returns all items, with the minimum first and the rest in unspecified order. The
// slice must not be modified and is valid only until the heap changes.
func (h *Heap[T]) Items() []T { return h.items }

// First returns the minimum item. The heap must not be empty.
func (h *Heap[T]) First() T { return h.items[0] }

// Fill replaces the contents of the heap with items. The heap takes ownership of the
// slice and reorders it.
func (h *Heap[T]) Fill(items []T) {
	h.items = items
	if h.setIndex != nil {
		for i, x := range items {
			h.setIndex(x, i)
		}
	}

	for i := len(items)/2 - 1; i >= 0; i-- {
		h.down(i, items[i])
	}
}

// Push adds x to the heap.
func (h *Heap[T]) Push(x T) {
	h.items = append(h.items, x)
	h.up(len(h.items)-1, x)
}

// Pop removes and returns the minimum item. The heap must not be empty.
func (h *Heap[T]) Pop() T {
	first := h.items[0]
	h.Remove(0)
	return first
}

// Remove removes the item at the given index.
func (h *Heap[T]) Remove(index int) {
	var zero T
	end := len(h.items) - 1
	last := h.items[end]
	h.items[end] = zero
	h.items = h.items[:end]

	switch {
	case index == end:
	case index > 0 && h.less(last, h.items[(index-1)/2]):
		h.up(index, last)
	default:
		h.down(index, last)
	}
}

// up places x at index i or at one of its ancestors.
func (h *Heap[T]) up(i int, x T) { h.upTo(0, i, x) }

func (h *Heap[T]) upTo(top, i int, x T) {
	for i > top {
		parent := (i - 1) / 2
		if !h.less(x, h.items[parent]) {
			break
		}
		h.place(i, h.items[parent])
		i = parent
	}
	h.place(i, x)
}

// down places x at index top or at one of its descendants. It descends all the way to a
// leaf and then sifts up, which halves the number of comparisons because x usually comes
// from the bottom of the heap.
func (h *Heap[T]) down(top int, x T) {
	i := top
	for child := 2*i + 1; child < len(h.items); child = 2*i + 1 {
		if child+1 < len(h.items) && h.less(h.items[child+1], h.items[child]) {
			child++
		}
		h.place(i, h.items[child])
		i = child
	}
	h.upTo(top, i, x)
}

func (h *Heap[T]) place(i int, x T) {
	h.items[i] = x
	if h.setIndex != nil {
		h.setIndex(x, i)
	}
}
