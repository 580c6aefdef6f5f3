package slurmjobs

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/placeholder"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/wire"
)

// Script returns the call of sbatch that runs the task at index. For an array, that is the whole array, so that each
// attempt of an element sees the same SLURM_ARRAY_TASK_COUNT. limit is the number of its elements that run at a time, or 0.
func Script(b *batch.JobBatch, index, limit int) (*slurm.Script, error) {
	item := b.Items.Row(index)
	isArray := len(b.Items.Ranges) > 0
	if isArray {
		item = []string{"%a"} // only the names of files can have placeholders
	}

	filled, err := placeholder.Fill(b.Spec, index, item)
	if err != nil {
		return nil, err
	}
	spec, _, err := msgp.ReadMapStrIntfBytes(filled, nil)
	if err != nil {
		return nil, err
	}

	s := &slurm.Script{Directory: b.Directory, Limits: command.ParseSubmitter(b.Environment).Limits}
	s.Path, s.Text = batch.JobScript(filled)
	args, _ := spec["args"].([]any)
	for _, arg := range args[slices.Index(args, any(s.Path))+1:] {
		s.Args = append(s.Args, fmt.Sprint(arg))
	}

	variables := map[string]string{"GDASK_BATCH": strconv.FormatInt(b.Number, 10)}
	if !isArray {
		variables["GDASK_INDEX"] = strconv.Itoa(index)
		variables["GDASK_ITEM"] = strings.Join(item, ",")
	}

	env, _ := spec["env"].(map[string]any)
	for name, value := range env {
		if !slices.Contains(batch.ArraySizeVariables, name) { // Slurm sets these
			variables[name] = fmt.Sprint(value)
		}
	}
	s.Environ = process.WithOverrides(environ(b), variables)
	slices.Sort(s.Environ)

	s.Options = slices.Clone(b.Options.Request.Sbatch)
	addOptions(s, spec, &b.Options)
	if isArray {
		s.Options = append(s.Options, "--array="+formatRanges(b.Items.Ranges)+strings.TrimSuffix(fmt.Sprint("%", limit), "%0"))
	}

	exportVariables(s, variables)
	s.AddDefaults(b.Options.Request.JobDefaults)
	return s, nil
}

// environ returns the submitter's environment, as its own sbatch would get it.
func environ(b *batch.JobBatch) []string {
	submitter := command.ParseSubmitter(b.Environment)
	variables := submitter.Variables
	if host, _ := os.Hostname(); submitter.Host == host {
		maps.Copy(variables, submitter.Session)
	}

	// A batch stores no token, and a submitter on another host knows nothing about this Slurm.
	for _, name := range []string{"SLURM_JWT", "SLURM_CONF", "SLURM_CONF_SERVER"} {
		if value := os.Getenv(name); value != "" && variables[name] == "" {
			variables[name] = value
		}
	}
	return process.WithOverrides([]string{}, variables)
}

// addOptions translates the flags of gdask submit.
func addOptions(s *slurm.Script, spec map[string]any, o *batch.Options) {
	add := func(name, value string) {
		if value != "" {
			s.Options = append(s.Options, "--"+name+"="+value)
		}
	}
	addAmount := func(name string, amount float64) {
		if amount > 0 {
			add(name, strconv.Itoa(int(math.Ceil(amount))))
		}
	}

	for _, pair := range [][2]string{{"dir", "chdir"}, {"stdin", "input"}, {"stdout", "output"}, {"stderr", "error"}} {
		path, _ := spec[pair[0]].(string)
		add(pair[1], path)
	}

	add("partition", o.Request.Partition)
	add("account", o.Request.Account)
	addAmount("cpus-per-task", float64(o.Threads))
	if _, isPerCPU := s.Option("mem-per-cpu"); isPerCPU { // sbatch refuses --mem beside it
		text, _ := s.Option("cpus-per-task")
		cpus, _ := strconv.Atoi(text) // 0 if it is not set
		addAmount("mem-per-cpu", float64(o.Memory)/(1<<20)/float64(max(cpus, 1)))
	} else {
		addAmount("mem", float64(o.Memory)/(1<<20))
	}

	addAmount("time", o.TimeLimit.Minutes())
	if o.Request.GPUs > 0 {
		s.AddGPUs(o.Request.GPUs)
	}
}

// exportVariables lets the variables that a task needs reach a script that has an option such as --export=NONE.
func exportVariables(s *slurm.Script, variables map[string]string) {
	export, _ := s.Option("export")
	entries := strings.Split(export, ",")
	if export == "" || slices.ContainsFunc(entries, func(entry string) bool { return strings.EqualFold(entry, "ALL") }) {
		return
	}

	names := slices.DeleteFunc(slices.Sorted(maps.Keys(variables)), func(name string) bool {
		return strings.HasPrefix(name, "GDASK_") && !strings.Contains(s.Text, name)
	})
	if len(names) > 0 {
		entries = slices.DeleteFunc(entries, func(entry string) bool { return strings.EqualFold(entry, "NONE") || strings.EqualFold(entry, "NIL") })
		s.Options = append(s.Options, "--export="+strings.Join(append(entries, names...), ","))
	}
}

// Check returns sbatch's reason if it would refuse a batch's first job, and otherwise "".
func Check(ctx context.Context, b *batch.JobBatch) string {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()

	s, err := Script(b, 1, b.Options.Limit)
	if err != nil {
		return err.Error()
	}
	if err := s.Check(ctx); slurm.IsRefusal(err) && !slurm.IsTemporary(err) {
		return err.Error()
	}
	return ""
}

// makeLogDirectories creates the directories of --stdout and --stderr, as a worker would. Slurm does only since 23.02.
func makeLogDirectories(b *batch.JobBatch, s *slurm.Script) {
	for i, stream := range []string{"stdout", "stderr"} {
		_, isGiven := wire.Opaque{Raw: b.Spec}.Field(stream)
		if dir := filepath.Dir(s.Logs()[i]); isGiven && !strings.Contains(dir, "%") {
			_ = os.MkdirAll(dir, 0o777) // the job's failure names the missing log
		}
	}
}

// describeJob adds to j what the driver must know later, when the batch may have another definition.
func describeJob(j *record.BatchJob, b *batch.JobBatch, s *slurm.Script) {
	logs := s.Logs()
	j.Stdout = logs[0]
	j.Stderr = logs[1]

	mode, _ := s.Option("open-mode")
	j.Appends = strings.HasPrefix(strings.ToLower(mode), "a")
	j.Comment, _ = s.Option("comment")
	_, j.Held = s.Option("hold")

	if len(b.Items.Ranges) > 0 {
		j.Unwanted = formatElements(b.Items, batch.OtherTasks(j.Tasks, b.Items.Count))
	}
}

func formatRanges(ranges []batch.Range) string {
	parts := make([]string, len(ranges))
	for i, r := range ranges {
		parts[i] = strconv.FormatInt(r.First, 10)
		if r.Count > 1 {
			parts[i] += fmt.Sprint("-", r.First+int64(r.Count-1)*r.Step)
		}
		if r.Count > 1 && r.Step > 1 {
			parts[i] += fmt.Sprint(":", r.Step)
		}
	}
	return strings.Join(parts, ",")
}

// formatElements lists the numbers of some tasks. It uses no steps, which only sbatch knows.
func formatElements(items *batch.ItemList, tasks []batch.Span) string {
	var ranges []batch.Range
	for _, s := range tasks {
		for index := s.First; index <= s.Last; index++ {
			n, _ := strconv.ParseInt(items.Row(index)[0], 10, 64) // an array has only numbers
			if last := len(ranges) - 1; last >= 0 && ranges[last].First+int64(ranges[last].Count) == n {
				ranges[last].Count++
			} else {
				ranges = append(ranges, batch.Range{First: n, Step: 1, Count: 1})
			}
		}
	}

	slices.SortFunc(ranges, func(a, b batch.Range) int { return cmp.Compare(a.First, b.First) })
	return formatRanges(ranges)
}

// tagPrefix starts the tags of a batch's jobs.
func tagPrefix(b *batch.JobBatch) string { return slurm.TagPrefix + digest(b.ID) + "-" }

// tagOf is equal for two calls of sbatch if the job of one can stand in for the other's.
func tagOf(b *batch.JobBatch, s *slurm.Script) string { return tagPrefix(b) + digest(*s) }

func digest(value any) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%#v", value))
	return fmt.Sprintf("%x", sum[:8])
}
