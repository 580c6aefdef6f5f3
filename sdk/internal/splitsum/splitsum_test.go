package splitsum

import (
	"math/big"
	"slices"
	"testing"
	"time"
)

type details struct{ Label string }

type row struct {
	details
	Count   int16
	Score   float64
	At      time.Time
	Done    bool
	ID      [4]byte
	Words   []string
	Numbers []int32
	Prices  map[int]float32
	Value   any
	Amount  *big.Int
	Next    *row
	Omitted int `msgpack:"-"`
	cache   int
}

// compare puts row i of both runs in partition i.
func compare[T any](first, second []T) (hasMoved bool, changed []string) {
	hashes := []uint64{0, 1}
	return Of(first, hashes, 2).Compare(Of(second, hashes, 2))
}

func TestCompare_SeesEachKindOfValue(t *testing.T) {
	for field, r := range map[string]row{
		"details": {details: details{"a"}},
		"Count":   {Count: 1},
		"Score":   {Score: 0.5},
		"At":      {At: time.Unix(1, 0)},
		"Done":    {Done: true},
		"ID":      {ID: [4]byte{3: 1}},
		"Words":   {Words: []string{""}},
		"Numbers": {Numbers: []int32{0, 1}},
		"Prices":  {Prices: map[int]float32{1: 2}},
		"Value":   {Value: []any{details{"a"}}},
		"Amount":  {Amount: big.NewInt(1)},
		"Next":    {Next: &row{Next: &row{Count: 1}}},
	} {
		if hasMoved, _ := compare([]row{r, {}}, []row{{}, r}); !hasMoved {
			t.Errorf("%s went to another partition unnoticed", field)
		}
		if hasMoved, changed := compare([]row{r, {}}, []row{{}, {}}); hasMoved || !slices.Equal(changed, []string{field}) {
			t.Errorf("with another %s: %v, %v", field, hasMoved, changed)
		}
	}

	if hasMoved, _ := compare([]string{"a", "b"}, []string{"b", "a"}); !hasMoved {
		t.Error("rows without fields traded partitions unnoticed")
	}
}

func TestCompare_SeesARedividedCount(t *testing.T) {
	if hasMoved, _ := compare([]row{{Count: 3}, {Count: 7}}, []row{{Count: 4}, {Count: 6}}); !hasMoved {
		t.Error("the counts were accepted")
	}
	if hasMoved, _ := compare([][]int16{{1, 2, 3}, {1, 5}}, [][]int16{{1, 2}, {1, 5, 3}}); !hasMoved {
		t.Error("the lists were accepted")
	}
}

func TestCompare_SeesOtherKeys(t *testing.T) {
	if hasMoved, _ := Of([]row{{}}, []uint64{2}, 2).Compare(Of([]row{{}}, []uint64{4}, 2)); !hasMoved {
		t.Error("the keys were accepted")
	}
}

func TestCompare_IgnoresOrderAndWhatIsNotSent(t *testing.T) {
	tenth, now := 0.1, time.Now()
	first := []row{{Words: []string{"a", "b"}, Score: tenth + 0.2, At: now, Omitted: 1, cache: 1}, {Count: 1}, {Count: 2}}
	second := []row{{Count: 2}, {Count: 1}, {Words: []string{"b", "a"}, Score: 0.3, At: now.UTC()}}

	if hasMoved, changed := Of(first, []uint64{5, 6, 7}, 3).Compare(Of(second, []uint64{7, 6, 5}, 3)); hasMoved || changed != nil {
		t.Errorf("got %v, %v", hasMoved, changed)
	}
}

func TestOf_EndsInACycle(t *testing.T) {
	r := &row{}
	r.Next = r
	if hasMoved, _ := compare([]*row{r, nil}, []*row{r, nil}); hasMoved {
		t.Error("equal rows differ")
	}
}

// A counted value has a cache, which its encoding omits, and counts how often it is encoded.
type counted struct {
	Cache []*counted
	calls *int
}

func (c counted) MarshalBinary() ([]byte, error) {
	*c.calls++
	return make([]byte, 10_000), nil
}

func TestOf_ReadsASharedValueOnce(t *testing.T) {
	var calls int
	shared := &counted{calls: &calls}
	shared.Cache = []*counted{{calls: &calls}}

	hashes := []uint64{1, 2, 3}
	sum := Of([]*counted{shared, shared, shared}, hashes, 2)
	if calls != 1 {
		t.Errorf("it was encoded %d times", calls)
	}

	copies := []*counted{{calls: &calls}, {calls: &calls}, {calls: &calls}}
	if hasMoved, changed := sum.Compare(Of(copies, hashes, 2)); hasMoved || changed != nil {
		t.Errorf("compared with copies: %v, %v", hasMoved, changed)
	}
}

func TestOf_TellsSlicesOfOneArrayApart(t *testing.T) {
	numbers := make([]int, 1000)
	if hasMoved, _ := compare([][]int{numbers, numbers[:500]}, [][]int{numbers[:500], numbers}); !hasMoved {
		t.Error("they traded partitions unnoticed")
	}
}

func TestOf_SurvivesAMarshalerThatPanics(t *testing.T) {
	if hasMoved, _ := compare([]counted{{}, {}}, []counted{{}, {}}); hasMoved {
		t.Error("equal rows differ")
	}
}
