package status

import "time"

// Exits holds the unexpected worker exits since the scheduler started.
type Exits struct {
	Count  int    `json:"count"`
	Latest []Exit `json:"latest"` // up to 100, newest first
}

// Exit describes an unexpected worker exit.
type Exit struct {
	Worker     string    `json:"worker"` // worker name
	Address    string    `json:"address"`
	Time       time.Time `json:"time"`
	SecondsAgo float64   `json:"seconds_ago"`

	// Reason is killed, out-of-memory, frozen, exited, replaced, host-lost, preempted,
	// connection-lost or given-up.
	Reason string `json:"reason"`
	Cause  string `json:"cause"` // human-readable description
}
