package slurm

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

// Request is what one submitter adds to the configuration of a manager.
type Request struct {
	Environ   []string // for the Slurm commands and the jobs; nil means this process's
	Directory string   // working directory of the jobs, for as long as it exists

	// These override the configuration.
	Partition, Account string
	Options            []string // for sbatch

	// What a task needs. Options that request less are overridden.
	Threads  int
	Memory   int64
	TaskTime time.Duration
	GPUs     map[string]int // by pool

	// JobTime is the time limit of the pools that have no configured one. Check fails if the options
	// request less.
	JobTime time.Duration
}

// NewFor returns the class of an in-process manager that serves r.
func NewFor(r Request) *clustermanager.Class {
	build := func(c *config) (*manager, error) {
		c.request = r
		return newManager(c)
	}
	return clustermanager.New(Name, build, clustermanager.Version("1.0.0"))
}

// TimeLimitError reports that jobs cannot get their pool's time limit.
type TimeLimitError struct {
	Source          string // such as "partition short"
	Maximum, Wanted time.Duration
}

func (e *TimeLimitError) Error() string {
	return fmt.Sprintf("%s allows at most %v, but the workers' time limit is %v; lower the limit or choose "+
		"another partition", e.Source, e.Maximum, e.Wanted)
}

// CheckOptions returns an error that quotes the first of r.Options that sbatch must not get, for workers
// or for a [Script].
func (r *Request) CheckOptions(isForScript bool) error {
	for _, text := range r.Options {
		if !strings.HasPrefix(strings.TrimSpace(text), "-") || strings.Contains(text, " --") {
			return fmt.Errorf("%q is not one sbatch option; repeat the flag for each, as in --sbatch=--qos=long", text)
		}

		for _, o := range parseOption(text) {
			hint := hintForOption(o)
			if isForScript {
				hint = ScriptOptionHint(o.name)
			}
			if isForScript && o.name == "array" {
				hint = "use gdask's own --array"
			}

			if hint != "" {
				return fmt.Errorf("%q is reserved by gdask; remove it: %s", text, hint)
			}
			if (o.name == "partition" && r.Partition != "") || (o.name == "account" && r.Account != "") {
				return fmt.Errorf("%q conflicts with the batch's --%s; use only that flag", text, o.name)
			}
		}
	}
	return nil
}

// checkSizes returns an error if a job's options override one of r.Options, which means that it is too small.
func (r *Request) checkSizes(job []option) error {
	requested := (&jobSettings{Options: r.Options}).allOptions()
	for _, kind := range []optionKind{cpuOptions, memoryOptions, timeOptions} {
		o, isRequested := kind.lastOption(requested)
		if final, _ := kind.lastOption(job); isRequested && o != final {
			return fmt.Errorf("--%s=%s is less than a task needs; raise it to %s, or remove it", o.name, o.value, final.value)
		}
	}
	return nil
}

// applyTo adds the request to the options of a pool's jobs.
func (r *Request) applyTo(s *jobSettings, pool clustermanager.Pool) {
	if r.Directory != "" {
		s.Options = append([]string{"--chdir=" + r.jobDirectory()}, s.Options...)
	}
	s.Options = append(s.Options, r.Options...)
	if r.Partition != "" {
		s.Options = append(s.Options, "--partition="+r.Partition)
	}
	if r.Account != "" {
		s.Options = append(s.Options, "--account="+r.Account)
	}
	s.Options = append(s.Options, r.sizeOptions(s.allOptions(), pool)...)
}

// environ returns a copy of the submitter's environment.
func (c *config) environ() []string {
	if c.request.Environ == nil {
		return os.Environ()
	}
	return slices.Clone(c.request.Environ)
}

func (c *config) getenv(name string) string { return lookup(c.environ(), name) }

func lookup(environ []string, name string) string {
	for _, entry := range slices.Backward(environ) {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value
		}
	}
	return ""
}
