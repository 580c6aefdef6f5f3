package status

// Reloaded is the type of the events for the start and the outcome of a reload.
const Reloaded EventType = "reloaded"

// Configuration compares what a cluster runs with its configuration files and installed plugins.
type Configuration struct {
	Files    []string `json:"files"`    // empty if a program has set the options
	Plugins  []Plugin `json:"plugins"`  // the admission and comm plugins that run
	Changes  []Change `json:"changes"`  // since the start or the last successful reload
	Outdated []string `json:"outdated"` // names of the workers that run an earlier configuration
	Problem  string   `json:"problem"`  // why the files cannot be read; empty if they can
	Reload   *Reload  `json:"reload"`   // the latest one; null if there has been none

	// Rejected is true if the files describe a version that a reload has rejected or gone back from.
	Rejected bool `json:"rejected,omitempty"`

	// Versions has the accepted version of each pool, and then any other that its workers run.
	Versions []PoolVersion `json:"versions,omitempty"`
}

// PoolVersion is one version of a pool's workers: their settings and their classes' files.
type PoolVersion struct {
	Pool     string   `json:"pool"`
	Classes  []Plugin `json:"classes"`  // except those that are built in
	Accepted bool     `json:"accepted"` // the cluster has started with it, or a reload has applied it
	Workers  []string `json:"workers"`  // names of those that run it

	// Untested lists the runtimes of which no task has finished on this version. A cluster's first version needs no test.
	Untested []string `json:"untested"`
	Failures int      `json:"failures"` // of the tasks of those runtimes
	Error    string   `json:"error"`    // a recent one of those failures
}

// Plugin identifies the executable of a running plugin.
type Plugin struct {
	Kind     string `json:"kind"`
	Name     string `json:"name"`
	Version  string `json:"version"`
	Checksum string `json:"checksum"`
	Problem  string `json:"problem,omitempty"` // why an admission plugin decides no requests
}

// Change is one difference between what a cluster runs and what it is configured to run.
type Change struct {
	Subject string `json:"subject"` // a key, or a plugin such as "worker class audit"

	// From and To are empty for a key whose value may be confidential.
	From string `json:"from"`
	To   string `json:"to"`

	// NeedsRestart means that only a new scheduler can apply the change, so a reload leaves it alone.
	NeedsRestart bool `json:"needs_restart"`
}

// ReloadOptions says how to reload. The configuration itself always comes from the cluster's own files or history.
type ReloadOptions struct {
	// DryRun validates the configuration and reports the difference, but changes nothing.
	DryRun bool `json:"dry_run"`

	// Force also replaces workers that host actors, or hold results that no other worker can take. Those are lost.
	// The new version is not tested, and tasks are not protected from it.
	Force bool `json:"force"`

	// All also replaces the workers and plugins that seem unchanged, for files that only a plugin knows.
	All bool `json:"all,omitempty"`

	// Previous returns to the version that was accepted before the one that runs, instead of reading the files.
	Previous bool `json:"previous,omitempty"`

	// NoSurge stops an old worker before the first new one starts, for pools without room for an additional worker.
	NoSurge bool `json:"no_surge"`

	// Progress, if not nil, is called with the plan, and then about once a second.
	Progress func(*Reload) `json:"-"`
}

// Reload is the plan and the progress of a reload.
type Reload struct {
	ID        string      `json:"id"`
	State     ReloadState `json:"state"`
	Files     []string    `json:"files"`
	Changes   []Change    `json:"changes"`
	Steps     []string    `json:"steps"`     // such as "replace 2 workers: 0, 1"; empty if nothing has to be done
	Unmanaged []string    `json:"unmanaged"` // names of the workers that the cluster has not started, and leaves alone
	Waiting   []string    `json:"waiting"`   // what it is waiting for
	Error     string      `json:"error"`     // set if the state is ReloadFailed

	// Warnings name a new version that no task has tested, and plugins that are older than their source.
	Warnings []string `json:"warnings,omitempty"`
}

// ReloadState is the state of a reload.
type ReloadState string

// Reload states.
const (
	ReloadPlanned ReloadState = "planned" // the result of a dry run
	ReloadRunning ReloadState = "running"
	ReloadDone    ReloadState = "done"
	ReloadFailed  ReloadState = "failed"
)
