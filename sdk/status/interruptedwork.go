package status

// InterruptedWork is what a worker still had when a rolling restart stopped waiting for it.
type InterruptedWork struct {
	Tasks   []string `json:"tasks,omitempty"`   // keys of the unfinished tasks, which are scheduled again
	Actors  []string `json:"actors,omitempty"`  // keys of the actors, which are lost
	Results int      `json:"results,omitempty"` // number of results with no other replica, which are recomputed
}
