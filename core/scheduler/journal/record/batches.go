package record

import "time"

// These tables are kept in a journal of their own, since batches outlive their cluster.
var (
	// LastBatch holds the highest batch number so far, under the empty key.
	LastBatch = newTable[int64]("batch-last")

	// Batches holds the definitions, by decimal number.
	Batches = newTable[Batch]("batch")

	// BatchEnvironments holds the environments that batches share, by digest.
	BatchEnvironments = newTable[[]byte]("batch-environment")

	// BatchEvents holds what has happened to the batches, in order. The key is the batch's
	// number, a slash and the event's number.
	BatchEvents = newTable[BatchEvent]("batch-event")
)

// Batch is the definition of a batch.
type Batch struct {
	Number      int64             `msgpack:"number"`
	ID          string            `msgpack:"id"`
	Name        string            `msgpack:"name,omitempty"`
	Label       string            `msgpack:"label"`
	Command     string            `msgpack:"command"`
	Runtime     string            `msgpack:"runtime"`
	Spec        []byte            `msgpack:"spec"`
	Environment string            `msgpack:"environment,omitempty"` // key in BatchEnvironments
	Items       BatchItems        `msgpack:"items"`
	ItemsFile   string            `msgpack:"items_file,omitempty"` // holds Items.Rows, if they are long
	Identity    map[string]string `msgpack:"identity,omitempty"`
	After       []int64           `msgpack:"after,omitempty"`
	Options     BatchOptions      `msgpack:"options"`
	Submitted   time.Time         `msgpack:"submitted"`

	Directory     string   `msgpack:"directory,omitempty"`      // where it was submitted
	TaskDirectory string   `msgpack:"task_directory,omitempty"` // for display
	ColumnNames   []string `msgpack:"column_names,omitempty"`

	// JobID is the SLURM_ARRAY_JOB_ID that gdask has chosen for tasks on workers, if any. It never changes.
	JobID string `msgpack:"job_id,omitempty"`

	// Scripts holds the digests of the scripts that the command runs, by path.
	Scripts map[string]string `msgpack:"scripts,omitempty"`

	// Fingerprint is equal for batches without a name that do the same work.
	Fingerprint string `msgpack:"fingerprint,omitempty"`

	// Outdated lists the batches in After that got more work after this one had started. It does
	// not wait for them again until it gets more work itself.
	Outdated []int64 `msgpack:"outdated,omitempty"`

	// InputsReplaced is set once a batch in Outdated has lost results that this one may have read,
	// rather than only gained more.
	InputsReplaced bool `msgpack:"inputs_replaced,omitempty"`

	// WasSingle is set if items were added before the batch's only task had finished. Its
	// tasks keep the keys of such a batch.
	WasSingle bool `msgpack:"was_single,omitempty"`

	// FirstSerial keeps the keys of a batch that was started over apart from its earlier ones.
	FirstSerial int `msgpack:"first_serial,omitempty"`
}

// BatchSpan is an inclusive range of task indexes.
type BatchSpan struct {
	First int `msgpack:"first"`
	Last  int `msgpack:"last"`
}

// BatchItems holds either ranges of numbers or rows of NUL-terminated fields.
type BatchItems struct {
	Ranges  []BatchRange `msgpack:"ranges,omitempty"`
	Columns int          `msgpack:"columns,omitempty"`
	Rows    []byte       `msgpack:"rows,omitempty"`
}

// BatchRange is an arithmetic sequence.
type BatchRange struct {
	First int64 `msgpack:"first"`
	Step  int64 `msgpack:"step"`
	Count int   `msgpack:"count"`
}

// BatchOptions holds the settings that can change when a batch is retried.
type BatchOptions struct {
	Threads     int                `msgpack:"threads,omitempty"`
	Memory      int64              `msgpack:"memory,omitempty"`
	Resources   map[string]float64 `msgpack:"resources,omitempty"`
	TimeLimit   time.Duration      `msgpack:"time_limit,omitempty"`
	Priority    float64            `msgpack:"priority,omitempty"`
	Limit       int                `msgpack:"limit,omitempty"`
	Retries     int                `msgpack:"retries,omitempty"`
	MaxFailures int                `msgpack:"max_failures,omitempty"`
	Request     BatchRequest       `msgpack:"request,omitempty"`

	// Admission plugins set these.
	Workers           []string `msgpack:"workers,omitempty"`
	AllowOtherWorkers bool     `msgpack:"allow_other_workers,omitempty"`
	AdmissionNote     string   `msgpack:"admission_note,omitempty"` // what they have changed

	// Lineage is as in Graph. The scheduler ignores the value in a request.
	Lineage string `msgpack:"lineage,omitempty" json:"-"`
}

// BatchRequest says which workers a batch asked for. It contains no secrets.
type BatchRequest struct {
	// Group names the background cluster's pools that run the batch. It is empty on other
	// clusters, and for the batches of releases that had one configuration at a time.
	Group       string `msgpack:"group,omitempty"`
	Description string `msgpack:"description,omitempty"` // such as "on slurm with 0 to 10 jobs"

	Manager   string   `msgpack:"manager,omitempty"`   // --cluster
	Files     []string `msgpack:"files,omitempty"`     // --config, as absolute paths
	Directory string   `msgpack:"directory,omitempty"` // where these two were given

	Partition   string `msgpack:"partition,omitempty"`
	Account     string `msgpack:"account,omitempty"`
	WorkerClass string `msgpack:"worker_class,omitempty"`
	Jobs        int    `msgpack:"jobs,omitempty"`
	GPUs        int    `msgpack:"gpus,omitempty"`

	Sbatch []string `msgpack:"sbatch,omitempty"` // the values of --sbatch

	// JobTime is the longest time limit of the group's jobs, or 0 if it is unknown.
	JobTime time.Duration `msgpack:"job_time,omitempty"`

	// The scheduler copies these from the Slurm manager's configuration, if the batch has its own jobs.
	JobDefaults  []string      `msgpack:"job_defaults,omitempty"` // sbatch options
	PollInterval time.Duration `msgpack:"poll_interval,omitempty"`
}

// BatchEvent is a change to a batch. Exactly one of the fields after Time is set.
type BatchEvent struct {
	Batch    int64          `msgpack:"batch"`
	Time     time.Time      `msgpack:"time"`
	Attempts []BatchAttempt `msgpack:"attempts,omitempty"`
	Started  []BatchStart   `msgpack:"started,omitempty"`
	Lost     *BatchLoss     `msgpack:"lost,omitempty"`
	Cancel   string         `msgpack:"cancel,omitempty"` // why the unfinished tasks were cancelled
	Resume   *BatchResume   `msgpack:"resume,omitempty"`

	CancelTasks []BatchSpan `msgpack:"cancel_tasks,omitempty"`
	Warning     string      `msgpack:"warning,omitempty"` // about the whole batch
	Overlap     int         `msgpack:"overlap,omitempty"` // index of a task that two workers may have run at once

	Job       *BatchJob   `msgpack:"job,omitempty"`
	Released  string      `msgpack:"released,omitempty"`  // ID of a job that gdask no longer holds
	Withdrawn []BatchSpan `msgpack:"withdrawn,omitempty"` // cancelled tasks that have left Slurm without running
}

// BatchJob is a job or job array that sbatch has accepted. It runs an attempt of each of its tasks.
type BatchJob struct {
	ID      string      `msgpack:"id"`
	Cluster string      `msgpack:"cluster,omitempty"` // empty for the default one
	Tasks   []BatchSpan `msgpack:"tasks"`
	Limit   int         `msgpack:"limit,omitempty"` // of the tasks that Slurm runs at a time

	// Unwanted lists the array's elements that belong to no task, as in "1-3,5". They must never be released.
	Unwanted string `msgpack:"unwanted,omitempty"`

	// These are what the script and its options ask for.
	Stdout  string `msgpack:"stdout,omitempty"` // a pattern of sbatch, as an absolute path
	Stderr  string `msgpack:"stderr,omitempty"`
	Appends bool   `msgpack:"appends,omitempty"`
	Comment string `msgpack:"comment,omitempty"`
	Held    bool   `msgpack:"held,omitempty"`
}

// BatchStart says that an attempt was seen running, so that a later one gets a higher number
// even if this one has no outcome.
type BatchStart struct {
	Index   int    `msgpack:"index"`
	Attempt uint32 `msgpack:"attempt"`
}

// BatchLoss fails a task that was done, because its output is missing.
type BatchLoss struct {
	Index  int    `msgpack:"index"`
	Reason string `msgpack:"reason"`
}

// BatchResume queues the cancelled tasks again, with new options.
type BatchResume struct {
	Options BatchOptions `msgpack:"options"`
	Failed  bool         `msgpack:"failed,omitempty"`  // the failed tasks too
	Except  []BatchSpan  `msgpack:"except,omitempty"`  // tasks that stay cancelled
	Dropped []BatchSpan  `msgpack:"dropped,omitempty"` // all tasks that no longer run or count
}

// BatchAttempt is the state of a task after an attempt.
type BatchAttempt struct {
	Index    int     `msgpack:"index"`
	State    uint8   `msgpack:"state"`              // 0 if it will run again, 1 if it is done, 2 if it failed
	Attempts uint32  `msgpack:"attempts"`           // in total
	Failures uint16  `msgpack:"failures,omitempty"` // since it was last retried by a user
	Worker   string  `msgpack:"worker,omitempty"`
	Start    float64 `msgpack:"start,omitempty"` // Unix time
	Seconds  float32 `msgpack:"seconds,omitempty"`
	ExitCode int16   `msgpack:"exit_code,omitempty"`
	Status   string  `msgpack:"status,omitempty"`
	Detail   string  `msgpack:"detail,omitempty"`

	Host       string `msgpack:"host,omitempty"`
	Job        string `msgpack:"job,omitempty"`
	PeakMemory int64  `msgpack:"peak_memory,omitempty"`
	Warning    string `msgpack:"warning,omitempty"`

	// Stdout and Stderr are the logs of an attempt that was a Slurm job.
	Stdout string `msgpack:"stdout,omitempty"`
	Stderr string `msgpack:"stderr,omitempty"`

	Interruptions BatchInterruptions `msgpack:"interruptions,omitempty"`

	// Offset and Length locate the output in the batch's file. Offset is 0 if there was
	// none, and -1 if an earlier release dropped it.
	Offset int64 `msgpack:"offset,omitempty"`
	Length int32 `msgpack:"length,omitempty"`
	Spill  int64 `msgpack:"spill,omitempty"` // names the files with the middle of long streams
}

// BatchInterruptions counts a task's interrupted attempts since it last failed.
type BatchInterruptions struct {
	Total       int `msgpack:"total,omitempty"`
	LostWorkers int `msgpack:"lost_workers,omitempty"` // includes the next three
	Outlasted   int `msgpack:"outlasted,omitempty"`    // it ran for most of the worker's life
	OutOfMemory int `msgpack:"out_of_memory,omitempty"`
	Crashes     int `msgpack:"crashes,omitempty"`

	Alone    bool  `msgpack:"alone,omitempty"`     // it must have a worker to itself
	TooSmall int64 `msgpack:"too_small,omitempty"` // the highest memory limit that it exceeded
}

// IsZero lets the encoder omit n.
func (n BatchInterruptions) IsZero() bool { return n.Total == 0 }
