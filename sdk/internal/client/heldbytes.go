package client

import (
	"runtime"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
)

// A future that the program has dropped is released by the garbage collector, which sees only its few bytes in this
// process. The client therefore starts a collection whenever the results behind its futures have grown.
const (
	minHeldGrowth = 32 << 20

	// collectionPause limits the share of time spent on those collections, which take long if the program has a large heap.
	collectionPause = 20
)

// heldBytes is the total size of the results that a client has futures for. It is guarded by Client.mu.
type heldBytes struct {
	total  int64
	lowest int64         // since the latest request for a collection
	grew   chan struct{} // capacity 1; requests one
}

func (h *heldBytes) add(delta int64) {
	h.total += delta
	h.lowest = min(h.lowest, h.total)

	if h.total-h.lowest >= max(h.lowest/4, minHeldGrowth) {
		h.lowest = h.total
		signal(h.grew)
	}
}

// collectDropped runs the requested collections until the client closes.
func (c *Client) collectDropped() {
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-c.keys.held.grew:
		}

		start := time.Now()
		runtime.GC()
		_ = wait.Sleep(c.ctx, collectionPause*time.Since(start))
	}
}
