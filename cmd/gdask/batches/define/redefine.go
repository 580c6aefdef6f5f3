package define

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/wire"
)

// commandFlags are the flags of gdask submit with which gdask retry corrects a command.
var commandFlags = []string{"shell", "replace", "env", "grace-period", "dir", "stdin", "stdout", "stderr"}

// AddCommandFlags is like AddTo, but for Redefine.
func (f *Flags) AddCommandFlags(set *pflag.FlagSet) {
	f.AddTo(pflag.NewFlagSet("", pflag.ContinueOnError))
	for _, name := range commandFlags {
		flag := f.set.Lookup(name)
		flag.Usage, _, _ = strings.Cut(flag.Usage, " (default")
		set.AddFlag(flag)
	}
	set.StringVar(&f.csv, "csv", "", "read the column names from this `file`, for a batch of an earlier release")
}

// ChangesCommand reports whether any of the flags from AddCommandFlags was given.
func (f *Flags) ChangesCommand() bool {
	return f.csv != "" || slices.ContainsFunc(commandFlags, f.set.Changed)
}

// Redefine changes a batch's definition. What args and the flags omit stays as it is.
func (f *Flags) Redefine(b *batch.Definition, args []string, in Input) (warnings []string, err error) {
	f.Runtime = b.Runtime
	if err := cmp.Or(f.check(), f.keepSyntax(b, args)); err != nil {
		return nil, err
	}

	d := &Definition{jobID: cmp.Or(b.JobID, newJobID()), isRetry: true, Request: batch.SubmitRequest{
		Runtime:  b.Runtime,
		Items:    b.Items,
		Identity: map[string]string{},
	}}
	if args, err = f.replaceScript(d, b.Spec, args, in); err != nil {
		return nil, err
	}

	d.Request.Command = quoteAll(args)
	if d.items, err = f.storedItems(b, in); err != nil {
		return nil, err
	}

	switch {
	case len(args) > 0 || b.Runtime != command.Runtime:
		d.Tasks = d.items.Count
		err = f.defineSpec(d, args, in)
		b.Command = d.Request.Command
		b.Scripts = d.Request.Scripts
	default: // keepOmitted restores the command
		err = f.defineSpec(d, []string{"true"}, in)
	}
	if err == nil && b.Runtime == command.Runtime {
		err = f.keepOmitted(d, b, len(args) > 0)
	}

	if f.dir != "" {
		b.TaskDirectory = d.Request.TaskDirectory
	}

	b.Spec = d.Request.Spec
	b.ColumnNames = d.items.names
	d.Request.Identity["--after"] = b.Identity["--after"]
	b.Identity = d.Request.Identity
	return d.Warnings, err
}

// replaceScript reads the job script that a retry's command names, if the batch has one, and returns the command.
func (f *Flags) replaceScript(d *Definition, spec []byte, args []string, in Input) (_ []string, err error) {
	env, _ := wire.Opaque{Raw: spec}.Field("env")
	_, d.hasJobID = env.Field("SLURM_JOB_ID")

	path, text := batch.JobScript(spec)
	switch {
	case path == "" && !batch.IsLegacyJobScript(spec):
		return args, nil
	case len(args) == 0 && batch.HasOwnJobs(spec): // the flags must suit sbatch
		d.script = &jobScript{usesSbatch: true}
		return args, nil
	}

	if args, err = f.readJobScript(d, args, in); err != nil || d.script == nil {
		return args, err
	}

	if d.script.usesSbatch {
		if path != "" && slurm.ScriptOptions(text, nil)["array"] != slurm.ScriptOptions(d.script.text, nil)["array"] {
			d.Warnings = append(d.Warnings, "a retry keeps the batch's elements; to apply the new --array, submit the script again afterwards")
		}
		return args, nil
	}

	_, hadSignal := env.Field("_GDASK_SIGNAL") // from an earlier release
	if batch.HasOwnJobs(spec) || hadSignal {
		return nil, usagef("the script of this batch needs its own Slurm jobs; add --cluster slurm, or submit it as a new batch")
	}
	if path != "" && !slices.Equal(slurm.ParseHeader(text), slurm.ParseHeader(d.script.text)) {
		d.Warnings = append(d.Warnings, "a retry does not apply changed #SBATCH lines; pass them as flags, or submit the script with --rerun")
	}
	return args, nil
}

// keepSyntax makes sure that a new command is not read differently than the user expects.
func (f *Flags) keepSyntax(b *batch.Definition, args []string) error {
	shells := []shellFlag{shellUnnamed, shellSh, shellBash}
	stored := slices.IndexFunc(shells, func(s shellFlag) bool { return b.Identity["--shell"] == digest(string(s)) })

	// Earlier releases chose /bin/sh for some scripts of a plain --shell.
	spec, _, _ := msgp.ReadMapStrIntfBytes(b.Spec, nil) // keepOmitted reports an invalid one
	if program, _ := spec["args"].([]any); stored == 0 && len(program) == 3 && program[0] == "/bin/sh" {
		stored = 1
	}

	switch {
	case len(args) == 0 && (f.set.Changed("shell") || f.replace != ""):
		return usagef("--shell and --replace require the command; put it after --")
	case len(args) == 0:
	case args[0] == "" || slices.Contains(args, ":::"):
		return usagef("a retry takes a command without items; to add items, submit the batch again")
	case b.Identity["--replace"] != "" && f.replace == "":
		return usagef("the batch was submitted with --replace; repeat it, or use --replace {}")
	case stored < 0 || (f.set.Changed("shell") && f.shell != shellUnnamed):
	case f.shell.isSet() || len(args) == 1 || quoteAll(args) == strings.Join(args, " "):
		f.shell = shells[stored] //nolint:gosec // the case above handles -1
	default:
		return usagef("the batch was submitted with --shell, which would parse these arguments; " +
			"add --shell or --shell=false")
	}
	return nil
}

func (f *Flags) storedItems(b *batch.Definition, in Input) (it *items, err error) {
	it = &items{source: "the batch", names: b.ColumnNames}
	if f.csv != "" {
		if b.ColumnNames != nil {
			return nil, usagef("a retry keeps the batch's rows, so omit --csv; to add rows, submit the batch again")
		}

		file, err := f.readItems(in)
		if err != nil {
			return nil, err
		}
		it.names = file.names
		f.csv = ""
	}

	if digest(it.names...) != b.Identity["column names"] {
		return nil, usagef("the batch's column names are not stored; pass the --csv file that it was submitted with, if any")
	}

	it.ItemList, err = batch.ListItems(b.Items)
	return it, err
}

// keepOmitted copies the parts of the old spec that were not given again to d.
func (f *Flags) keepOmitted(d *Definition, b *batch.Definition, hasCommand bool) error {
	old, _, oldErr := msgp.ReadMapStrIntfBytes(b.Spec, nil)
	spec, _, err := msgp.ReadMapStrIntfBytes(d.Request.Spec, nil)
	if err := cmp.Or(oldErr, err); err != nil {
		return err
	}

	// The files and variables with which a worker stands in for Slurm would override the real ones.
	_, hadScript := old["script"]
	hadScript = hadScript || batch.IsLegacyJobScript(b.Spec)
	movesToSlurm := hadScript && !batch.HasOwnJobs(b.Spec) && batch.HasOwnJobs(d.Request.Spec)
	if !hasCommand {
		for _, field := range []string{"script", "script_argument", "append"} {
			if old[field] != nil {
				spec[field] = old[field]
			}
		}
	}

	identity := d.Request.Identity
	for field, parts := range map[string][]string{
		"args":   {"command", "--shell", "--replace"},
		"dir":    {"directory"},
		"stdin":  {"--stdin"},
		"stdout": {"--stdout"},
		"stderr": {"--stderr"},
	} {
		if old[field] == nil || f.set.Changed(field) || (field == "args" && hasCommand) || (movesToSlurm && strings.HasPrefix(field, "std")) {
			continue
		}

		spec[field] = old[field]
		for _, part := range parts {
			identity[part] = b.Identity[part]
		}
	}

	env, _ := spec["env"].(map[string]any)
	oldEnv, _ := old["env"].(map[string]any)
	if oldEnv[batch.ArrayIDEnv] == nil && slices.Contains(d.implicit, batch.ArrayIDEnv) { // an earlier release's batch keeps its number
		delete(env, batch.ArrayIDEnv)
	}

	if hasCommand {
		reserved, _ := oldEnv["_GDASK_RESERVED"].(string) // an earlier release's list of variables that workers now set
		isNoLongerImitated := hadScript && (movesToSlurm || d.script == nil)
		maps.DeleteFunc(oldEnv, func(name string, _ any) bool {
			isOfJob := strings.HasPrefix(name, "SLURM_") || name == "ENVIRONMENT"
			return strings.HasPrefix(name, "_GDASK_") || slices.Contains(strings.Fields(reserved), name) || (isOfJob && isNoLongerImitated)
		})
	}

	keepsUserVariable := false
	for name, value := range oldEnv {
		isImplicit := slices.Contains(d.implicit, name)
		if env[name] == nil || isImplicit {
			env[name] = value
			keepsUserVariable = keepsUserVariable || (!isImplicit && !strings.HasPrefix(name, "_GDASK_"))
		}
	}

	if len(f.allVariables()) == 0 {
		identity["--env"] = b.Identity["--env"]
	} else if keepsUserVariable { // their original text is unknown, so no submission can match
		d.identify("--env", b.Identity["--env"], identity["--env"])
	}

	d.Request.Spec, err = msgp.AppendIntf(nil, spec)
	return err
}
