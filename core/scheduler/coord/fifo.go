package coord

import "slices"

// fifo is a first-in, first-out queue with an amortized constant-time pop.
type fifo[T any] struct {
	items []T
	head  int // index of the first item; earlier slots have been popped
}

// all returns the items in order. The slice aliases the queue's storage.
func (f *fifo[T]) all() []T { return f.items[f.head:] }

func (f *fifo[T]) len() int { return len(f.items) - f.head }

func (f *fifo[T]) push(x ...T) { f.items = append(f.items, x...) }

// pop removes and returns the first item. The queue must not be empty.
func (f *fifo[T]) pop() (first T) {
	var none T
	first = f.items[f.head]
	f.items[f.head] = none
	f.head++

	switch n := f.len(); {
	case n == 0:
		f.clear()
	case f.head > 64 && f.head > n: // more than half of the slice is unused
		copy(f.items, f.items[f.head:])
		clear(f.items[n:])
		f.items = f.items[:n]
		f.head = 0
	}

	return first
}

// first returns a pointer to the first item. The queue must not be empty.
func (f *fifo[T]) first() *T { return &f.items[f.head] }

// isLast reports whether the last item satisfies the predicate.
func (f *fifo[T]) isLast(is func(T) bool) bool { return f.len() > 0 && is(f.items[len(f.items)-1]) }

// pushFront inserts items at the front of the queue.
func (f *fifo[T]) pushFront(xs ...T) {
	if f.head < len(xs) {
		f.items = slices.Insert(f.all(), 0, xs...)
		f.head = 0
		return
	}
	f.head -= len(xs)
	copy(f.items[f.head:], xs)
}

// remove removes and returns the first item that satisfies the predicate, or returns
// false if there is none.
func (f *fifo[T]) remove(is func(T) bool) (x T, ok bool) {
	i := slices.IndexFunc(f.all(), is)
	if i < 0 {
		return x, false
	}

	x = f.all()[i]
	f.items = slices.Delete(f.items, f.head+i, f.head+i+1)
	if f.len() == 0 {
		f.clear()
	}
	return x, true
}

func (f *fifo[T]) clear() { *f = fifo[T]{} }
