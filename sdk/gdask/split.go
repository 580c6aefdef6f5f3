package gdask

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/internal/keyhash"
	"github.com/gdask/gdask/sdk/internal/splitsum"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// splitSpec tells a task how to divide a part among the partitions of a shuffle.
type splitSpec struct {
	N      int
	Source string // the function that computed the part
}

func splitSpecs[T any](parts []*Future[[]T], n int) []splitSpec {
	specs := make([]splitSpec, len(parts))
	for i, part := range parts {
		specs[i] = splitSpec{N: n}
		if part.untyped() != nil {
			specs[i].Source = part.TaskKey().Prefix()
		}
	}
	return specs
}

func (k *Key[T]) splitRows(ctx context.Context, rows []T, spec splitSpec, frequent frequentKeys) (*bundle, error) {
	hashes, err := k.keys.hashes(rows)
	if err != nil {
		return nil, err
	}
	if err := k.checkRepeatable(ctx, spec, splitsum.Of(rows, hashes, spec.N)); err != nil {
		return nil, err
	}
	return newBundle(rows, partitionRows(rows, hashes, spec.N, frequent)), nil
}

// partitionRows returns the rows of each of n partitions, given the hashes of their keys.
// The rows with frequent keys follow as partition n, which exchange leaves alone.
func partitionRows[T any](rows []T, hashes []uint64, n int, frequent frequentKeys) []task.Rows[T] {
	// Count first, so that each piece is allocated once and has no spare capacity.
	targets := make([]int32, len(rows))
	counts := make([]int, n+1)
	for i, hash := range hashes {
		targets[i] = int32(keyhash.Partition(hash, n))
		if len(frequent.Hashes) > 0 && frequent.contains(hash) {
			targets[i] = int32(n)
		}
		counts[targets[i]]++
	}

	pieces := make([]task.Rows[T], n+1)
	for i := range pieces {
		pieces[i] = make([]T, 0, counts[i])
	}
	for i, target := range targets {
		pieces[target] = append(pieces[target], rows[i])
	}
	return pieces
}

func newBundle[T any](rows []T, pieces []task.Rows[T]) *bundle {
	b := &bundle{}
	rowSize := task.Sizeof(slices.Clip(rows)) / int64(max(len(rows), 1))
	for i, own := range pieces {
		if len(own) > 0 {
			b.pieces = append(b.pieces, piece{partition: i, count: len(own), size: rowSize * int64(len(own)), rows: own})
		}
	}
	return b
}

// runRecords names the scheduler's metadata in which the runs of a task compare their results.
const runRecords = "gdask_splits"

const determinismRule = "the functions before a shuffle, and its key, must be deterministic; " +
	"derive random values from the row or from a fixed seed, and do not depend on the order of a map"

// checkRepeatable fails if another run of this task has divided its rows differently. After a worker is lost, the
// surviving partitions hold rows of the first run, and the recomputed ones would hold rows of this one.
//
// Only the scheduler outlasts both runs, so each records its sums there before it returns any rows. The first sum describes
// the part, and the last the rows that are sent. Runs that agree in either can be combined.
func (k *Key[T]) checkRepeatable(ctx context.Context, spec splitSpec, sums ...splitsum.Sum) error {
	scope := worker.FromContext(ctx)
	if scope == nil { // the client is recreating the task
		return nil
	}

	own, err := json.Marshal(sums)
	if err != nil {
		return err
	}
	all, err := client.RecordRun(ctx, scope, runRecords, string(own))
	if err != nil {
		return fmt.Errorf("gdask: record how a part of %q is divided by key %q: %w", spec.Source, k.name, err)
	}

	for _, text := range all {
		var others []splitsum.Sum
		if err := json.Unmarshal([]byte(text), &others); err != nil {
			return err
		}
		if reflect.DeepEqual(sums[len(sums)-1], others[len(others)-1]) {
			continue
		}

		hasMoved, changed := sums[0].Compare(others[0])
		if hasMoved {
			return Permanent(fmt.Errorf("gdask: a part of %q was computed again, and its rows now go to other partitions "+
				"of key %q, so the result could lose and repeat rows; %s", spec.Source, k.name, determinismRule))
		}
		if changed != nil {
			_ = Warn(ctx, fmt.Sprintf("%sa part of %q was computed again, and has the same %q keys but other values in %s, "+
				"so the result may mix both runs; if that matters, %s",
				ownWarningPrefix, spec.Source, k.name, strings.Join(changed, ", "), determinismRule))
		}
	}
	return nil
}
