package state

// Capabilities says what a worker can do beyond Dask's protocol. It is set when the worker registers, and never changes.
// Ask it instead of inferring a worker's release.
type Capabilities struct {
	GDask bool // it speaks gdask's protocol extensions, and reconnects after a disconnect

	Generations   bool // it labels its tasks and values with their key's generation; see wire.WorkerTracksGenerations
	ReportsStarts bool // it reports when a batch's task starts; see wire.WorkerReportsStarts
	ReportsEpoch  bool // when it reconnects, it names its previous scheduler
	RunsBatches   bool // it keeps a task's outcome until the scheduler has saved it; see wire.WorkerRunsBatches
	RunsAlone     bool // it honors wire.ComputeTask.Memory, and reports StartedAlone
	Isolates      bool // it runs a task alone after crashes; see wire.Isolation
	WantsOrigins  bool // its class is told who submitted each task; see wire.WorkerWantsOrigins
	KeepsParts    bool // it keeps the parts that run specs share; see package specparts

	ReportsAbandonedRuns bool // it also interrupts them; see wire.AbandonedRuns

	Environments      bool // its Python can serve a client's environment; otherwise it is bound to wire.OwnEnvironment
	DownloadsAhead    bool // it can download an environment while it serves another; see wire.DownloadEnvironment
	Rebinds           bool // its process can move to another version of the sent code; see wire.RebindEnvironment
	ChecksRoom        bool // it can tell whether its host has room for an environment; see delivery.CheckRoomOp
	EnforcesPythonBan bool // it refuses Python code itself if the scheduler's reply says so
}

func (w *worker) capabilities() *Capabilities { return &w.registration.Capabilities }

// addLegacyCapabilities folds the separate fields of a registration into its Capabilities.
func (e *AddWorker) addLegacyCapabilities() {
	c := &e.Capabilities
	c.GDask = c.GDask || e.GDask
	c.Environments = c.Environments || e.Environments
	c.ReportsStarts = c.ReportsStarts || e.ReportsStarts
	c.RunsAlone = c.RunsAlone || e.RunsAlone
	c.RunsBatches = c.RunsBatches || e.RunsBatches
	c.WantsOrigins = c.WantsOrigins || e.WantsOrigins
}
