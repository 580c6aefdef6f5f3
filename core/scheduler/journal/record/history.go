package record

import "time"

// These tables hold the history that operators see. They lag behind the other records by
// a few seconds, but are consistent with each other.
var (
	// HistoryStart holds the time at which the history began, under the empty key.
	HistoryStart = newTable[time.Time]("history-start")

	// HistoryEvents holds the worker events and cluster changes, by decimal sequence number.
	HistoryEvents = newTable[HistoryEvent]("history-event")

	// ErrorGroups holds the groups of similar failures, by task prefix and cause.
	ErrorGroups = newTable[ErrorGroup]("history-error")

	// PrefixTotals holds the runs of all closed minutes, by task prefix.
	PrefixTotals = newTable[Total]("history-prefix")

	// WorkerTotals holds the runs of all closed minutes, by task prefix and worker.
	WorkerTotals = newTable[Total]("history-worker")

	// Minutes holds the runs of recent minutes, by decimal sequence number.
	Minutes = newTable[Minute]("history-minute")
)

// HistoryEvent is a worker event or a change to the cluster.
type HistoryEvent struct {
	Number  uint64    `msgpack:"number"`
	Time    time.Time `msgpack:"time"`
	Type    string    `msgpack:"type"`
	Worker  string    `msgpack:"worker,omitempty"`
	Address string    `msgpack:"address,omitempty"`
	By      string    `msgpack:"by,omitempty"`
	Text    string    `msgpack:"text"`
	Cause   string    `msgpack:"cause,omitempty"`
}

// ErrorGroup holds the failures of one task prefix with similar messages.
type ErrorGroup struct {
	Prefix     string    `msgpack:"prefix"`
	Cause      string    `msgpack:"cause"`
	Count      int64     `msgpack:"count"`
	Retried    int64     `msgpack:"retried,omitempty"`
	First      time.Time `msgpack:"first"`
	Last       time.Time `msgpack:"last"`
	Error      string    `msgpack:"error"`
	Traceback  string    `msgpack:"traceback,omitempty"`
	Dependents []string  `msgpack:"dependents,omitempty"` // as displayed
	Attempts   []Attempt `msgpack:"attempts"`             // oldest first
}

// Attempt is one failed run of a task.
type Attempt struct {
	Time    time.Time `msgpack:"time"`
	Key     string    `msgpack:"key"` // as displayed
	Number  int       `msgpack:"number"`
	Retried bool      `msgpack:"retried,omitempty"`
	Client  string    `msgpack:"client,omitempty"`
	Program string    `msgpack:"program,omitempty"`
	Worker  string    `msgpack:"worker,omitempty"`
	Address string    `msgpack:"address,omitempty"`
	Message string    `msgpack:"message"`
}

// Runs is the sum of some task runs.
type Runs struct {
	Count           int64   `msgpack:"count"`
	Failed          int64   `msgpack:"failed,omitempty"`
	ComputeSeconds  float64 `msgpack:"compute,omitempty"`
	LongestSeconds  float64 `msgpack:"longest,omitempty"`
	TransferSeconds float64 `msgpack:"transfer,omitempty"`
	DiskSeconds     float64 `msgpack:"disk,omitempty"`
	Bytes           int64   `msgpack:"bytes,omitempty"`
}

// Total holds the runs of a task prefix, on one worker or on all.
type Total struct {
	Prefix string  `msgpack:"prefix"`
	Worker string  `msgpack:"worker,omitempty"`
	Runs   Runs    `msgpack:"runs"`
	Last   float64 `msgpack:"last,omitempty"`   // Unix time of the last run
	Colour int     `msgpack:"colour,omitempty"` // index of the prefix's color
}

// Minute holds the runs that completed in one minute, or part of one.
type Minute struct {
	Number   uint64  `msgpack:"number"`
	First    float64 `msgpack:"first"` // Unix times of the first and last runs
	Last     float64 `msgpack:"last"`
	Open     bool    `msgpack:"open,omitempty"`     // its runs are not part of the totals yet
	Prefixes []Total `msgpack:"prefixes,omitempty"` // empty while it is open
	Workers  []Total `msgpack:"workers,omitempty"`  // empty once it is old
}
