package ring_test

import (
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/helper/ring"
)

func filled(size, n int) *ring.Ring[int] {
	r := ring.New[int](size)
	for i := range n {
		r.Add(i)
	}
	return &r
}

func TestRing_KeepsNewest(t *testing.T) {
	for _, c := range []struct {
		size, added int
		want        []int
	}{
		{3, 0, nil}, {3, 2, []int{0, 1}}, {3, 3, []int{0, 1, 2}}, {3, 4, []int{1, 2, 3}}, {3, 11, []int{8, 9, 10}},
		{0, 5, nil}, {-1, 5, nil}, {1, 5, []int{4}},
	} {
		r := filled(c.size, c.added)
		if got := slices.Collect(r.All()); !slices.Equal(got, c.want) || r.Len() != len(c.want) || r.Total() != uint64(c.added) {
			t.Errorf("size %d after %d values: %v of %d, want %v", c.size, c.added, got, r.Total(), c.want)
		}

		slices.Reverse(c.want)
		if got := r.Newest(0); !slices.Equal(got, c.want) {
			t.Errorf("size %d after %d values: newest %v, want %v", c.size, c.added, got, c.want)
		}
	}
}

func TestRing_GrowthKeepsOrder(t *testing.T) {
	const size = 5000
	r := filled(size, size+7)
	for i, v := range r.Since(0) {
		if v != i+7 {
			t.Fatalf("value %d is %d", i, v)
		}
	}

	if r.Len() != size {
		t.Error("holds", r.Len())
	}
}

func TestRing_Since(t *testing.T) {
	r := filled(4, 10)
	for n, want := range map[uint64][]int{0: {6, 7, 8, 9}, 6: {6, 7, 8, 9}, 8: {8, 9}, 10: nil, 99: nil} {
		if got := r.Since(n); !slices.Equal(got, want) {
			t.Errorf("since %d: %v, want %v", n, got, want)
		}
	}
}

func TestRing_NewestLimit(t *testing.T) {
	r := filled(4, 6)
	if got := r.Newest(2); !slices.Equal(got, []int{5, 4}) {
		t.Error(got)
	}
	if got := r.Newest(9); !slices.Equal(got, []int{5, 4, 3, 2}) {
		t.Error(got)
	}
}

func TestRing_NoAllocsWhenFull(t *testing.T) {
	r := filled(8, 8)
	if n := testing.AllocsPerRun(100, func() { r.Add(1) }); n != 0 {
		t.Errorf("%v allocations to add a value", n)
	}
}
