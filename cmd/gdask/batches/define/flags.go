package define

import (
	"fmt"
	"math"
	"strings"

	"github.com/spf13/pflag"

	"github.com/gdask/gdask/core/config/flagvalue"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/gpus"
	"github.com/gdask/gdask/sdk/helper/units"
)

// maxJobs limits -j, since a local worker needs threads and file descriptors for each command.
const maxJobs = 2000

// A UsageError is a mistake in the flags or arguments, as opposed to one in an input file.
type UsageError struct{ Err error }

func (e *UsageError) Error() string { return e.Err.Error() }
func (e *UsageError) Unwrap() error { return e.Err }

func usagef(format string, args ...any) error { return &UsageError{fmt.Errorf(format, args...)} }

// Flags holds the flags of gdask submit that define a batch.
type Flags struct {
	Runtime string
	DryRun  bool

	set                          *pflag.FlagSet
	name, array, eachLine, csv   string
	dir, stdin, stdout, stderr   string
	replace, gracePeriod, colsep string
	null, header                 bool
	shell                        shellFlag
	env, after, skipOptions      []string
	lists                        []string          // the arguments from the first :::, if they are items; set by readCommand
	fromHeader                   map[string]string // the values of the flags that setFlags has set
	options                      func(*batch.Options) error
}

// AddTo adds the flags to set. It must be called before Define.
func (f *Flags) AddTo(set *pflag.FlagSet) {
	f.set = set
	set.StringVar(&f.array, "array", "", "run a task for each number in these `ranges`, such as 1-100, 0-100:5 or 1,5,7-9")
	set.StringVar(&f.eachLine, "each-line", "", "run a task for each line of this `file`; - is standard input")
	set.BoolVarP(&f.null, "null", "0", false, "the items of --each-line end with NUL, as from find -print0")
	set.StringVarP(&f.colsep, "colsep", "C", "", "split each item into the columns {1}, {2} and so on at this regular `expression`")
	set.StringVar(&f.csv, "csv", "",
		"run a task for each row of this `file`, whose first row names the columns; - is standard input")
	set.StringVarP(&f.replace, "replace", "I", "", "use this `text` as the placeholder for the item, and leave {} unchanged")

	set.BoolVar(&f.header, "sbatch-header", false,
		"run a Slurm job script: through sbatch with --cluster slurm, and elsewhere with the settings of its #SBATCH lines")
	set.StringSliceVar(&f.skipOptions, "skip-sbatch", nil, "`names` of #SBATCH options to leave out on other clusters than Slurm, such as ntasks,signal")

	set.StringVar(&f.name, "name", "", "`name` of the batch; submitting the same batch again resumes it")
	set.StringSliceVar(&f.after, "after", nil, "start when this `batch` has succeeded (repeatable)")
	flagvalue.BoolVar(set, &f.DryRun, "dry-run", false, "print the commands instead of submitting them")

	set.VarPF(&f.shell, "shell", "", "run the command as a script for Bash, or for the shell that --shell=sh or the key submit.shell names").
		NoOptDefVal = shellUnnamed
	set.StringArrayVar(&f.env, "env", nil,
		"set an environment variable, as `NAME=VALUE`, or pass one on, as NAME (repeatable)")
	set.Func("grace-period", "kill the processes that outlive the command after this `duration`, without failing its task",
		f.setGracePeriod)
	set.StringVar(&f.dir, "dir", "", "working `directory` of the tasks (default the current one)")
	set.StringVar(&f.stdin, "stdin", "", "`file` that a task reads as standard input")
	set.StringVar(&f.stdout, "stdout", "",
		"`file` that receives a task's standard output, such as logs/{#}.out (default kept by the scheduler)")
	set.StringVar(&f.stderr, "stderr", "", "`file` that receives a task's standard error (default kept by the scheduler)")

	set.StringVar(&f.Runtime, "runtime", command.Runtime,
		"`name` of the runtime; other runtimes take FIELD=VALUE arguments, which --help then lists")
	f.options = AddOptionFlags(set)
}

// setGracePeriod passes the value to the workers in the command's environment, which the batch stores.
func (f *Flags) setGracePeriod(text string) error {
	_, err := units.ParseDuration(text)
	f.gracePeriod = command.GracePeriodEnv + "=" + text
	return err
}

// AddOptionFlags adds the flags for a batch's options to set. The returned function changes
// only the options whose flags were given.
func AddOptionFlags(set *pflag.FlagSet) (apply func(*batch.Options) error) {
	var parsed batch.Options
	flagvalue.IntVar(set, &parsed.Threads, "threads", "", 0, "threads that each task occupies (default 1)")
	memory := set.String("memory", "", "memory to reserve for each task, as a `size` such as 4GiB; not enforced")
	resources := set.StringArray("resources", nil,
		"resource `amounts` that each task needs, such as \"GPU=1 licenses=2\"")
	flagvalue.DurationVar(set, &parsed.TimeLimit, "time-limit", 0, "kill a task that runs longer than this, such as 30m")

	priority := set.String("priority", "", "tasks with a higher `number` run first (default 0)")
	flagvalue.IntVar(set, &parsed.Limit, "limit", "", 0, "run at most this many tasks at a time")
	flagvalue.IntVar(set, &parsed.Request.Jobs, "jobs", "j", 0,
		"run this many tasks at a time, even on fewer cores, or in more jobs than the default")
	flagvalue.IntVar(set, &parsed.Request.GPUs, "gpus", "", 0,
		"GPUs that each task gets for itself, from Slurm or from those visible on this machine")
	set.Lookup("gpus").Value = gpusFlag{set.Lookup("gpus").Value}
	flagvalue.IntVar(set, &parsed.Retries, "retries", "", 0, "run a failed task again up to this many times")
	flagvalue.IntVar(set, &parsed.MaxFailures, "max-failures", "", 0,
		"cancel the rest of the batch once this many tasks have failed")

	return func(o *batch.Options) (firstErr error) {
		set.VisitAll(func(flag *pflag.Flag) {
			if !flag.Changed || firstErr != nil {
				return
			}

			var err error
			switch flag.Name {
			case "threads":
				o.Threads = parsed.Threads
				err = atLeast(o.Threads, 1)
			case "limit":
				o.Limit = parsed.Limit
				err = atLeast(o.Limit, 0)
			case "retries":
				o.Retries = parsed.Retries
				err = atLeast(o.Retries, 0)
			case "max-failures":
				o.MaxFailures = parsed.MaxFailures
				err = atLeast(o.MaxFailures, 0)
			case "time-limit":
				o.TimeLimit = parsed.TimeLimit
			case "priority":
				o.Priority, err = finite(*priority)
			case "resources":
				o.Resources, err = parseResources(strings.Join(*resources, " "))
			case "memory":
				// Slurm reads a bare number as megabytes, and gdask as bytes.
				o.Memory, err = units.ParseBytes(*memory)
				if err == nil && o.Memory > 0 && o.Memory < 1e6 {
					err = fmt.Errorf("%s is less than 1 MB; use a unit, as in 512MiB", units.Count(int(o.Memory), "byte"))
				}
			}

			if err != nil {
				firstErr = usagef("invalid --%s: %w", flag.Name, err)
			}
		})

		if firstErr != nil {
			return firstErr
		}
		return applyRequest(set, &parsed, o)
	}
}

// gpusFlag explains what to do with sbatch's TYPE:COUNT.
type gpusFlag struct{ pflag.Value }

func (g gpusFlag) Set(text string) error {
	if _, count, ok := strings.CutLast(text, ":"); ok {
		return fmt.Errorf("must be a number; to choose a type, use --gpus %s --sbatch=--gres=gpu:%s", count, text)
	}
	return g.Value.Set(text)
}

// applyRequest applies -j and --gpus, which imply --limit and a resource.
func applyRequest(set *pflag.FlagSet, parsed, o *batch.Options) error {
	jobs := parsed.Request.Jobs
	switch {
	case set.Changed("jobs") && set.Changed("limit"):
		return usagef("-j and --limit cannot be combined; -j is also an upper bound")
	case set.Changed("jobs") && (jobs < 1 || jobs > maxJobs):
		return usagef("invalid -j: got %d, but it must be between 1 and %d", jobs, maxJobs)
	case set.Changed("jobs"):
		o.Request.Jobs = jobs
		o.Limit = jobs
	case set.Changed("limit"):
		o.Request.Jobs = 0
	}

	hasResource := set.Changed("resources") && o.Resources[gpus.Resource] > 0
	switch {
	case set.Changed("gpus") && hasResource:
		return usagef("--gpus and --resources GPU cannot be combined; use --gpus alone")
	case parsed.Request.GPUs < 0:
		return usagef("invalid --gpus: %w", atLeast(parsed.Request.GPUs, 0))
	case set.Changed("gpus"):
		o.Request.GPUs = parsed.Request.GPUs
		delete(o.Resources, gpus.Resource)
	case hasResource:
		o.Request.GPUs = 0
	}

	if o.Request.GPUs > 0 {
		if o.Resources == nil {
			o.Resources = map[string]float64{}
		}
		o.Resources[gpus.Resource] = float64(o.Request.GPUs)
	}
	return nil
}

func atLeast(n, minimum int) error {
	if n < minimum {
		return fmt.Errorf("got %d, but it must be at least %d", n, minimum)
	}
	return nil
}

func finite(text string) (float64, error) {
	n, err := units.ParseNumber(text)
	if err == nil && (math.IsInf(n, 0) || math.IsNaN(n)) {
		err = fmt.Errorf("%q is not a finite number", text)
	}
	return n, err
}

func parseResources(text string) (map[string]float64, error) {
	all := map[string]float64{}
	for pair := range strings.FieldsSeq(strings.ReplaceAll(text, ",", " ")) {
		name, amount, _ := strings.Cut(pair, "=")
		n, err := finite(amount)
		switch {
		case err != nil || name == "" || n < 0:
			return nil, fmt.Errorf("%q is not NAME=AMOUNT with an amount of at least 0, such as GPU=1", pair)
		case strings.HasPrefix(name, "gdask-"):
			return nil, fmt.Errorf("%s is reserved; use --threads, --memory or --time-limit", name)
		case n > 0:
			all[name] = n
		}
	}

	return all, nil
}
