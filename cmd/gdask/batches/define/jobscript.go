package define

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/cluster/slurmjobs"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/placeholder"
	"github.com/gdask/gdask/sdk/helper/units"
)

// maxArraySize is the most that Slurm can be configured for.
const maxArraySize = 4_000_001

const byteOrderMark = "\uFEFF"

var (
	leadingZeros = lazyregexp.New(`\b0+(\d)`)

	// A real job has none of the variables that workers set, and the elements of an array share all others.
	workerVariable = lazyregexp.New(`\bGDASK_(THREADS|RESERVED_MEMORY|ATTEMPT)\b`)
	itemVariable   = lazyregexp.New(`\bGDASK_(ITEM|INDEX)\b`)
	ownLog         = lazyregexp.New(`%\d*[jJA]|^(/dev/null|none|)$`)
)

// jobScript is the script of --sbatch-header.
type jobScript struct {
	path, text string
	argument   int               // its position in the command
	options    map[string]string // see slurm.ScriptOptions
	usesSbatch bool              // otherwise workers run it
	manager    string

	args []string // the command, once it is known
}

func (s *jobScript) jobName() string { return cmp.Or(s.options["job-name"], filepath.Base(s.path)) }
func (s *jobScript) appends() bool   { return strings.EqualFold(s.options["open-mode"], "append") }

// applyHeader implements --sbatch-header. It sets the flags that the command line omits, and returns the command.
func (f *Flags) applyHeader(d *Definition, args []string, in Input) ([]string, error) {
	command, err := f.readJobScript(d, args, in)
	switch {
	case err != nil:
		return nil, err
	case d.script == nil:
		return nil, usagef("--sbatch-header: the command names no script of at most %s that starts with #! or #SBATCH lines; "+
			"write it as in: gdask submit --sbatch-header -- job.sh", units.FormatBytes(maxScriptBytes))
	case !d.script.usesSbatch:
		return command, f.translateHeader(d, in)
	case f.skipOptions != nil:
		return nil, usagef("--skip-sbatch does not apply to Slurm, which reads the script itself; " +
			"remove it, and override options as in --sbatch=--ntasks=1")
	}

	h := newHeader(d.script)
	f.translate(h, "array", d.jobID, in)
	return command, f.setFlags(h)
}

// readJobScript sets d.script if args name one, and returns the command that runs it.
func (f *Flags) readJobScript(d *Definition, args []string, in Input) ([]string, error) {
	end := slices.IndexFunc(args, listSeparator().MatchString)
	if end < 0 {
		end = len(args)
	}

	s := findScript(args[:end], in)
	if s == nil {
		return args, nil
	}

	if strings.HasPrefix(s.text, byteOrderMark) || strings.Contains(s.text, "\r\n") {
		return nil, usagef("%s has a byte order mark or CRLF line endings, which sbatch and shells do not accept; convert it with dos2unix", s.path)
	}

	manager, isInAllocation, err := f.manager(in)
	if err != nil {
		return nil, err
	}
	s.manager = manager
	s.usesSbatch = manager == slurm.Name
	s.options = slurm.ScriptOptions(s.text, in.Environ)
	d.script = s

	// Like sbatch, this needs neither ./ nor permission to execute.
	typed := args
	interpreter := interpreterWords(s.text)
	isInterpreter := func(word string) bool { return filepath.Base(word) == filepath.Base(args[0]) }
	hasInterpreter := slices.Equal(args[:s.argument], interpreter) || (s.argument == 1 && slices.ContainsFunc(interpreter, isInterpreter))
	args = slices.Concat(args[:s.argument], []string{s.path}, args[s.argument+1:])
	if s.argument == 0 {
		args = slices.Concat(interpreter, args)
		s.argument = len(interpreter)
		hasInterpreter = true
	}
	s.args = args

	switch {
	case isInAllocation:
		return nil, usagef("--sbatch-header cannot run %s inside this Slurm job, whose ID and resources its tasks would share; "+
			"to give it its own jobs, use --cluster slurm; to use this job's nodes, %s", s.path, f.PlainBatch(d, "", in))
	case f.shell.isSet():
		return nil, usagef("--shell cannot be combined with a job script; move the shell's part into the script")
	case s.usesSbatch && !hasInterpreter:
		return nil, usagef("sbatch runs %s by its #! line, and cannot start it through %s; run: %s",
			s.path, typed[0], f.corrected(in, typed[s.argument:]))
	}
	return args, nil
}

// findScript returns the first argument that names a script with #SBATCH lines, or else the program if that is a script.
func findScript(args []string, in Input) (found *jobScript) {
	for i, arg := range args[:min(len(args), maxNamedFiles)] {
		s := &jobScript{path: filepath.Clean(in.path(arg)), argument: i}
		if start := readStart(s.path); len(start) == 0 || !strings.HasPrefix(strings.TrimLeft(string(start), byteOrderMark+" \t\r\n"), "#") {
			continue
		}

		s.text = string(readText(s.path, maxScriptBytes))
		if slurm.ParseHeader(strings.TrimPrefix(s.text, byteOrderMark)) != nil {
			return s
		}
		if i == 0 && strings.HasPrefix(s.text, "#!") {
			found = s
		}
	}
	return found
}

// interpreterWords returns the words of a script's #! line, if it has one.
func interpreterWords(script string) []string {
	first, _, _ := strings.Cut(script, "\n")
	if rest, ok := strings.CutPrefix(first, "#!"); ok {
		return strings.Fields(rest)
	}
	return nil
}

// removeRepeatedNumbers makes an array what Slurm would make of its ranges.
func (it *items) removeRepeatedNumbers() (err error) {
	if len(it.Ranges) > 0 && it.Count > maxArraySize {
		return usagef("the array has %d elements, and the limit for a job script is %d; submit it without --sbatch-header", it.Count, maxArraySize)
	}
	if len(it.Ranges) < 2 {
		return nil
	}

	var numbers []int64
	for _, r := range it.Ranges {
		for i := range int64(r.Count) {
			numbers = append(numbers, r.First+i*r.Step)
		}
	}
	slices.Sort(numbers)
	numbers = slices.Compact(numbers)
	if len(numbers) == it.Count {
		return nil
	}

	var ranges []batch.Range
	for i, n := range numbers {
		if i == 0 || n != numbers[i-1]+1 {
			ranges = append(ranges, batch.Range{First: n, Step: 1})
		}
		ranges[len(ranges)-1].Count++
	}
	it.ItemList, err = batch.ListItems(batch.Items{Ranges: ranges})
	return err
}

// addScript adds the job script to a spec that is otherwise complete.
func (f *Flags) addScript(d *Definition, spec map[string]any, dir placeholder.Template, files map[string]placeholder.Template) error {
	s := d.script
	spec["script"] = s.text
	spec["script_argument"] = s.argument

	if !s.usesSbatch {
		spec["append"] = s.appends()
		if err := checkFiles(d.items, dir, files, s.appends()); err != nil {
			return usagef("%w, or %%a to the script's --output and --error", err)
		}
		return nil
	}

	spec[batch.OwnJobsField] = true
	if f.dir == "" { // the script may have --chdir
		delete(spec, "dir")
	}
	if err := f.checkForSbatch(d, spec, files); err != nil {
		return err
	}

	maps.DeleteFunc(files, func(_ string, name placeholder.Template) bool { return strings.Contains(fmt.Sprint(name), "%") })
	if err := checkFiles(d.items, dir, files, s.appends()); err != nil {
		return &UsageError{err}
	}
	return nil
}

// checkForSbatch returns an error for what a real job cannot have.
func (f *Flags) checkForSbatch(d *Definition, spec map[string]any, files map[string]placeholder.Template) error {
	s := d.script
	for _, name := range slices.Sorted(maps.Keys(s.options)) {
		if hint := slurm.ScriptOptionHint(name); hint != "" {
			return usagef("%s has the option --%s; remove it: %s", s.path, name, hint)
		}
	}

	if f.gracePeriod != "" {
		return usagef("--grace-period does not apply to a Slurm job, whose processes Slurm kills when its script exits; remove it")
	}
	if name := workerVariable().FindString(s.text); name != "" {
		return usagef("%s uses %s, which only workers set; use Slurm's variables, such as SLURM_CPUS_PER_TASK", s.path, name)
	}

	if len(d.items.Ranges) == 0 {
		for stream, option := range map[string]string{"stdout": "output", "stderr": "error"} {
			if d.Tasks > 1 && !s.appends() && spec[stream] == nil && !d.isRetry && !ownLog().MatchString(s.options[option]) {
				return usagef("the jobs of all items would overwrite %s; add %%j to the script's --%s, or pass --%s 'logs/{#}.log'",
					s.options[option], option, stream)
			}
		}
		return nil
	}

	isTemplate := func(value any) bool {
		_, is := value.(placeholder.Template)
		return is
	}
	isBeyondSlurm := func(p placeholder.Part) bool { return p.Text == "" && p != placeholder.Part{Field: 1} }

	args, _ := spec["args"].([]any)
	env, _ := spec["env"].(map[string]any)
	dir, _ := spec["dir"].(placeholder.Template)
	differs := slices.ContainsFunc(slices.AppendSeq(args, maps.Values(env)), isTemplate) || !isConstant(dir) || itemVariable().MatchString(s.text)
	for _, name := range files {
		differs = differs || slices.ContainsFunc(name.Parts, isBeyondSlurm)
	}

	if differs {
		return usagef("the elements of a Slurm array differ only in $SLURM_ARRAY_TASK_ID, so they get no placeholders or GDASK_ITEM, " +
			"except {} in the names of files; use that variable, or replace the array with a list, as in: job.sh {} ::: $(seq 100)")
	}
	return nil
}

// sbatchLine returns the call of sbatch for a dry run.
func (d *Definition) sbatchLine(index int) (string, error) {
	b := &batch.JobBatch{Environment: d.Request.Environment, Items: d.items.ItemList}
	b.Spec = d.Request.Spec
	b.Options = d.Request.Options

	s, err := slurmjobs.Script(b, index, b.Options.Limit)
	if err != nil {
		return "", err
	}
	return quoteAll(slices.Concat([]string{"sbatch"}, s.Options, []string{s.Path}, s.Args)), nil
}

// PlainBatch returns advice that ends with the command line that runs a job script on workers. That omits the options
// which a refusal calls invalid.
func (f *Flags) PlainBatch(d *Definition, refusal string, in Input) string {
	refusal = strings.NewReplacer("feature", "constraint", "generic resource", "gres").Replace(strings.ToLower(refusal))
	isInvalid := func(name string) bool {
		return strings.Contains(refusal, "invalid "+name) || (strings.HasPrefix(name, "gpus") && strings.Contains(refusal, "invalid gres"))
	}

	h := newHeader(d.script)
	var ignored []string
	for _, name := range slices.Sorted(maps.Keys(h.options)) {
		if isInvalid(name) || !f.translate(h, name, d.jobID, in) {
			ignored = append(ignored, strings.TrimSuffix("--"+name+"="+h.options[name], "="))
		}
	}

	// Several tasks cannot share a file.
	h.flags["stderr"] = cmp.Or(h.flags["stderr"], h.flags["stdout"])
	for _, stream := range []string{"stdout", "stderr"} {
		hasSeveral := f.array+h.options["array"] != "" || d.Tasks > 1
		if name := h.flags[stream]; strings.Contains(name, "%") || (hasSeveral && !strings.Contains(name, "{")) {
			delete(h.flags, stream)
		}
	}

	var flags []string
	for name := range strings.FieldsSeq("array limit threads memory gpus time-limit dir stdin stdout stderr") {
		if value := cmp.Or(h.flags[name], f.fromHeader[name]); value != "" && (!f.set.Changed(name) || f.fromHeader[name] != "") {
			flags = append(flags, "--"+name, value)
		}
	}
	for _, option := range h.placement {
		if d.script.usesSbatch {
			flags = append(flags, "--sbatch="+option)
		}
	}

	code := comment().ReplaceAllString(d.script.text, "")
	if name := jobIDName().FindString(code); name != "" && !callsSlurm().MatchString(code) {
		flags = append(flags, ownNumber(name, d.script.path)...)
	}

	words := in.Words
	in.Words = nil
	for i := 0; i < len(words); i++ {
		name, _, hasValue := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(words[i], "--sbatch="), "--"), "=")
		switch {
		case name == "sbatch-header":
		case !strings.HasPrefix(words[i], "--") || name == "" || !isInvalid(name):
			in.Words = append(in.Words, words[i])
		case !hasValue:
			i++
		}
	}

	command, _ := f.cutLists(d.script.args, in)
	if ignored == nil {
		return "submit a plain batch: " + f.corrected(in, command, flags...)
	}
	return "and if it can do without " + strings.Join(ignored, " ") + ", submit a plain batch: " + f.corrected(in, command, flags...)
}

// ChangedScript returns the path of the script that a spec has stored, if the file no longer has that text, or else "".
func ChangedScript(spec []byte) string {
	path, text := batch.JobScript(spec)
	if string(readText(path, maxScriptBytes)) == text {
		return ""
	}
	return path
}
