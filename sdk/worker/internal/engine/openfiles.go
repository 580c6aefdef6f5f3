package engine

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"
)

// maxTimeWithoutFiles is how long a worker process may be out of file descriptors before
// it exits. In that state it cannot accept connections, so peers would block on its
// results. Restarting releases any files leaked by tasks.
const maxTimeWithoutFiles = 5 * time.Second

// fileWatch detects file descriptor exhaustion.
type fileWatch struct {
	since time.Time // when descriptors ran out, or zero
}

// check returns an error if file descriptors have been exhausted for too long.
func (f *fileWatch) check(now time.Time) error {
	file, err := os.Open(os.DevNull)
	if err == nil {
		_ = file.Close()
	}

	switch {
	case !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE):
		f.since = time.Time{}
	case f.since.IsZero():
		f.since = now
	case now.Sub(f.since) >= maxTimeWithoutFiles:
		return fmt.Errorf("worker: unable to accept connections for %v: %w; "+
			"close the files that tasks open, or raise the limit (ulimit -n)",
			now.Sub(f.since).Round(time.Second), err)
	}

	return nil
}
