package logs

import (
	"sync"
	"time"
)

// WhenSlow calls say once after the given delay, unless done is called first. The caller
// must call done, which waits for any call to say to return.
func WhenSlow(after time.Duration, say func()) (done func()) {
	ended := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		timer := time.NewTimer(after)
		defer timer.Stop()
		select {
		case <-timer.C:
			say()
		case <-ended:
		}
	})

	return func() {
		close(ended)
		running.Wait()
	}
}
