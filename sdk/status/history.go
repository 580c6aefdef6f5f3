package status

import "time"

// History is a scheduler's record of activity. With a journal, it continues across restarts.
//
// A crash can lose its last two seconds. Thread activity, individual runs and restart counts are reset
// by a restart.
//
// It keeps totals for 2,000 task prefixes, and for 50,000 combinations of prefix and worker. It keeps
// 1,440 active minutes, or fewer if each has more than 34 prefixes. Thread activity has a resolution of
// one second for at least the last 15 minutes.
//
// Each cluster change records who requested it. Go clients report their program, user and host; other
// clients are identified by their client ID. The scheduler adds whatever it can verify: the user for a
// connection from its own machine, the name in the client's certificate, or the remote address.
type History struct {
	Since   time.Time     `json:"since"`
	Kinds   []KindHistory `json:"kinds"`   // task prefixes, by compute time, descending
	Minutes []Minute      `json:"minutes"` // minutes in which runs completed, oldest first
	Events  []Event       `json:"events"`  // oldest first
}

// Runs holds aggregate statistics for completed task runs.
type Runs struct {
	Count           int64   `json:"count"`  // includes failed runs
	Failed          int64   `json:"failed"` // includes attempts that were retried
	ComputeSeconds  float64 `json:"compute_seconds"`
	LongestSeconds  float64 `json:"longest_seconds"`
	TransferSeconds float64 `json:"transfer_seconds"` // time fetching inputs from other workers
	DiskSeconds     float64 `json:"disk_seconds"`     // time spilling and unspilling values
	Bytes           int64   `json:"bytes"`            // total result size
}

// Add adds o to r.
func (r *Runs) Add(o *Runs) {
	r.Count += o.Count
	r.Failed += o.Failed
	r.ComputeSeconds += o.ComputeSeconds
	r.LongestSeconds = max(r.LongestSeconds, o.LongestSeconds)
	r.TransferSeconds += o.TransferSeconds
	r.DiskSeconds += o.DiskSeconds
	r.Bytes += o.Bytes
}

// MeanSeconds returns the mean compute time per run.
func (r Runs) MeanSeconds() float64 { return r.ComputeSeconds / float64(max(r.Count, 1)) }

// NamedRuns holds the runs of one task prefix or one worker.
type NamedRuns struct {
	Name string `json:"name"`
	Runs Runs   `json:"runs"`
}

// KindHistory holds the runs of one task prefix.
type KindHistory struct {
	Name    string      `json:"name"`
	Runs    Runs        `json:"runs"`
	Workers []NamedRuns `json:"workers"` // by worker name, including workers that have left
}

// Minute holds the runs that completed in one wall-clock minute.
type Minute struct {
	Start time.Time   `json:"start"`
	Kinds []NamedRuns `json:"kinds"`
}

// Event is a lifecycle event of a worker, a client or the scheduler, or a change made to the cluster.
type Event struct {
	Time    time.Time `json:"time"`
	Type    EventType `json:"type"`
	Worker  string    `json:"worker"`  // worker name; empty if not about a single worker
	Address string    `json:"address"` // worker address
	By      string    `json:"by"`      // who made the change, if anyone
	Text    string    `json:"text"`    // human-readable description, excluding By

	// Cause classifies a death or a replacement like [Exit.Reason], and is "crashed" for a
	// scheduler restart after a crash. It is empty for other events.
	Cause string `json:"cause"`
}

// EventType identifies the type of an Event.
type EventType string

// Event types.
const (
	WorkerJoined  EventType = "worker-joined"
	WorkerLeft    EventType = "worker-left"
	WorkerLost    EventType = "worker-lost" // the connection was lost; the worker may reconnect
	WorkerDied    EventType = "worker-died"
	WorkerPaused  EventType = "worker-paused"
	WorkerResumed EventType = "worker-resumed"
	ProgramDied   EventType = "program-died" // a worker's program host died
	ClientLost    EventType = "client-lost"  // a client lost its connection
	ClientBack    EventType = "client-back"  // it reconnected
	Scaled        EventType = "scaled"
	Retired       EventType = "retired"
	Restarted     EventType = "restarted"
	Cancelled     EventType = "cancelled"
	BatchChanged  EventType = "batch"      // a batch was submitted, resumed, retried or cancelled
	Recovered     EventType = "recovered"  // a new scheduler continued from the journal
	StateLost     EventType = "state-lost" // something did not survive a scheduler restart

	LinkBroken  EventType = "link-broken"  // a worker cannot reach another
	LinkCleared EventType = "link-cleared" // the link healed, or has not been used for a while
)

// IsDeath reports whether t indicates that a process exited unexpectedly, or appears to have.
func (t EventType) IsDeath() bool { return t == WorkerDied || t == WorkerLost || t == ProgramDied }

// Errors holds the task failures in the history.
type Errors struct {
	Groups []ErrorGroup `json:"groups"` // most recent failure first
}

// ErrorGroup holds the failures of one task prefix whose messages are identical except
// for words that contain digits. Exit codes and signal numbers must be equal.
//
// Only the first line of each message is compared. Failed attempts that were retried are included.
type ErrorGroup struct {
	Kind      string    `json:"kind"`
	Count     int64     `json:"count"`   // number of failed attempts
	Retried   int64     `json:"retried"` // number of those that were retried
	First     time.Time `json:"first"`
	Last      time.Time `json:"last"`
	Error     string    `json:"error"`     // full message of the latest failure
	Traceback string    `json:"traceback"` // traceback of the latest failure

	// Dependents lists the first few tasks that failed as a result.
	Dependents []string  `json:"dependents"`
	Latest     []Attempt `json:"latest"` // up to 20, newest first
}

// Attempt describes one failed run of a task.
type Attempt struct {
	Time    time.Time `json:"time"`
	Key     string    `json:"key"`
	Number  int       `json:"attempt"` // 1 for the task's first run
	Retried bool      `json:"retried"` // the task was retried
	Client  string    `json:"client"`  // submitting client; empty if unknown
	Program string    `json:"program"` // client's program, user and process, if reported
	Worker  string    `json:"worker"`  // worker name; empty if the task never ran
	Address string    `json:"address"` // worker address
	Message string    `json:"message"` // first line of the error
}
