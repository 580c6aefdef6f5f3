package gdask

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/gdask/gdask/sdk/helper/progress"
)

// progressInterval is how often Progress refreshes while no future completes.
const progressInterval = 100 * time.Millisecond

// Progress waits for all futures to complete and writes their progress to w, grouped by
// task prefix (normally the function name). On a terminal, it draws one bar per prefix
// and updates it in place. Otherwise it writes a line every few seconds and a final line
// at the end. Failed futures are counted but do not cause an error.
func Progress[F AnyFuture](ctx context.Context, w io.Writer, fs ...F) error {
	done := AsCompleted(fs...)
	display := progress.New(w, time.Now())
	kinds := newPrefixCounter(fs)
	defer func() { display.Finish(time.Now()) }()

	for done.Len() > 0 {
		display.Show(kinds.counts(), time.Now())
		batch, err := progressBatch(ctx, done)
		if err != nil {
			return err
		}

		for _, f := range batch {
			kinds.add(f)
		}
	}

	display.Show(kinds.counts(), time.Now())
	return done.err
}

// progressBatch waits up to progressInterval for futures to complete.
func progressBatch[F AnyFuture](ctx context.Context, done *Completed[F]) ([]F, error) {
	tickCtx, cancel := context.WithTimeout(ctx, progressInterval)
	defer cancel()

	batch, err := done.next(tickCtx, 0)
	if err != nil && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
		return nil, nil
	}
	return batch, err
}

// prefixCounter counts futures by task prefix, in order of first appearance.
type prefixCounter struct {
	prefixes []progress.Prefix
	byName   map[string]int
}

func newPrefixCounter[F AnyFuture](fs []F) *prefixCounter {
	k := &prefixCounter{byName: map[string]int{}}
	for _, f := range fs {
		name := f.TaskKey().Prefix()
		i, known := k.byName[name]
		if !known {
			i = len(k.prefixes)
			k.byName[name] = i
			k.prefixes = append(k.prefixes, progress.Prefix{Name: name})
		}
		k.prefixes[i].Total++
	}
	return k
}

// add counts a completed future.
func (k *prefixCounter) add(f AnyFuture) {
	kind := &k.prefixes[k.byName[f.TaskKey().Prefix()]]
	kind.Done++
	if f.Status() != Finished {
		kind.Erred++
	}
}

func (k *prefixCounter) counts() []progress.Prefix {
	return append([]progress.Prefix(nil), k.prefixes...)
}
