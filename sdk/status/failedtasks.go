package status

import "time"

// FailedTasks lists the most recent task failures, newest first.
type FailedTasks struct {
	Tasks []FailedTask `json:"failed_tasks"`
}

// FailedTask describes a failed task. The program that submitted it may have exited since.
type FailedTask struct {
	Key             string    `json:"key"`
	Time            time.Time `json:"time"`
	Client          string    `json:"client"` // submitting client; empty if unknown
	ClientConnected bool      `json:"client_connected"`
	Workers         []string  `json:"workers"` // workers on which it failed, or that died running it
	Error           string    `json:"error"`
	Traceback       string    `json:"traceback"`
	Dependents      []string  `json:"dependents"` // first few tasks that failed because of this one
	Forgotten       bool      `json:"forgotten"`  // the scheduler no longer knows the task
}
