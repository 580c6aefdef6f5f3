package define

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/placeholder"
)

const arrayIndexEnv = "SLURM_ARRAY_TASK_ID"

var (
	jobIDName      = lazyregexp.New(`\bSLURM_JOB_?ID\b`)
	requeuesItself = lazyregexp.New(`\bscontrol +requeue\w* +"?\$\{?SLURM_`)
	defaultIndex   = lazyregexp.New(`\$\{` + arrayIndexEnv + `:?[-=]`)
)

// newJobID returns a number above Slurm's job IDs, which leaves room for the IDs of all tasks within 31 bits, since
// scripts use them as seeds. It is random, because the batches of all clusters may share a scratch directory.
func newJobID() string {
	const lowest = 1_000_000_000
	return strconv.Itoa(lowest + rand.IntN(math.MaxInt32-batch.MaxTasks-lowest))
}

// addSlurmVariables adds the variables of an array and of a job script to env, unless it has them.
func (f *Flags) addSlurmVariables(d *Definition, p *parser, args []string, env map[string]any, in Input) error {
	code := d.named.code()
	if d.script == nil {
		if err := f.checkWithoutHeader(d, p, args, env, in); err != nil {
			return err
		}
	}

	variables := map[string]any{}
	if len(p.Ranges) > 0 {
		variables = arraySize(p.items)
		d.Request.ArraySize = slices.DeleteFunc(slices.Clone(batch.ArraySizeVariables), func(name string) bool { return !strings.Contains(code, name) })
	}

	if d.script == nil || !d.script.usesSbatch {
		d.addInventedVariables(variables, in)
	}

	// With a function, $! would be the ID of a subshell instead of srun's.
	callsSrun := d.script == nil && strings.Contains(code, "srun") && !strings.Contains(code, "$!")
	if callsSrun && slurm.AllocatedNodes(in.getenv) > 1 && !in.hasFunction("srun") {
		variables["BASH_FUNC_srun%%"] = slurm.SrunFunction
	}

	for name, value := range variables {
		if env[name] == nil {
			env[name] = value
			d.implicit = append(d.implicit, name)
		}
	}
	return nil
}

func arraySize(it *items) map[string]any {
	lowest, highest := it.Ranges[0].First, it.Ranges[0].First
	for _, r := range it.Ranges {
		lowest = min(lowest, r.First)
		highest = max(highest, r.First+int64(r.Count-1)*r.Step)
	}

	return map[string]any{
		"SLURM_ARRAY_TASK_COUNT": fmt.Sprint(it.Count),
		"SLURM_ARRAY_TASK_MIN":   fmt.Sprint(lowest),
		"SLURM_ARRAY_TASK_MAX":   fmt.Sprint(highest),
		"SLURM_ARRAY_TASK_STEP":  fmt.Sprint(it.Ranges[0].Step),
	}
}

// addInventedVariables adds what Slurm would set for a real job.
func (d *Definition) addInventedVariables(variables map[string]any, in Input) {
	if len(d.items.Ranges) > 0 {
		d.Request.JobID = d.jobID
		variables[batch.ArrayIDEnv] = d.jobID
		variables[arrayIndexEnv] = placeholder.Template{Type: placeholder.String, Parts: []placeholder.Part{{Field: 1}}}
		if in.getenv("SLURM_SUBMIT_DIR") == "" && in.Dir != "" {
			variables["SLURM_SUBMIT_DIR"] = in.Dir
		}
	}
	if d.script == nil {
		return
	}

	d.Request.JobID = d.jobID
	id := d.withTaskIDs(placeholder.Template{Type: placeholder.String, Parts: []placeholder.Part{{Text: d.jobID}, {}}})
	variables["SLURM_JOB_ID"] = id
	variables["SLURM_JOBID"] = id
	variables["SLURM_JOB_NAME"] = d.script.jobName()
	variables["SLURM_JOB_USER"] = in.userName()
	variables["SLURM_SUBMIT_DIR"] = in.Dir
	variables["ENVIRONMENT"] = "BATCH"
}

// checkWithoutHeader returns an error if a plain command relies on being a Slurm job.
func (f *Flags) checkWithoutHeader(d *Definition, p *parser, args []string, env map[string]any, in Input) error {
	code := d.named.code()
	if !strings.Contains(code, "SLURM_") && len(d.named.run) == 0 {
		return nil
	}

	isInAllocation := false
	if in.getenv("SLURM_JOB_ID") != "" {
		var err error
		if _, isInAllocation, err = f.manager(in); err != nil {
			return err
		}
	}

	hasIndex := len(p.Ranges) > 0 || env[arrayIndexEnv] != nil || (isInAllocation && in.getenv(arrayIndexEnv) != "")
	for _, path := range d.named.run {
		text := d.named.scripts[path]
		array := slurm.ScriptOptions(text, nil)["array"]
		takesArgument := defaultIndex().MatchString(text) && len(args) > 1
		switch {
		case hasIndex || d.isRetry || takesArgument:
		case array != "" && (isInAllocation || f.shell.isSet() || p.Columns > 0):
			return usagef("%s is a job array, but its tasks would have no %s; run: %s", path, arrayIndexEnv, f.withIndex(p, args, array, in))
		case array != "":
			return usagef("%s is a job array, but would run once, without %s; run: %s", path, arrayIndexEnv, f.corrected(in, args, "--sbatch-header"))
		case slurm.ParseHeader(text) != nil && !isInAllocation:
			p.warnf("#SBATCH lines are ignored; to apply them, add --sbatch-header")
		}

		// Any other script may mean the allocation's ID, and so does the allocation's own.
		isOtherJob := slurm.ParseHeader(text) != nil && !strings.Contains(text, "gdask")
		if name := jobIDName().FindString(code); isInAllocation && isOtherJob && name != "" && p.Count > 1 && env[name] == nil && !d.isRetry {
			return usagef("%s is a job script that uses %s, which all tasks of this job share; to give it its own jobs, use "+
				"--cluster slurm --sbatch-header; if they may share it, add --env %[2]s; if it only needs a number, run: %s",
				path, name, f.corrected(in, args, d.ownNumber(name)...))
		}
	}

	submitsJob := slices.Contains(strings.Fields(p.command), "sbatch")
	if submitsJob || isInAllocation {
		return nil
	}

	name := jobIDName().FindString(code)
	onlyReadsScripts := len(d.named.run) == 0 && !strings.Contains(p.command, "SLURM_") // as with cat or cp
	switch {
	case onlyReadsScripts && len(p.Ranges) == 0:
	case requeuesItself().MatchString(code):
		return usagef("the command requeues its own Slurm job, but a task is not a job; submit its script with --cluster slurm --sbatch-header, " +
			"or let it fail and pass --retries")
	case name != "" && len(p.Ranges) > 0 && p.Count > 1 && env[name] == nil && !d.hasJobID:
		return usagef("the command uses %s, which the tasks of a plain array share or lack; to run a job script, add --sbatch-header; "+
			"if it only needs a number, run: %s", name, f.corrected(in, args, d.ownNumber(name)...))
	case !hasIndex && strings.Contains(code, arrayIndexEnv) && !defaultIndex().MatchString(code):
		p.warnf("%s is not set; use --array, or --env '%[1]s={#}'", arrayIndexEnv)
	}
	return nil
}

// ownNumber returns the flag that sets a variable to a number that no other task has.
func (d *Definition) ownNumber(name string) []string {
	return []string{"--env", name + "=" + d.jobID[:5] + "{#}"}
}

// withIndex returns the command line that gives a plain command the index of an array.
func (f *Flags) withIndex(p *parser, args []string, array string, in Input) string {
	if p.Columns > 0 {
		return f.corrected(in, args, "--env", arrayIndexEnv+"={#}")
	}

	ranges, limit, hasLimit := strings.Cut(array, "%")
	if hasLimit {
		return f.corrected(in, args, "--array", ranges, "--limit", limit)
	}
	return f.corrected(in, args, "--array", ranges)
}

// withTaskIDs turns each job ID that is followed by the index into the task's own ID. As in a Slurm array, those count up from the job's.
func (d *Definition) withTaskIDs(t placeholder.Template) placeholder.Template {
	var parts []placeholder.Part
	for _, part := range t.Parts {
		if last := len(parts) - 1; part == (placeholder.Part{}) && last >= 0 && strings.HasSuffix(parts[last].Text, d.jobID) {
			if before := strings.TrimSuffix(parts[last].Text, d.jobID); before != "" {
				parts = append(parts[:last], placeholder.Part{Text: before}, placeholder.Part{Text: d.jobID})
			}
			part.Modifier = placeholder.Offset
		}
		parts = append(parts, part)
	}

	t.Parts = parts
	return t
}
