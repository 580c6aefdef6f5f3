// Package status describes what a cluster does at a moment, as its dashboard and its operators see it.
package status

// CommandClient is the name of the clients of commands such as `gdask status`, which is a part of
// their IDs.
const CommandClient = "command"

// Cluster is the state of a whole cluster. The names of the JSON fields do not change.
type Cluster struct {
	Name        string   `json:"name"` // "" when the scheduler was started alone
	Address     string   `json:"address"`
	Dashboard   string   `json:"dashboard"`      // address of the status page; "" when there is none
	Version     string   `json:"version"`        // of gdask
	TimeSeconds float64  `json:"time_seconds"`   // Unix time by the scheduler's clock
	Uptime      float64  `json:"uptime_seconds"` // of the scheduler
	Threads     int      `json:"threads"`        // of all workers
	Clients     int      `json:"clients"`
	Saturation  float64  `json:"saturation"`           // busy share of the scheduler's loop, from 0 to 1
	LongestTurn float64  `json:"longest_turn_seconds"` // time that the longest batch of messages took
	ResultBytes int64    `json:"result_bytes"`         // size of all results
	Finished    int64    `json:"finished"`             // successful runs of tasks since the start
	Tasks       Tasks    `json:"tasks"`
	Workers     []Worker `json:"workers"`
	Exits       Exits    `json:"unexpected_exits"` // of workers
	Pools       []Pool   `json:"pools"`            // none when the scheduler was started alone
	Prefixes    []Prefix `json:"prefixes"`         // the 50 with most tasks, unfinished ones first; also those whose tasks are forgotten
	Reasons     []Reason `json:"reasons"`          // why the work is not faster, the most urgent first
	Events      []Event  `json:"events"`           // the latest 20, and the latest 20 deaths; newest first
	// TasksPerSecond is how many runs have ended in each of the last three seconds.
	TasksPerSecond float64 `json:"tasks_per_second"`
}

// Tasks has numbers of tasks by Dask's names of their states: released, waiting, no-worker, queued, processing, memory and
// erred.
type Tasks map[string]int

// Unfinished returns the number of tasks that have to run.
func (t Tasks) Unfinished() int { return t["waiting"] + t["no-worker"] + t["queued"] + t["processing"] }

// Total returns the number of all tasks.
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
	Status  string `json:"status"` // running, paused, closing_gracefully or another one of Dask's
	// Class is the name of the worker's class, and ClassVersion the version of that, or of gdask for builtin ones; "" when the worker does not
	// tell them, as Dask's own.
	Class        string  `json:"class"`
	ClassVersion string  `json:"class_version"`
	Threads      int     `json:"threads"`
	CPU          float64 `json:"cpu_percent"` // of one core
	Memory       int64   `json:"memory_bytes"`
	MemoryLimit  int64   `json:"memory_limit_bytes"` // 0 is no limit
	Processing   int     `json:"processing"`         // tasks that it has to run
	InMemory     int     `json:"in_memory"`          // results that it holds
	Silent       float64 `json:"silent_seconds"`     // since its last message
	// Unresponsive says that Silent is longer than usual: the worker may be frozen, or cannot be reached.
	Unresponsive bool  `json:"unresponsive"`
	Restarts     int   `json:"restarts"`  // how often it has ended unexpectedly and was started again
	LastExit     *Exit `json:"last_exit"` // the latest of these ends; null when there was none
	// DiskProblem says why the worker cannot write results to disk, such as that it is full; ""
	// while it can.
	DiskProblem string `json:"disk_problem"`
	// SilentPython says for how long the worker's process for Python tasks has not answered, as when a task holds the
	// interpreter lock; "" while it answers.
	SilentPython string `json:"silent_python"`
	// OverdueFunctions lists tasks that have failed because their timeout had passed, and whose
	// functions still run; "" if there are none.
	OverdueFunctions string `json:"overdue_functions"`
	// Managed is the size of the results in its memory, Unmanaged the rest of Memory, and Spilled the size that the results
	// on disk had in memory.
	Managed   int64   `json:"managed_bytes"`
	Unmanaged int64   `json:"unmanaged_bytes"`
	Spilled   int64   `json:"spilled_bytes"`
	Occupancy float64 `json:"occupancy_seconds"` // of work that its tasks are expected to take
	// Slowdown is how many times as long as the other workers it has lately taken for the same kinds of tasks; 0 when that is
	// not known. Slow says that this is much, and no chance.
	Slowdown float64 `json:"slowdown"`
	Slow     bool    `json:"slow"`
}

// Prefix is a kind of task: all whose keys begin with the same name, such as that of their function.
type Prefix struct {
	Name     string `json:"name"`
	Tasks    Tasks  `json:"tasks"`
	Finished int64  `json:"finished"` // successful runs since the start
	Runs     Runs   `json:"runs"`     // since the start
	// Share is its part of the compute time in the last 15 minutes with work, from 0 to 1.
	Share       float64  `json:"share"`
	ResultBytes int64    `json:"result_bytes"` // of the results that workers hold now
	SecondsLeft *float64 `json:"seconds_left"` // estimated; null when it has no unfinished tasks, or none has run
	Inputs      []string `json:"inputs"`       // the kinds that it depends on
	Colour      int      `json:"colour"`       // its number on all pages; -1 while no task has begun
}
