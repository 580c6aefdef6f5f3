package define

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/command"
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

	d := &Definition{jobID: cmp.Or(batch.JobIDOf(b.Spec), newJobID()), Request: batch.SubmitRequest{
		Runtime:  b.Runtime,
		Items:    b.Items,
		Identity: map[string]string{},
	}}
	args = d.replaceScript(b.Spec, args, in)
	d.Request.Command = quoteAll(args)
	if d.items, err = f.storedItems(b, in); err != nil {
		return nil, err
	}

	switch {
	case len(args) > 0 || b.Runtime != command.Runtime:
		d.Tasks = d.items.Count
		err = f.defineSpec(d, args, in)
		b.Command = d.Request.Command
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

// keepSyntax makes sure that a new command is not read differently than the user expects.
func (f *Flags) keepSyntax(b *batch.Definition, args []string) error {
	shells := []shellFlag{shellUnnamed, shellSh, shellBash}
	stored := slices.IndexFunc(shells, func(s shellFlag) bool { return b.Identity["--shell"] == digest(string(s)) })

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
		f.shell = shells[stored]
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

	identity := d.Request.Identity
	for field, parts := range map[string][]string{
		"args":   {"command", "--shell", "--replace"},
		"dir":    {"directory"},
		"stdin":  {"--stdin"},
		"stdout": {"--stdout"},
		"stderr": {"--stderr"},
	} {
		if old[field] == nil || f.set.Changed(field) || (field == "args" && hasCommand) {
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

	if hasCommand { // it names its own files
		delete(oldEnv, command.ScriptEnv)
		delete(oldEnv, command.ScriptPathEnv)
		delete(oldEnv, command.FunctionsEnv)
		delete(oldEnv, command.NeedsJobEnv)
		delete(oldEnv, command.JobPathsEnv)
	}
	if d.bypassesWrappers {
		delete(oldEnv, command.JobIDEnv)
	}
	if reserved, ok := oldEnv[command.ReservedEnv].(string); ok { // --env fixes a variable's value
		oldEnv[command.ReservedEnv] = withoutVariables(strings.Fields(reserved), env)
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
