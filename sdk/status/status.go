// Package status defines the snapshot of a cluster's state that is shown on the dashboard
// and to operators.
//
// The status, the dashboard and /metrics name at most 2,000 task prefixes, preferring those with
// the most tasks and then the most recent ones, and combine the rest as (others).
//
// # Control characters
//
// Keys, errors and the names of workers, clients and plugins can contain any characters. Commands,
// progress bars, logs and the dashboard show control characters, line separators, bidirectional
// controls and invalid UTF-8 as escapes such as \x1b, \u202e and \xff. Other non-ASCII text is
// unchanged.
//
//   - Tables and progress bars: a newline in a name is shown as \n.
//   - Logs, tracebacks and error messages: lines after the first are indented.
//   - --json and JSON logs: \u escapes that decode to the original text; invalid UTF-8 becomes U+FFFD.
//   - /metrics: a label value with such characters is quoted like a Go string, so different names
//     remain different series.
//   - What tasks print: tabs and colors are kept, a carriage return starts a new line, and other
//     controls are escaped.
//   - gdask logs --output: the process's lines have no prefix, and colors are escaped too.
//
// gdask does not change output that bypasses it. This applies to tasks in your own process or on a
// Python program's LocalCluster, to Dask's client, and to the program under gdask run.
package status

import (
	"fmt"
	"strings"
)

// CommandClient is the client name used by commands such as `gdask status`. It appears in
// their client IDs.
const CommandClient = "command"

// Cluster is the state of a whole cluster. Its JSON field names are stable.
type Cluster struct {
	Name        string   `json:"name"` // empty for a standalone scheduler
	Address     string   `json:"address"`
	Dashboard   string   `json:"dashboard"`      // status page URL; empty if disabled
	Version     string   `json:"version"`        // gdask version
	Build       string   `json:"build"`          // the scheduler's build of gdask
	TimeSeconds float64  `json:"time_seconds"`   // Unix time on the scheduler's clock
	Uptime      float64  `json:"uptime_seconds"` // scheduler uptime
	Threads     int      `json:"threads"`        // total across all workers
	Clients     int      `json:"clients"`
	Saturation  float64  `json:"saturation"`           // fraction of time the scheduler's loop is busy, from 0 to 1
	LongestTurn float64  `json:"longest_turn_seconds"` // longest time spent on one message batch
	ResultBytes int64    `json:"result_bytes"`         // total size of all results
	Finished    int64    `json:"finished"`             // successful task runs in the history
	Tasks       Tasks    `json:"tasks"`
	Workers     []Worker `json:"workers"`
	Exits       Exits    `json:"unexpected_exits"`  // unexpected worker exits
	Pools       []Pool   `json:"pools"`             // empty for a standalone scheduler
	Plugins     []Plugin `json:"plugins,omitempty"` // the admission and comm plugins that run
	Prefixes    []Prefix `json:"prefixes"`          // top 50, unfinished first; includes prefixes whose tasks were forgotten
	Reasons     []Reason `json:"reasons"`           // bottlenecks and problems, most severe first
	Events      []Event  `json:"events"`            // last 20 events and last 20 crashes, newest first

	// TasksPerSecond is the rate of completed runs, averaged over the last three seconds.
	TasksPerSecond float64  `json:"tasks_per_second"`
	Journal        *Journal `json:"journal"` // null if the scheduler has none

	// Batches holds up to 20 batches: the oldest unsettled ones, then the most recent others.
	Batches []Batch `json:"batches"`

	Work     Work      `json:"work"`
	Programs []Program `json:"programs"`

	// ShareSeconds is the length of the period of work that Reasons and each prefix's RecentShare describe.
	ShareSeconds float64 `json:"share_seconds"`
}

// Journal is the state of the journal that lets a scheduler continue after a restart.
type Journal struct {
	Directory string `json:"directory"`
	Bytes     int64  `json:"bytes"` // total size of its files

	// Problem is the reason that changes are not being saved, such as a full disk, with the
	// next step. It is empty if they are being saved.
	Problem        string  `json:"problem"`
	ProblemSeconds float64 `json:"problem_seconds"` // how long the problem has lasted

	// AbsentWorkers names the workers that recovered tasks are waiting for after a restart.
	AbsentWorkers []string `json:"absent_workers"`
}

// Tasks holds task counts keyed by Dask's state names: released, waiting, no-worker,
// queued, processing, memory and erred.
type Tasks map[string]int

// Unfinished returns the number of tasks that are pending or running.
func (t Tasks) Unfinished() int { return t["waiting"] + t["no-worker"] + t["queued"] + t["processing"] }

// Total returns the total number of tasks.
func (t Tasks) Total() (n int) {
	for _, m := range t {
		n += m
	}
	return n
}

// Worker is the state of one worker.
type Worker struct {
	Address string `json:"address"`
	Name    string `json:"name"`
	Status  string `json:"status"` // a Dask worker status, such as running, paused or closing_gracefully

	// DrainReason says why the worker is finishing its tasks in order to leave. It is empty if it is not.
	DrainReason string `json:"drain_reason,omitempty"`

	// Build is the build of gdask that the worker's engine comes from. It is empty for Dask
	// workers.
	Build string `json:"build"`

	// Class and ClassVersion identify the worker class. Built-in classes report the gdask
	// version. Both are empty if the worker does not report them, as is the case for Dask
	// workers.
	Class        string  `json:"class"`
	ClassVersion string  `json:"class_version"`
	Threads      int     `json:"threads"`
	CPU          float64 `json:"cpu_percent"` // percentage of one core
	Memory       int64   `json:"memory_bytes"`
	MemoryLimit  int64   `json:"memory_limit_bytes"` // 0 means no limit
	Processing   int     `json:"processing"`         // number of assigned tasks
	InMemory     int     `json:"in_memory"`          // number of results held
	Silent       float64 `json:"silent_seconds"`     // time since the last message

	// Unresponsive is true if Silent is longer than usual. The worker may be hung or
	// unreachable.
	Unresponsive bool  `json:"unresponsive"`
	Restarts     int   `json:"restarts"`  // number of restarts after an unexpected exit
	LastExit     *Exit `json:"last_exit"` // most recent unexpected exit; null if none

	// Absent is true if the worker's host is silent or its connection has broken. The scheduler keeps its
	// tasks and results until it returns or scheduler.worker-grace has passed.
	Absent bool `json:"absent,omitempty"`

	// DiskProblem is the reason the worker cannot spill results, such as a full disk. It
	// is empty if spilling works.
	DiskProblem string `json:"disk_problem"`

	// SilentPython is how long the worker's Python process has been unresponsive, for
	// example because a task is holding the GIL. It is empty while the process is
	// responsive.
	SilentPython string `json:"silent_python"`

	// OverdueFunctions lists the tasks that timed out but whose functions are still
	// running. It is empty if there are none.
	OverdueFunctions string `json:"overdue_functions"`

	// RuntimeProblem names the runtimes that the worker could not start, with the reasons.
	// It is empty if there are none.
	RuntimeProblem string `json:"runtime_problem"`

	// Environment is what the worker's Python process serves: "own", or the ID of an environment that a
	// client sent. It is empty until the first Python task. SwitchingTo is its next value, if that is decided.
	Environment     string `json:"environment,omitempty"`
	EnvironmentName string `json:"environment_name,omitempty"` // the project of a sent environment, if known
	SwitchingTo     string `json:"switching_to,omitempty"`

	// Managed is the size of the results in memory, and Unmanaged is the rest of Memory.
	// Spilled is the in-memory size of the results that were spilled to disk.
	Managed   int64   `json:"managed_bytes"`
	Unmanaged int64   `json:"unmanaged_bytes"`
	Spilled   int64   `json:"spilled_bytes"`
	Occupancy float64 `json:"occupancy_seconds"` // expected run time of the assigned tasks

	// Slowdown is the worker's recent run time relative to other workers on the same task
	// prefixes, or 0 if unknown. Slow is true if the slowdown is large and statistically
	// significant.
	Slowdown float64 `json:"slowdown"`
	Slow     bool    `json:"slow"`
}

// DescribeClasses returns the worker's classes with their versions for display, such as
// "audit 1.0.0, gpu 2.1.0".
func (w *Worker) DescribeClasses() string {
	classes := strings.Split(w.Class, ",")
	for i, version := range strings.Split(w.ClassVersion, ",") {
		if i < len(classes) && version != "" {
			classes[i] += " " + version
		}
	}
	return strings.Join(classes, ", ")
}

// DescribeEnvironment returns the worker's environment for display, or "" if it has none yet.
func (w *Worker) DescribeEnvironment() string {
	text := fmt.Sprintf("%.12s", w.Environment)
	if w.EnvironmentName != "" {
		text = fmt.Sprintf("%s (%s)", w.EnvironmentName, text)
	}
	if w.SwitchingTo != "" {
		text += fmt.Sprintf(", switching to %.12s", w.SwitchingTo)
	}
	return text
}

// Prefix is the state of a task prefix: all tasks whose keys start with the same name,
// typically the name of their function.
type Prefix struct {
	Name     string   `json:"name"`
	Tasks    Tasks    `json:"tasks"`
	Finished int64    `json:"finished"` // successful runs in the history
	Progress Progress `json:"progress"` // its part of the current work
	Runs     Runs     `json:"runs"`     // totals of the whole history

	// Share is the prefix's fraction of compute time in the last 15 minutes of work, from 0 to 1.
	Share       float64 `json:"share"`
	ResultBytes int64   `json:"result_bytes"` // size of the results currently held by workers

	// SecondsLeft estimates when this prefix finishes. It is null if the prefix has no tasks
	// left that can run, or if none has succeeded yet.
	SecondsLeft *float64 `json:"seconds_left"`
	Inputs      []string `json:"inputs"` // task prefixes that it depends on
	Colour      int      `json:"colour"` // color index used on all pages; -1 until a task has started

	// RecentShare is like Share, for the shorter period of Cluster.ShareSeconds.
	RecentShare float64 `json:"recent_share"`

	// WorkSecondsLeft is Work.SecondsLeft, the estimate for all prefixes together. It is null
	// if this prefix has finished, or if there is no estimate.
	WorkSecondsLeft *float64 `json:"work_seconds_left"`
}
