package batch

import (
	"fmt"

	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// Unfinished is what closing the cluster would take from the batches.
type Unfinished struct {
	Tasks    int
	Active   []wire.Key // of the attempts that are queued or running
	Advances bool       // a batch continues whether or not those can run
	Problem  string     // why a batch starts no tasks until a user intervenes
}

// Unfinished returns the tasks that have not finished and were not cancelled.
func (m *Machine) Unfinished() (u Unfinished) {
	for _, b := range m.sorted() {
		switch {
		case b.state(0) == status.BatchBlocked:
			u.Problem = fmt.Sprintf("%s must run after %s, which has failed or cancelled tasks", b.title(), b.blocker().title())
		case b.settled:
			continue
		case b.held:
			u.Problem = fmt.Sprintf("%s was submitted in job %s, and continues only if it is submitted again", b.title(), b.job)
		case len(b.awaits) == 0 && (len(b.active) == 0 || b.hasOwnJobs):
			u.Advances = true
		}

		u.Tasks += max(b.unfinished(), 1) // the last results are still being stored
		for index, a := range b.active {
			if a.job == nil {
				u.Active = append(u.Active, b.activeKey(index))
			}
		}
	}
	return u
}
