//go:build linux

package chaos

import (
	"context"
	"errors"
	"sync"

	"github.com/gdask/gdask/sdk/gdask"
)

// largeResult is a task whose result is about half of its worker's memory limit.
var largeResult = gdask.Func[[]byte]("gdask.chaos.large_result", func(serial, size int) []byte {
	b := make([]byte, size)
	fillLarge(b, serial)
	return b
})

// fillLarge writes to every page of b and returns the sum of its bytes.
func fillLarge(b []byte, serial int) (sum uint64) {
	for i := range b {
		b[i] = byte(i>>12 + serial)
		sum += uint64(b[i])
	}
	return sum
}

// readLargeResults returns a step in which a worker holds a result of half its memory
// limit while the client and tasks on all workers read it. Copying the result would get
// the worker killed.
func (b *backgroundWork) readLargeResults(memoryLimit int64) func(context.Context) error {
	size := int(memoryLimit * 55 / 100)
	serial := 0
	return func(ctx context.Context) error {
		serial++
		want := fillLarge(make([]byte, size), serial)
		result := largeResult.Submit(b.client, serial, size)
		defer result.Release()

		var readers sync.WaitGroup
		errs := make([]error, 5)
		for i := range errs {
			readers.Go(func() {
				sum := addUp.With(gdask.Options{Impure: true}).Submit(b.client, result)
				defer sum.Release()

				got, err := sum.Result(ctx)
				if i == 0 && err == nil && got == want { // one reader also fetches the value itself
					var read []byte
					read, err = result.Result(ctx)
					got = sumOf(read)
				}

				if err == nil && got != want {
					err = violation("large result has byte sum %d, expected %d", got, want)
				}
				errs[i] = err
			})
		}

		readers.Wait()
		return errors.Join(errs...)
	}
}
