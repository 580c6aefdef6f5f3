package programs

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/program/delivery"
)

func TestPieces_ReadOnceForManyWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c pieceCache
		defer c.clear()

		var reads atomic.Int32
		get := func(offset int64, failure error) {
			data, err := c.get(pieceKey{"a", offset}, func() ([]byte, error) {
				reads.Add(1)
				return []byte("piece"), failure
			})
			if !errors.Is(err, failure) {
				t.Errorf("the error is %v, want %v", err, failure)
			}
			if piece, err := delivery.Decompress(data); failure == nil && (err != nil || string(piece) != "piece") {
				t.Errorf("got %q, %v", piece, err)
			}
		}

		want := func(n int32, reason string) {
			t.Helper()
			if got := reads.Swap(0); got != n {
				t.Errorf("%d reads, want %d: %s", got, n, reason)
			}
		}

		get(0, errors.New("disk"))
		want(1, "a failure")

		var workers sync.WaitGroup
		for range 10 {
			workers.Go(func() { get(0, nil) })
		}

		workers.Wait()
		want(1, "failures are not kept, and the rest is")

		for i := range int64(maxPieces) {
			get(i+1, nil)
		}
		want(maxPieces, "other pieces")

		get(0, nil)
		want(1, "the oldest piece was dropped")

		<-time.After(2 * cacheTimeout)
		synctest.Wait()
		if len(c.pieces) > 0 {
			t.Errorf("%d pieces are kept for ever", len(c.pieces))
		}
	})
}
