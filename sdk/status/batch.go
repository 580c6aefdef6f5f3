package status

import "time"

// The states of a [Batch].
const (
	BatchWaiting   = "waiting"   // the batches in After have not finished
	BatchBlocked   = "blocked"   // a batch in After has failed or cancelled tasks
	BatchQueued    = "queued"    // no task is running
	BatchRunning   = "running"   // some tasks are running
	BatchDone      = "done"      // all tasks succeeded
	BatchFailed    = "failed"    // all tasks have finished, and some failed
	BatchCancelled = "cancelled" // some tasks were cancelled, and none failed
)

// Batch is the progress of a batch from `gdask submit`. It includes neither the command nor
// any output, so it is safe to show to read-only users.
type Batch struct {
	Number  int64    `json:"number"`
	Name    string   `json:"name"`  // for an unnamed batch, the name of its command or runtime
	Named   bool     `json:"named"` // Name refers to this batch in commands
	Runtime string   `json:"runtime"`
	State   string   `json:"state"`
	After   []string `json:"after"`  // names or numbers of the batches that it still waits for
	Reason  string   `json:"reason"` // why no worker can run its tasks, or why it was cancelled; usually empty
	Prefix  string   `json:"prefix"` // task prefix of its tasks

	Tasks     int `json:"tasks"`
	Done      int `json:"done"`
	Failed    int `json:"failed"`
	Cancelled int `json:"cancelled"`
	Running   int `json:"running"`

	// Dropped counts the tasks whose items were missing from a resubmitted list. They keep their indexes,
	// but are not among the tasks above.
	Dropped int `json:"dropped,omitempty"`

	// KilledLeftovers counts the finished tasks whose commands left processes behind that were killed.
	KilledLeftovers int `json:"killed_leftovers,omitempty"`

	// Stopping counts the cancelled or queued tasks whose last run may not be over yet.
	Stopping int `json:"stopping,omitempty"`

	Submitted time.Time `json:"submitted"`
	Finished  time.Time `json:"finished,omitzero"`

	// SecondsLeft estimates the remaining time. It is 0 if there is no estimate.
	SecondsLeft float64 `json:"seconds_left"`
}

// Settled reports whether nothing more will happen to the batch unless a user retries it or
// a batch that it waits for.
func (b *Batch) Settled() bool {
	return b.State == BatchDone || b.State == BatchFailed || b.State == BatchCancelled || b.State == BatchBlocked
}
