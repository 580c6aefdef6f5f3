package gdask

import (
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/internal/keyhash"
)

func TestChooseFrequentKeys_OnlyInPartitionsThatDoNotFit(t *testing.T) {
	const n, limit = 10, 100

	// The first two share a partition.
	var hashes []uint64
	for hash := uint64(1); len(hashes) < 3; hash += 0x1234_5678_9abc_def1 {
		if keyhash.Partition(hash, n) == len(hashes)/2 {
			hashes = append(hashes, hash)
		}
	}
	a, b, c := hashes[0], hashes[1], hashes[2]

	for name, test := range map[string]struct {
		keys map[uint64]int64 // in each of two parts
		want []uint64
	}{
		"each fits":                     {map[uint64]int64{a: 40, c: 40}, nil},
		"too large with the other rows": {map[uint64]int64{a: 46, c: 40}, []uint64{a}},
		"too large together":            {map[uint64]int64{a: 30, b: 30, c: 30}, []uint64{a, b}},
		"a rare key in that partition":  {map[uint64]int64{a: 60, b: 4}, []uint64{a}},
	} {
		part := partSizes{Total: 50, ByHash: test.keys} // the other rows add 10 to each partition
		for _, size := range test.keys {
			part.Total += size
		}

		got, err := chooseFrequentKeys(t.Context(), []partSizes{part, part}, n, limit)
		if want := slices.Sorted(slices.Values(test.want)); err != nil || !slices.Equal(got.Hashes, want) {
			t.Errorf("%s: got %v, %v, want %v", name, got.Hashes, err, want)
		}
	}
}
