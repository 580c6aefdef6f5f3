package wire

// WorkerCapabilities is the entry in a registration's extra field that lists what the worker can do.
// Older capabilities have entries of their own, such as [WorkerRunsBatches].
const WorkerCapabilities = "gdask_capabilities"

// Names in [WorkerCapabilities].
const (
	// ReportsEpoch means that a reconnecting worker names its previous scheduler.
	ReportsEpoch = "epoch"

	// DownloadsAhead means that the worker handles [DownloadEnvironment].
	DownloadsAhead = "download-ahead"

	// Rebinds means that the worker handles [RebindEnvironment].
	Rebinds = "rebind"

	// EnforcesPythonBan means that the worker refuses Python code unless its scheduler allows it.
	EnforcesPythonBan = "python-ban"

	// Isolates means that the worker honors ComputeTask.Isolation.
	Isolates = "isolate"

	// ReportsAbandonedRuns means that the worker sends [AbandonedRuns] and handles [InterruptRuns].
	ReportsAbandonedRuns = "abandoned-runs"
)
