package define

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/placeholder"
)

const arrayIndexEnv = "SLURM_ARRAY_TASK_ID"

// newJobID returns a number above Slurm's job IDs, which leaves room for the IDs of all tasks within 31 bits, since
// scripts use them as seeds. It is random, because the batches of all clusters may share a scratch directory.
func newJobID() string {
	const lowest = 1_000_000_000
	return strconv.Itoa(lowest + rand.IntN(math.MaxInt32-batch.MaxTasks-lowest))
}

// addSlurmVariables adds the variables of an array and of a job script to env, unless it has them.
func (f *Flags) addSlurmVariables(d *Definition, p *parser, args []string, env map[string]any, in Input) error {
	code := d.named.code()
	variables := map[string]any{}
	if d.script == nil && (strings.Contains(code, "SLURM_") || len(d.named.run) > 0) {
		c := &plainCommand{Flags: f, d: d, p: p, args: args, env: env, in: in, code: code}
		needsOwnID, err := c.check()
		if err != nil {
			return err
		}
		if needsOwnID {
			d.addOwnID(variables)
		}
	}

	if len(p.Ranges) > 0 {
		maps.Copy(variables, arraySize(p.items))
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

	d.addOwnID(variables)
	variables["SLURM_JOB_NAME"] = d.script.jobName()
	variables["SLURM_JOB_USER"] = in.userName()
	variables["SLURM_SUBMIT_DIR"] = in.Dir
	variables["ENVIRONMENT"] = "BATCH"
}

func (d *Definition) addOwnID(variables map[string]any) {
	d.Request.JobID = d.jobID
	id := d.withTaskIDs(placeholder.Template{Type: placeholder.String, Parts: []placeholder.Part{{Text: d.jobID}, {}}})
	variables["SLURM_JOB_ID"] = id
	variables["SLURM_JOBID"] = id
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
