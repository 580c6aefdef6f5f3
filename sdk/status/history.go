package status

import "time"

// History is what a scheduler remembers of the time since its start.
type History struct {
	Since   time.Time     `json:"since"`
	Kinds   []KindHistory `json:"kinds"`   // those with the most compute time first
	Minutes []Minute      `json:"minutes"` // in which runs have ended, oldest first
	Events  []Event       `json:"events"`  // oldest first
}

// Runs sums up runs of tasks that have ended.
type Runs struct {
	Count           int64   `json:"count"`  // with those that have failed
	Failed          int64   `json:"failed"` // also attempts after which the task ran again
	ComputeSeconds  float64 `json:"compute_seconds"`
	LongestSeconds  float64 `json:"longest_seconds"`
	TransferSeconds float64 `json:"transfer_seconds"` // in which their inputs came from other workers
	DiskSeconds     float64 `json:"disk_seconds"`     // in which values were read from disk or written there
	Bytes           int64   `json:"bytes"`            // of their results
}

// Add adds other runs.
func (r *Runs) Add(o *Runs) {
	r.Count += o.Count
	r.Failed += o.Failed
	r.ComputeSeconds += o.ComputeSeconds
	r.LongestSeconds = max(r.LongestSeconds, o.LongestSeconds)
	r.TransferSeconds += o.TransferSeconds
	r.DiskSeconds += o.DiskSeconds
	r.Bytes += o.Bytes
}

// MeanSeconds is the compute time of an average run.
func (r Runs) MeanSeconds() float64 { return r.ComputeSeconds / float64(max(r.Count, 1)) }

// NamedRuns are the runs of one kind of task, or those on one worker.
type NamedRuns struct {
	Name string `json:"name"`
	Runs Runs   `json:"runs"`
}

// KindHistory has the runs of one kind of task.
type KindHistory struct {
	Name    string      `json:"name"`
	Runs    Runs        `json:"runs"`
	Workers []NamedRuns `json:"workers"` // by their names, also those that have left
}

// Minute has the runs that have ended in one minute of the clock.
type Minute struct {
	Start time.Time   `json:"start"`
	Kinds []NamedRuns `json:"kinds"`
}

// Event is something that happened to a worker, or a change that somebody has made.
type Event struct {
	Time    time.Time `json:"time"`
	Type    EventType `json:"type"`
	Worker  string    `json:"worker"`  // its name; "" when the event is not about one worker
	Address string    `json:"address"` // of that worker
	By      string    `json:"by"`      // who has made the change; "" when nobody has
	Text    string    `json:"text"`    // a sentence for people, without By
}

// EventType says what has happened.
type EventType string

// The types of events.
const (
	WorkerJoined  EventType = "worker-joined"
	WorkerLeft    EventType = "worker-left"
	WorkerLost    EventType = "worker-lost" // its connection has ended, and it may come back
	WorkerDied    EventType = "worker-died"
	WorkerPaused  EventType = "worker-paused"
	WorkerResumed EventType = "worker-resumed"
	ProgramDied   EventType = "program-died" // the process in which a worker ran the functions of a program
	Scaled        EventType = "scaled"
	Retired       EventType = "retired"
	Restarted     EventType = "restarted"
	Cancelled     EventType = "cancelled"
)

// IsDeath reports whether a process has ended, or seems to, without being asked.
func (t EventType) IsDeath() bool { return t == WorkerDied || t == WorkerLost || t == ProgramDied }

// Errors are the failures of tasks since the start of the scheduler.
type Errors struct {
	Groups []ErrorGroup `json:"groups"` // the one with the latest failure first
}

// ErrorGroup has the failures of one kind of task whose messages differ only in words with digits.
type ErrorGroup struct {
	Kind      string    `json:"kind"`
	Count     int64     `json:"count"`   // of failed attempts
	Retried   int64     `json:"retried"` // those of them after which the task ran again
	First     time.Time `json:"first"`
	Last      time.Time `json:"last"`
	Error     string    `json:"error"`     // the whole text of the latest failure
	Traceback string    `json:"traceback"` // of the same
	// Dependents are the first tasks that have failed because of that.
	Dependents []string  `json:"dependents"`
	Latest     []Attempt `json:"latest"` // up to 20, newest first
}

// Attempt is one failure of a task.
type Attempt struct {
	Time    time.Time `json:"time"`
	Key     string    `json:"key"`
	Number  int       `json:"attempt"` // 1 for the first run of the task
	Retried bool      `json:"retried"` // the task ran again
	Client  string    `json:"client"`  // that has submitted it; "" if that is unknown
	Program string    `json:"program"` // of that client, with its user and process; "" if it has not told them
	Worker  string    `json:"worker"`  // its name; "" when the task has not run
	Address string    `json:"address"` // of that worker
	Message string    `json:"message"` // the first line of the error
}
