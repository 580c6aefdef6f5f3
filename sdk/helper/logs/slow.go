package logs

import (
	"sync"
	"time"
)

// WhenSlow calls report once after the given delay, unless done is called first. The caller
// must call done, which waits for any call to report to return.
func WhenSlow(after time.Duration, report func()) (done func()) {
	stop := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		timer := time.NewTimer(after)
		defer timer.Stop()
		select {
		case <-timer.C:
			report()
		case <-stop:
		}
	})

	return func() {
		close(stop)
		running.Wait()
	}
}
