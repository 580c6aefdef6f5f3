package batch

import (
	"cmp"
	"maps"
	"strconv"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/placeholder"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
	"github.com/gdask/gdask/sdk/wire"
)

// This file relates batches to the jobs of Slurm and similar systems. A batch can stand for a job array, whose ID
// gdask invents. It can also be submitted in a real job, and continued in a later one.

// ArrayIDEnv is the variable in which the spec of an array has the batch's job ID.
const ArrayIDEnv = "SLURM_ARRAY_JOB_ID"

func specVariable(spec []byte, name string) wire.Opaque {
	env, _ := wire.Opaque{Raw: spec}.Field("env")
	value, _ := env.Field(name)
	return value
}

// earlierJobID returns the ID that the tasks of a batch from a release without record.Batch.JobID have seen, or "".
func earlierJobID(d *record.Batch) string {
	if specVariable(d.Spec, "SLURM_ARRAY_TASK_COUNT").Text() != "" {
		return cmp.Or(specVariable(d.Spec, ArrayIDEnv).Text(), strconv.FormatInt(d.Number, 10))
	}
	return earlierScriptID(d.Spec)
}

func earlierScriptID(spec []byte) string {
	if specVariable(spec, "ENVIRONMENT").Text() != "BATCH" {
		return ""
	}
	pattern, _ := placeholder.Pattern(specVariable(spec, "SLURM_JOB_ID").Raw)
	return strings.TrimSuffix(pattern, "{}")
}

// JobIDOf returns the number from which the IDs of a spec's tasks count up, or "" if it has none.
func JobIDOf(spec []byte) string {
	pattern, _ := placeholder.Pattern(specVariable(spec, command.JobIDEnv).Raw)
	return cmp.Or(specVariable(spec, ArrayIDEnv).Text(), strings.TrimSuffix(pattern, "{}"), earlierScriptID(spec))
}

// taskIDNames lists the variables in which a spec can have a task's own ID.
var taskIDNames = []string{command.JobIDEnv, "SLURM_JOB_ID", "SLURM_JOBID"}

// renewedSpec returns the spec of a resubmitted batch, with what its finished tasks have relied on: the job IDs, the
// files that are named after those, and the size of the array unless it grows.
func renewedSpec(oldSpec, newSpec []byte, grows bool) []byte {
	old, _, _ := msgp.ReadMapStrIntfBytes(oldSpec, nil)
	spec, _, _ := msgp.ReadMapStrIntfBytes(newSpec, nil)
	oldEnv, _ := old["env"].(map[string]any)
	env, _ := spec["env"].(map[string]any)
	if oldEnv == nil || env == nil {
		return newSpec
	}

	isKept := func(name string, _ any) bool {
		return name == ArrayIDEnv || (!grows && strings.HasPrefix(name, "SLURM_ARRAY_"))
	}
	maps.DeleteFunc(env, isKept)
	for name, value := range oldEnv {
		if isKept(name, value) {
			env[name] = value
		}
	}

	// An edit or an upgrade can move the ID to another of these variables.
	for _, name := range taskIDNames {
		for _, source := range append([]string{name}, taskIDNames...) {
			if env[name] != nil && oldEnv[source] != nil {
				env[name] = oldEnv[source]
				break
			}
		}
	}

	for _, stream := range []string{"stdin", "stdout", "stderr"} {
		if old[stream] != nil {
			spec[stream] = old[stream]
		}
	}

	renewed, _ := msgp.AppendIntf(nil, spec) // it was just decoded
	return renewed
}

func storedScript(spec []byte) []byte { return specVariable(spec, command.ScriptEnv).Raw }

// renew gives a resubmitted batch the request's script, and the environment of the request's job or of its new items.
// It reports whether the environment was replaced.
func (m *Machine) renew(b *batch, r *SubmitRequest, grows bool) (hasEnvironment bool) {
	hasEnvironment = grows || jobOf(r.Environment) != ""
	if hasEnvironment {
		m.setEnvironment(b, r.Environment)
	} else if len(storedScript(r.Spec)) == 0 {
		return false
	}

	if b.Runtime == command.Runtime {
		b.Spec = renewedSpec(b.Spec, r.Spec, grows)
	} else {
		b.Spec = r.Spec
	}
	m.save(b)
	return hasEnvironment
}

// jobOf returns the run of a job in which an environment was recorded, or "". A requeued job keeps its ID, but not its
// scratch directory.
func jobOf(environment []byte) string {
	getenv := func(name string) string { return command.SubmittedVariable(environment, name) }

	job := schedulerfile.CurrentJob(getenv)
	if restarts := getenv("SLURM_RESTART_COUNT"); job != "" && restarts != "" {
		job += " (restart " + restarts + ")"
	}
	return job
}

// HoldEarlierJobs is called for each submission to a cluster that a command has restarted. A job's script submits its
// batches one by one, and those that it has not reached yet must not continue in the environment of an earlier job.
// They wait until a request names them.
func (m *Machine) HoldEarlierJobs(environment []byte) {
	job := jobOf(environment)
	if job == "" || m.hasHeld {
		return
	}

	m.hasHeld = true
	for _, b := range m.batches {
		b.held = b.job != "" && b.job != job
	}
}

// Continue lets the given batches start, and those that they wait for. No batches means all.
func (m *Machine) Continue(batches []string) {
	found, _ := m.findAll(batches) // the request that names them reports the error
	if len(batches) == 0 {
		found = m.sorted()
	}

	for _, b := range found {
		b.unhold()
	}
}

func (b *batch) unhold() {
	b.held = false
	for _, p := range b.awaits {
		if p.held {
			p.unhold()
		}
	}
}
