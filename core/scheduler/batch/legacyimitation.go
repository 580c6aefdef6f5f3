package batch

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/placeholder"
	"github.com/gdask/gdask/sdk/helper/shellquote"
	"github.com/gdask/gdask/sdk/wire"
)

// Up to version 2 of the batches' format, workers imitated Slurm for a spec with certain variables. Without that, the
// spec would do something else, so such a batch continues only once a retry has defined its command again.

// legacyJobID returns the ID that the tasks of a batch from a release without record.Batch.JobID have seen, or "".
func legacyJobID(d *record.Batch) string {
	switch {
	case HasOwnJobs(d.Spec):
		return ""
	case specVariable(d.Spec, "SLURM_ARRAY_TASK_COUNT").Text() != "":
		return cmp.Or(specVariable(d.Spec, ArrayIDEnv).Text(), strconv.FormatInt(d.Number, 10))
	case !IsLegacyJobScript(d.Spec):
		return ""
	}

	pattern, _ := placeholder.Pattern(specVariable(d.Spec, "SLURM_JOB_ID").Raw)
	return strings.TrimSuffix(pattern, "{}")
}

// IsLegacyJobScript reports whether a spec is from --sbatch-header in an earlier release.
func IsLegacyJobScript(spec []byte) bool {
	_, hasScript := wire.Opaque{Raw: spec}.Field("script")
	return !hasScript && specVariable(spec, "ENVIRONMENT").Text() == "BATCH" && len(specVariable(spec, "SLURM_JOB_NAME").Raw) > 0
}

func isLegacyImitation(spec []byte) bool {
	has := func(name string) bool { return len(specVariable(spec, name).Raw) > 0 }
	needsWrappers := has("_GDASK_JOB_ID") && !has("SLURM_JOB_ID") && !has("SLURM_JOBID")
	return IsLegacyJobScript(spec) || needsWrappers || has("_GDASK_REQUEUES")
}

// retryCommand returns Summary.RetryCommand.
func (b *batch) retryCommand() string {
	switch {
	case !b.recovered || b.Runtime != command.Runtime || !isLegacyImitation(b.Spec):
		return ""
	case b.Label == "sh": // the command of --shell is stored without quotes
		return shellquote.Quote(b.Command)
	}
	return b.Command
}

func (b *batch) legacyRefusal() error {
	return fmt.Errorf("%s is from an earlier release, which imitated Slurm for it; to run its unfinished tasks, run: gdask retry %s -- %s",
		b.title(), b.reference(), b.retryCommand())
}

// CancelLegacyImitations must be called before any task of a restored machine starts.
func (m *Machine) CancelLegacyImitations(now time.Time) {
	for _, b := range m.sorted() {
		if !b.succeeded() && b.retryCommand() != "" {
			m.cancel(now, b, "it is from an earlier release, which imitated Slurm for it")
		}
	}
}
