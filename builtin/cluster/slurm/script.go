package slurm

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/shellquote"
)

// submission is one sbatch invocation for a job array.
type submission struct {
	pool     clustermanager.Pool
	jobs     []clustermanager.Job
	settings jobSettings
	output   string // output file name pattern
}

// arguments returns the sbatch arguments. The user's options take precedence.
func (s submission) arguments() []string {
	args := []string{
		"--parsable",
		"--job-name=" + jobName(s.pool.ID, s.jobs[0].ID, len(s.jobs) > 1),
		"--output=" + s.output,
		"--export=ALL", // other users cannot see the environment, in Slurm or in process listings
		"--no-requeue", // gdask replaces workers on lost nodes; a requeued one would duplicate the name
	}
	if len(s.jobs) > 1 {
		indexes := make([]string, len(s.jobs))
		for i, j := range s.jobs {
			indexes[i] = strconv.Itoa(indexOf(j.ID, s.jobs[0].ID))
		}
		args = append(args, "--array="+strings.Join(indexes, ","))
	}

	memory, timeLimit := "", ""
	if s.pool.Memory > 0 {
		memory = fmt.Sprintf("%dM", s.pool.JobMemory()>>20)
	}
	if s.pool.TimeLimit > 0 {
		timeLimit = strconv.Itoa(wholeMinutes(s.pool.TimeLimit))
	}

	userOptions := s.settings.allOptions()
	defaults := []struct {
		kind  optionKind
		value string
	}{
		{taskOptions, "1"},
		{cpuOptions, strconv.Itoa(max(s.pool.Threads, 1))},
		{memoryOptions, memory},
		{timeOptions, timeLimit},
		{partitionOptions, s.settings.Partition},
		{accountOptions, s.settings.Account},
		{qosOptions, s.settings.QOS},
		{constraintOptions, s.settings.Constraint},
	}
	for _, o := range defaults {
		if _, overridden := o.kind.last(userOptions); o.value != "" && !overridden {
			args = append(args, "--"+o.kind.names[0]+"="+o.value)
		}
	}

	for _, o := range s.settings.Options {
		args = append(args, optionWords(o)...)
	}

	return args
}

// exclusion returns the option that excludes the pool's AvoidHosts. It replaces the user's, so it repeats their nodes.
func (s submission) exclusion() string {
	hosts := slices.Compact(slices.Sorted(slices.Values(s.pool.AvoidHosts)))
	if own, ok := excludeOptions.last(s.settings.allOptions()); ok {
		hosts = append(hosts, own)
	}
	return "--exclude=" + strings.Join(hosts, ",")
}

// script returns the batch script. It contains no secrets; those are passed in the environment.
func (s submission) script() string {
	var b strings.Builder
	b.WriteString("#!/bin/bash\n")
	for _, line := range s.settings.Prologue {
		b.WriteString(strings.TrimRight(line, "\n") + "\n")
	}

	b.WriteString("case ${SLURM_ARRAY_TASK_ID:-0} in\n")
	for _, j := range s.jobs {
		fmt.Fprintf(&b, "%d)", indexOf(j.ID, s.jobs[0].ID))
		for _, name := range slices.Sorted(maps.Keys(j.Env)) {
			b.WriteString(" export " + name + "=" + shellquote.Argument(j.Env[name]) + ";")
		}
		b.WriteString(";\n")
	}
	b.WriteString("esac\n")

	// Slurm sends SIGTERM to the worker too, and the prologue's cleanup must wait for it.
	if len(s.settings.Prologue) > 0 {
		b.WriteString(`if [ "$(trap -p EXIT)" ]; then trap : TERM; ` + shellquote.Join(s.pool.Command) + "; exit; fi\n")
	}

	// With exec, the worker receives signals and sets the job's exit code.
	b.WriteString("exec " + shellquote.Join(s.pool.Command) + "\n")
	return b.String()
}

// text renders the submission as a shell command.
func (s submission) text() string {
	names := slices.Sorted(maps.Keys(s.pool.Env))
	return fmt.Sprintf("# environment variables (values may contain secrets): %s\n"+
		"sbatch %s <<'SCRIPT'\n"+
		"%sSCRIPT\n", strings.Join(names, ", "), shellquote.Join(s.arguments()), s.script())
}
