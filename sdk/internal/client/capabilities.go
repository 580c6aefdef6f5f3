package client

import (
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// capabilities is what a scheduler supports. It is read once for each connection.
type capabilities struct {
	isGDask            bool          // Dask's scheduler rejects unknown fields, and has no Go tasks
	confirms           bool          // it confirms messages; see [never]
	repeatsGenerations bool          // it repeats a generation before anything that it reports afterwards
	savesGenerations   bool          // it also has a journal, and confirms what that holds
	recognizesRepeats  bool          // coordination requests get IDs
	revokes            bool          // it waits until lock holders are cancelled
	lockGrace          time.Duration // see wire.StreamStart; 0 in process, where nothing can interrupt the connection
}

func readCapabilities(conn *wire.Conn, start *wire.StreamStart) capabilities {
	c := capabilities{isGDask: conn.Peer().GDask, repeatsGenerations: start.Generations, revokes: start.LockGrace > 0}
	c.confirms = c.isGDask && !conn.ByReference()
	if c.revokes && c.confirms {
		c.lockGrace = time.Duration(start.LockGrace * float64(time.Second))
	}

	hasJournal := !start.Epoch.IsZero()
	c.savesGenerations = c.repeatsGenerations && hasJournal && c.confirms
	c.recognizesRepeats = hasJournal || c.lockGrace > 0
	return c
}
