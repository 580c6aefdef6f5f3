package batch

import (
	"bytes"
	"path"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/placeholder"
	"github.com/gdask/gdask/sdk/wire"
)

// The machine treats a spec as opaque, except for the parts of a command's spec that this file reads.

// ArrayIDEnv is the variable in which the spec of an array has the batch's job ID.
const ArrayIDEnv = "SLURM_ARRAY_JOB_ID"

// ArraySizeVariables describe an array as a whole.
var ArraySizeVariables = strings.Fields("SLURM_ARRAY_TASK_COUNT SLURM_ARRAY_TASK_MIN SLURM_ARRAY_TASK_MAX SLURM_ARRAY_TASK_STEP")

// OwnJobsField is set in the spec of a job script that goes to sbatch. command.Spec lacks this field, so workers reject it.
const OwnJobsField = "sbatch"

// HasOwnJobs reports whether the tasks of a spec are Slurm jobs, and need no workers.
func HasOwnJobs(spec []byte) bool {
	_, isSet := wire.Opaque{Raw: spec}.Field(OwnJobsField)
	return isSet
}

// JobScript returns the path and the text of the script that a spec has stored, if any.
func JobScript(spec []byte) (path, text string) {
	field, isSet := wire.Opaque{Raw: spec}.Field("script")
	if !isSet {
		return "", ""
	}

	fields, _, _ := msgp.ReadMapStrIntfBytes(spec, nil) // a worker reports an invalid one
	args, _ := fields["args"].([]any)
	if i, _ := fields["script_argument"].(int64); i >= 0 && int(i) < len(args) {
		path, _ = args[i].(string)
	}
	return path, field.Text()
}

func (b *batch) setSpec(spec []byte) {
	b.Spec = spec
	if b.Runtime != command.Runtime {
		return
	}

	_, hasStdout := wire.Opaque{Raw: spec}.Field("stdout")
	_, hasStderr := wire.Opaque{Raw: spec}.Field("stderr")
	b.jobScript, _ = JobScript(spec)
	b.hasOwnJobs = HasOwnJobs(spec)
	b.hasFiles = hasStdout || hasStderr || b.hasOwnJobs
}

// overwritesLogs reports whether a task of a job script discards what its log already has.
func (b *batch) overwritesLogs() bool {
	appends, _ := wire.Opaque{Raw: b.Spec}.Field("append")
	return b.jobScript != "" && !b.appendsLogs && !bytes.Equal(appends.Raw, msgp.AppendBool(nil, true))
}

func specVariable(spec []byte, name string) wire.Opaque {
	env, _ := wire.Opaque{Raw: spec}.Field("env")
	value, _ := env.Field(name)
	return value
}

// programOf returns the first argument of a spec, unless that is a template.
func programOf(spec []byte) string {
	args, _ := wire.Opaque{Raw: spec}.Field("args")
	_, first, _ := msgp.ReadArrayHeaderBytes(args.Raw)
	program, _, _ := msgp.ReadStringBytes(first)
	return program
}

// withArraySize returns spec with the ArraySizeVariables of another.
func withArraySize(spec, other []byte) []byte {
	fields, _, _ := msgp.ReadMapStrIntfBytes(spec, nil)
	env, _ := fields["env"].(map[string]any)
	if env[ArraySizeVariables[0]] == nil {
		return spec
	}

	for _, name := range ArraySizeVariables {
		if value := specVariable(other, name); len(value.Raw) > 0 {
			env[name] = msgp.Raw(value.Raw)
		}
	}
	changed, _ := msgp.AppendIntf(nil, fields) // it was just decoded
	return changed
}

// files returns the files that the stdout and stderr of a task on a worker go to, if any.
func (b *batch) files(t *Task) (files [2]string) {
	field := func(name string) string {
		template, _ := wire.Opaque{Raw: b.Spec}.Field(name)
		filled, _ := placeholder.Fill(template.Raw, t.Index, t.Fields) // the worker has reported an invalid one
		value, _ := wire.Opaque{Raw: filled}.AsString()
		return value
	}

	for i, name := range []string{field("stdout"), field("stderr")} {
		switch {
		case name == "" || name == "/dev/null" || strings.HasPrefix(name, "/dev/std"):
		case path.IsAbs(name):
			files[i] = name
		default:
			files[i] = path.Join(field("dir"), name)
		}
	}
	return files
}
