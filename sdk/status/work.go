package status

// Progress counts the tasks of the current work. Each task counts once, however often it runs.
type Progress struct {
	Tasks   int `json:"tasks"` // excludes cancelled tasks
	Done    int `json:"done"`  // includes tasks whose results were released
	Erred   int `json:"erred"`
	Running int `json:"running"` // assigned to workers, and at most one per thread
}

// Work is the progress since the cluster was last idle. An idle cluster reports its last work.
type Work struct {
	Tasks          int     `json:"tasks"` // the counts are the sums of all prefixes' Progress
	Done           int     `json:"done"`
	Erred          int     `json:"erred"`
	Running        int     `json:"running"`
	ElapsedSeconds float64 `json:"elapsed_seconds"`
	SecondsLeft    float64 `json:"seconds_left"` // estimate; 0 if unknown

	// Guess is true if most of SecondsLeft is for task prefixes that have not run yet.
	Guess bool `json:"guess"`
}

// Program is a client or batch that has unfinished tasks.
type Program struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Threads int    `json:"threads"` // in use; estimated if workers hold more tasks than they have threads
	Queued  int    `json:"queued"`  // unfinished tasks that are not running
}
