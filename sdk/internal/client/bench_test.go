package client

import (
	"strconv"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// BenchmarkTask measures the client's per-task overhead: submitting a task, handling its
// completion message, and releasing it.
func BenchmarkTask(b *testing.B) {
	c := &Client{keys: newKeyStates()}
	const batch = 1024
	defs := make([]wire.TaskDef, 0, b.N)
	updates := make([]wire.Msg, 0, b.N)
	for i := range b.N {
		k := wire.StrKey("noop-" + strconv.Itoa(i))
		defs = append(defs, wire.TaskDef{Key: k})
		updates = append(updates, &wire.KeyInMemory{Key: k, Workers: []string{"inproc://1/2/3"}})
	}

	var slabs [][]Future
	b.ReportAllocs()
	b.ResetTimer()

	for i := 0; i < b.N; i += batch {
		slabs = append(slabs, c.Submit(Graph{Tasks: defs[i:min(i+batch, b.N)]}))
		c.link.outbox.messages = c.link.outbox.messages[:0]
	}

	for _, m := range updates {
		if err := c.handle(nil, m); err != nil {
			b.Fatal(err)
		}
	}

	for _, fs := range slabs {
		if fs[0].Status() != Finished {
			b.Fatal("not finished")
		}
		ReleaseAll(fs)
	}
}
