package service

import (
	"context"
	"sync"

	"github.com/gdask/gdask/sdk/helper/garbage"
)

// FreeMemoryWhenIdle returns memory to the OS after each burst of work, until stop is called.
func FreeMemoryWhenIdle(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { garbage.FreeWhenIdle(ctx) })

	return func() {
		cancel()
		wg.Wait()
	}
}
