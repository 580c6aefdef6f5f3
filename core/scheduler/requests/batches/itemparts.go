package batches

import (
	"fmt"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler/batch"
)

// partTimeout is how long an incomplete list waits for its next part.
const partTimeout = 2 * time.Minute

// uploads holds the incomplete lists, by the ID of their request.
type uploads struct{ byID sync.Map }

type upload struct {
	mu     sync.Mutex
	rows   []byte
	expiry *time.Timer
}

// add takes a part of a list, and returns the number of bytes that are missing. If there are
// none, r has the whole list.
func (u *uploads) add(r *batch.SubmitRequest) (missing int, err error) {
	part := r.Part
	if part == nil {
		return 0, nil
	}
	if part.Total < 0 || part.Total > batch.MaxItemBytes {
		return 0, fmt.Errorf("invalid request: a list of %d bytes; the limit is %d", part.Total, batch.MaxItemBytes)
	}

	id := r.ID
	entry, _ := u.byID.LoadOrStore(id, new(upload))
	list := entry.(*upload)
	list.mu.Lock()
	defer list.mu.Unlock()

	if list.expiry == nil {
		list.expiry = time.AfterFunc(partTimeout, func() { u.byID.Delete(id) })
	}
	if part.Offset == len(list.rows) { // otherwise it is a repetition, or follows parts that were lost
		list.rows = batch.AppendPart(list.rows, r.Items.Rows, part.Total)
	}
	if len(list.rows) < part.Total {
		list.expiry.Reset(partTimeout)
		return part.Total - len(list.rows), nil
	}

	list.expiry.Stop()
	u.byID.Delete(id)
	r.Items.Rows = list.rows
	return 0, nil
}
