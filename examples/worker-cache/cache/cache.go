// Package cache is a worker class that keeps the results of selected Go and Python calls on
// disk, so that they survive a cluster restart.
//
//	worker-class: cache
//	plugins:
//	  worker:
//	    cache:
//	      config: {prefixes: [simulate, train], directory: /scratch/cache, max-size: 50GiB}
//
// It stores a pure task only if its prefix is listed or it has the annotation cache=true.
// If Dask has fused several steps into the task, the list must also have the prefix of each.
// The annotation cache=false overrides the list. In Python, annotate the call that submits:
//
//	with dask.annotate(cache=True):
//	    total = frame.amount.sum().compute()
//
// An annotation around the code that builds a graph works for dask.delayed with pure=True. Dask
// drops it from dataframes, and from arrays unless optimization.fuse.active is false.
//
// Keys include the code: the Go executable, or the Python modules that the task can reach and
// the versions of all packages. They also include the versions and configuration of the
// worker's other classes. They do not include the files or databases that a task reads,
// so select only tasks whose sources never change, or change version when they do. A task
// that is read from the cache does not run, so it writes nothing either.
//
// Each worker prints its hits when it stops, and exports them as metrics.
//
// # Which jobs are found again
//
// A task is found again if it and all its inputs are pure and are pickled the same way in each run.
// Run Python programs with a fixed PYTHONHASHSEED, or Dask builds some tasks of arrays and
// dataframes differently each time. That covers submit, map, dask.delayed with pure=True, bags,
// arrays from NumPy or a seeded generator, and dataframes from from_pandas, from_map and read_csv.
//
// These tasks, and all that depend on them, run every time:
//
//   - Tasks that read a scattered value, and dask.delayed calls without pure=True.
//   - Tasks of read_parquet with its default reader, which Dask builds differently in each run.
//     Pass filesystem="arrow", or use from_map with pandas.read_parquet.
package cache

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// Class is the worker class "cache".
var Class = worker.New("cache", build, worker.Version("0.1.0"))

// cache holds the configuration and state of one worker.
type cache struct {
	Prefixes  []string  `json:"prefixes" doc:"task prefixes, usually function names, to cache without the annotation cache=true"`
	Directory string    `json:"directory" doc:"absolute path of the cache, which workers may share; the default is in the user's cache directory"`
	MaxSize   sdk.Bytes `json:"max-size" default:"10GiB" doc:"size above which the least recently used results are removed"`
	Version   string    `json:"version" doc:"any string; changing it invalidates all stored results"`

	// Storing only the slow chunks of a collection would mix them with newer ones.
	MinDuration time.Duration `json:"min-duration" doc:"deprecated; has no effect"`

	store                *store
	logger               hclog.Logger
	hits, misses, errors atomic.Int64
	impure               atomic.Int64
	warnOnce             sync.Once
}

func build(c *cache) (worker.Executor, error) {
	if c.MaxSize <= 0 {
		return nil, sdk.FieldErrorf("max-size", "must be positive, got %d", c.MaxSize)
	}
	if c.Directory != "" && !filepath.IsAbs(c.Directory) {
		return nil, sdk.FieldErrorf("directory", "must be an absolute path, got %q", c.Directory)
	}
	return c, nil
}

// Setup opens the directory. This is the only cache error that is not ignored, because it
// means that the configuration is wrong.
func (c *cache) Setup(ctx context.Context) error {
	c.logger = worker.InfoFrom(ctx).Logger
	if c.MinDuration > 0 {
		c.logger.Warn("min-duration is deprecated and has no effect; select the tasks to cache with prefixes or annotations")
	}

	directory := c.Directory
	if directory == "" {
		parent, err := os.UserCacheDir()
		if err != nil {
			return fmt.Errorf("no default cache directory: %w; set directory in the class's config", err)
		}
		directory = filepath.Join(parent, "gdask-worker-cache")
	}

	c.store = &store{directory: filepath.Join(directory, "results"), limit: int64(c.MaxSize)}
	return c.store.open()
}

// Execute returns the stored result of a task, or else runs the task and stores its result.
func (c *cache) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	if !c.selects(t) {
		return t.Run(ctx)
	}

	name, err := c.nameOf(t)
	if err != nil {
		c.skip(t, err)
		return t.Run(ctx)
	}

	if result, ok := c.load(t, name); ok {
		c.hits.Add(1)
		return result, nil
	}

	c.misses.Add(1)
	result, err := t.Run(ctx)
	if err != nil || ctx.Err() != nil { // a cancelled function may return a partial result
		return result, err
	}

	if c.isStillNamed(t, name) {
		c.save(t, name, result)
	}
	return result, nil
}

// selects reports whether the user asked to cache the task.
func (c *cache) selects(t worker.Task) bool {
	field, _ := t.Annotations().Field("cache")
	value, _ := task.DecodeValue(field, nil) // an unreadable annotation selects nothing
	if wanted, ok := value.(bool); ok {
		return wanted
	}
	if !slices.Contains(c.Prefixes, t.Prefix()) {
		return false
	}

	err := c.checkSteps(t)
	if err != nil {
		c.skip(t, err)
	}
	return err == nil
}

// checkSteps returns an error unless all steps of a task are listed. Dask may have fused it
// with one that reads a file.
func (c *cache) checkSteps(t worker.Task) error {
	steps, err := t.Steps()
	if err != nil {
		return fmt.Errorf("the steps of task %s are unknown: %w", t, err)
	}

	for _, step := range steps {
		if !slices.Contains(c.Prefixes, step) {
			return fmt.Errorf("task %s includes the step %q, which is not in prefixes; add it if its result never changes, "+
				"or call persist on its result so that Dask cannot fuse the two", t, step)
		}
	}
	return nil
}

// skip counts a selected task that cannot be cached. Most graphs have a few impure tasks.
func (c *cache) skip(t worker.Task, reason error) {
	if !t.Pure() {
		c.impure.Add(1)
		c.logger.Debug("not using the cache", "reason", reason)
		return
	}

	c.misses.Add(1)
	c.warnOnce.Do(func() {
		c.logger.Warn("a selected task cannot be cached; further ones are not logged", "reason", reason)
	})
}

func (c *cache) nameOf(t worker.Task) (string, error) {
	fingerprint, err := t.Fingerprint()
	return fmt.Sprintf("%x", sha256.Sum256([]byte(fingerprint+c.Version))), err
}

// isStillNamed reports whether a task ran the code that its name describes. Python may have
// imported a module that was edited in the meantime, or that could not be found before.
func (c *cache) isStillNamed(t worker.Task, name string) bool {
	if t.Runtime() != "python" {
		return true
	}

	current, err := c.nameOf(t)
	return err == nil && current == name
}

func (c *cache) load(t worker.Task, name string) (result worker.Result, ok bool) {
	data, err := c.store.get(name)
	if err == nil {
		err = result.UnmarshalBinary(data)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.errors.Add(1)
		c.logger.Warn("failed to read cached result; running the task", "task", t.String(), "error", err)
	}
	return result, err == nil
}

func (c *cache) save(t worker.Task, name string, result worker.Result) {
	if hosted, ok := result.Value.(*worker.HostedValue); ok && hosted.Nbytes() > int64(c.MaxSize) {
		return // avoid copying a value that will not fit
	}

	data, err := result.MarshalBinary()
	if err != nil {
		c.logger.Debug("not caching result", "task", t.String(), "reason", err)
		return
	}

	if err := c.store.put(name, data); err != nil {
		c.errors.Add(1)
		c.logger.Warn("failed to cache result", "task", t.String(), "error", err)
	}
}

// Teardown tells the user which results did not come from this run. It prints, because the
// default log level hides anything but warnings.
func (c *cache) Teardown(context.Context) error {
	hits := c.hits.Load()
	misses := c.misses.Load()
	impure := c.impure.Load()
	if hits+misses+impure == 0 {
		return nil
	}

	_, err := fmt.Fprintf(os.Stderr, "cache: %d hits, %d misses, %d impure tasks (%s)\n", hits, misses, impure, c.store.directory)
	return err
}

// Metrics returns the counters that are served at the worker's and the scheduler's
// /metrics endpoints.
func (c *cache) Metrics(context.Context) []worker.Metric {
	return []worker.Metric{
		{
			Name:  "cache_hits_total",
			Help:  "Total number of results read from the cache.",
			Value: float64(c.hits.Load()),
		},
		{
			Name:  "cache_misses_total",
			Help:  "Total number of selected pure tasks that had to run.",
			Value: float64(c.misses.Load()),
		},
		{
			Name:  "cache_errors_total",
			Help:  "Total number of failed cache reads and writes.",
			Value: float64(c.errors.Load()),
		},
	}
}
