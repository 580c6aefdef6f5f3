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

	Partition, Account string // these override the configuration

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

// applyTo adds the request to the options of a pool's jobs.
func (r *Request) applyTo(s *jobSettings, pool clustermanager.Pool) {
	if r.Directory != "" {
		s.Options = append([]string{"--chdir=" + r.jobDirectory()}, s.Options...)
	}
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
