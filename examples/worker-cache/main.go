// Command gdask-plugin-worker-cache is a worker class that keeps the results of pure Go
// and Python calls on disk, so that they survive a cluster restart.
//
//	worker-class: cache
//	plugins:
//	  worker:
//	    cache:
//	      config: {directory: /scratch/cache, max-size: 50GiB, version: "2"}
//
// The cache cannot see the files that a function reads, or the source of a Python module
// that workers import. Change version when those change. To keep a single task out of the
// cache, make it impure or give it the annotation cache=false.
//
// Run Python programs with a fixed PYTHONHASHSEED. Otherwise Dask builds some tasks of
// arrays and dataframes differently each time, and those miss the cache.
package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// cache holds the configuration and state of one worker.
type cache struct {
	Directory   string        `json:"directory" doc:"absolute path of the cache, which workers may share; the default is in the user's cache directory"`
	MaxSize     sdk.Bytes     `json:"max-size" default:"10GiB" doc:"size above which the least recently used results are removed"`
	MinDuration time.Duration `json:"min-duration" default:"10ms" doc:"results that were computed faster than this are not stored"`
	Version     string        `json:"version" doc:"any string; changing it invalidates all stored results"`

	store                *store
	logger               hclog.Logger
	hits, misses, errors atomic.Int64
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
	if optedOut(t) {
		return t.Run(ctx)
	}

	fingerprint, err := t.Fingerprint()
	if err != nil {
		c.logger.Debug("not using the cache", "reason", err)
		return t.Run(ctx)
	}

	name := fmt.Sprintf("%x", sha256.Sum256([]byte(fingerprint+c.Version)))
	if result, ok := c.load(t, name); ok {
		c.hits.Add(1)
		return result, nil
	}

	start := time.Now()
	result, err := t.Run(ctx)
	if errors.Is(err, worker.ErrCalledLater) { // not a miss yet: Execute receives the task again later
		return result, err
	}
	c.misses.Add(1)

	// A cancelled function may return a partial result.
	if err == nil && ctx.Err() == nil && time.Since(start) >= c.MinDuration {
		c.save(t, name, result)
	}

	return result, err
}

// optedOut reports whether the task has the annotation cache=false.
func optedOut(t worker.Task) bool {
	field, _ := t.Annotations().Field("cache")
	value, err := task.DecodeValue(field, nil)
	return err == nil && value == false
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
			Help:  "Total number of pure tasks that had to run.",
			Value: float64(c.misses.Load()),
		},
		{
			Name:  "cache_errors_total",
			Help:  "Total number of failed cache reads and writes.",
			Value: float64(c.errors.Load()),
		},
	}
}

var class = worker.New("cache", build, worker.Version("0.1.0"))

func main() { sdk.Serve(class) }
