//go:build !race && (amd64 || arm64)

// Excluded under the race detector, whose own memory use changes while a value is moved.

package sharedmemory

import (
	"os"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// A worker's memory monitor would kill it if a value were counted twice during a move,
// even briefly.
func TestMove_CountsOnce(t *testing.T) {
	releaseAll(t)
	const size = 64 << 20
	others := foreignSegment(t, size)
	value := pattern(size)

	charged := func() int64 {
		status, err := procfs.Self.Status()
		if err != nil {
			t.Error(err)
		}
		return status.Bytes("VmRSS") - ExternalBytes(os.Getpid(), status)
	}

	allowNoMore(t)
	debug.FreeOSMemory() // otherwise garbage is freed during the move
	before := charged()

	most := int64(0)
	moved := make(chan struct{})
	watched := make(chan struct{})
	go func() {
		defer close(watched)

		for done := false; !done; {
			select {
			case <-moved:
				done = true
			default:
			}
			most = max(most, charged())
		}
	}()

	c, err := Copy(value)
	close(moved)

	<-watched
	if err != nil || most-before > size/2 {
		t.Errorf("%d bytes counted, and %d while a value of %d moved, %v", before, most, size, err)
	}
	if after := charged(); after-before < -size/2 {
		t.Errorf("%d bytes counted, and %d after the value has moved", before, after)
	}
	runtime.KeepAlive([][]byte{others, value, c})
}
