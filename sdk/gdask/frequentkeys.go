package gdask

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/internal/keyhash"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// A frequent key can make a partition of a join's left table larger than any worker. Its left rows therefore stay
// with their part, and every partition gets its right rows. Tasks find such keys, so that Join does not wait for the left table.

// partitionShare is how many times larger a worker's memory must be than a left partition, whose rows it holds both encoded
// and decoded. Partitions that fit are left alone, since programs may expect the results of a key in one part.
const partitionShare = 3

// frequentKeys lists the keys that bypass the exchange.
type frequentKeys struct {
	Hashes []uint64 // in ascending order
}

func (f frequentKeys) contains(hash uint64) bool {
	_, found := slices.BinarySearch(f.Hashes, hash)
	return found
}

// partSizes describes the keys of a part, in bytes.
type partSizes struct {
	Total int64

	// ByHash has the keys that exceed a partition's share of the part, in partitions that exceed twice their share.
	// The other keys cannot make a partition much larger than two average ones.
	ByHash map[uint64]int64
}

func (k *Key[T]) measureRows(rows []T, n int) (partSizes, error) {
	hashes, err := k.keys.hashes(rows)
	if err != nil {
		return partSizes{}, err
	}

	s := partSizes{ByHash: map[uint64]int64{}}
	pieces := partitionRows(rows, hashes, n, frequentKeys{})
	sizes := make([]int64, len(pieces))
	for i, own := range pieces {
		sizes[i] = task.Sizeof([]T(own))
		s.Total += sizes[i]
	}

	share := s.Total / int64(n)
	for _, hash := range hashes {
		if i := keyhash.Partition(hash, n); sizes[i] > 2*share {
			s.ByHash[hash] += sizes[i] / int64(len(pieces[i]))
		}
	}

	maps.DeleteFunc(s.ByHash, func(_ uint64, size int64) bool { return size <= share })
	return s, nil
}

// findFrequentKeys returns a future for the frequent keys of parts, given a worker's memory limit.
func (k *Key[T]) findFrequentKeys(ctx context.Context, c *Client, parts []*Future[[]T], n int, workerMemory int64) *Future[frequentKeys] {
	o := shuffleOptions(ctx)
	sizes := k.measure.With(o).Map(c, parts, n)
	defer Release(sizes...)

	return k.choose.With(o).Submit(c, sizes, n, workerMemory/partitionShare)
}

// chooseFrequentKeys returns the keys that make one of n partitions larger than limit.
func chooseFrequentKeys(ctx context.Context, sizes []partSizes, n int, limit int64) (frequentKeys, error) {
	var total int64
	byHash := map[uint64]int64{}
	for _, s := range sizes {
		total += s.Total
		for hash, size := range s.ByHash {
			byHash[hash] += size
		}
	}

	byPartition := make([]int64, n)
	for hash, size := range byHash {
		byPartition[keyhash.Partition(hash, n)] += size
		total -= size
	}

	others := total / int64(n) // what the remaining keys add to each partition
	maps.DeleteFunc(byHash, func(hash uint64, size int64) bool {
		return size <= others || others+byPartition[keyhash.Partition(hash, n)] <= limit
	})
	return keepFirstChoice(ctx, frequentKeys{Hashes: slices.Sorted(maps.Keys(byHash))})
}

// keepFirstChoice returns what an earlier run of this task chose, or else records own. Sizes are estimates that depend on
// the order of the rows, and partitions that were computed under different choices would lose and repeat rows.
func keepFirstChoice(ctx context.Context, own frequentKeys) (frequentKeys, error) {
	scope := worker.FromContext(ctx)
	if scope == nil { // the client is recreating the task
		return own, nil
	}

	encoded, err := json.Marshal(own)
	if err != nil {
		return own, err
	}

	choices, err := client.RecordedRuns(ctx, scope, runRecords)
	if err == nil && len(choices) == 0 {
		choices, err = client.RecordRun(ctx, scope, runRecords, string(encoded))
	}
	if err != nil || len(choices) == 0 { // the scheduler may refuse records
		return own, err
	}
	if len(choices) > 1 {
		return own, Permanent(errors.New("gdask: two workers measured the left table of a join at once, and found different " +
			"frequent keys, so the result could lose and repeat rows; call the join again"))
	}

	var first frequentKeys
	err = json.Unmarshal([]byte(choices[0]), &first)
	return first, err
}

// frequentRows returns a future for the rows with frequent keys in each bundle of a shuffle into n partitions.
func (k *Key[T]) frequentRows(c *Client, o Options, bundles []*Future[*bundle], n int) []*Future[*bundle] {
	return k.piece.With(o).Map(c, bundles, n, n+1)
}
