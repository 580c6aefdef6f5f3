package heap

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
)

type item struct{ value, index int }

func newItems() Heap[*item] {
	return NewIndexed(func(a, b *item) bool { return a.value < b.value }, func(x *item, i int) { x.index = i })
}

// popAll drains the heap and checks that the values are sorted.
func popAll(t *testing.T, h *Heap[*item], want int) {
	t.Helper()

	values := []int{}
	for h.Len() > 0 {
		first := h.First()
		if got := h.Pop(); got != first {
			t.Fatalf("First returned %d, Pop %d", first.value, got.value)
		}
		values = append(values, first.value)
	}

	if len(values) != want || !slices.IsSorted(values) {
		t.Errorf("popped %d values, want %d in order: %v", len(values), want, values)
	}
}

func TestHeap_PopOrder(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for size := range 60 {
		h := newItems()
		items := []*item{}
		for range size {
			x := &item{value: rng.IntN(20)}
			items = append(items, x)
			h.Push(x)
		}

		for range size / 3 { // remove random items by index
			i := rng.IntN(len(items))
			h.Remove(items[i].index)
			items = slices.Delete(items, i, i+1)
		}

		for _, x := range items {
			if h.Items()[x.index] != x {
				t.Fatalf("the item %d does not know its index", x.value)
			}
		}
		popAll(t, &h, len(items))
	}
}

func TestHeap_FillReplacesItems(t *testing.T) {
	for size := range 20 {
		h := newItems()
		h.Push(&item{value: -1})

		items := []*item{}
		for i := range size {
			items = append(items, &item{value: (i * 7) % 11})
		}
		h.Fill(items)

		for i, x := range h.Items() {
			if x.index != i {
				t.Fatalf("the item at index %d believes that it is at %d", i, x.index)
			}
		}
		popAll(t, &h, size)
	}
}

func TestHeap_ItemsWithoutIndexes(t *testing.T) {
	h := New(cmp.Less[string])
	for _, s := range []string{"c", "a", "b"} {
		h.Push(s)
	}
	if got := h.Pop() + h.Pop() + h.Pop(); got != "abc" {
		t.Errorf("popped %s, want abc", got)
	}
}
