package connect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// prepareBackground returns a link to a background cluster that has the user's current
// configuration, and jobs that are large enough for r. The caller must hold the lock until
// r has been answered, so that no other command takes the cluster for idle and replaces it.
func (s *Session) prepareBackground(ctx context.Context, r *request) (_ *link, err error) {
	saved, err := readLaunch(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	running, err := s.findRunning(ctx)
	if err != nil {
		return nil, err
	}

	current := running
	if saved == nil {
		saved = new(launch)
	} else if running == nil {
		if current, err = openStored(ctx, saved); err != nil {
			return nil, err
		}
	}

	next, replace, err := s.plan(ctx, r, saved, current)
	if err == nil && next == nil {
		return running, nil
	}
	if err == nil && running != nil {
		err = s.stop(ctx, running, replace)
	}

	if current != nil {
		current.close()
	}

	if err != nil {
		return nil, err
	}
	if running != nil {
		return s.launch(ctx, next, "restarted the background cluster")
	}

	return s.launch(ctx, next, "started a cluster")
}

// plan returns the cluster to launch for r, or nil if the running one will do. replace means
// that its configuration differs. current is nil if there has never been a cluster.
func (s *Session) plan(
	ctx context.Context, r *request, saved *launch, current *link,
) (next *launch, replace bool, err error) {
	running := current != nil && !current.stored
	var busy []string
	if current != nil && !running {
		if busy, err = unfinished(ctx, current.send, nil); err != nil {
			return nil, false, err
		}
	}

	if r.op == batch.RetryOp && current != nil {
		found, err := current.send.List(ctx, batch.ListRequest{Batches: r.batches})
		if err != nil {
			return nil, false, err
		}
		if r.options == nil {
			r.options = &found[0].Options
		}
	}

	inUse := running || len(busy) > 0 || r.op == batch.RetryOp
	if next, err = s.wanted(saved, inUse, r.op == batch.RetryOp); err != nil {
		return nil, false, err
	}

	loaded, err := next.resolve(s.dir)
	if err != nil {
		return nil, false, err
	}

	changed := next.differences(saved)
	if len(changed) > 0 && running {
		if busy, err = unfinished(ctx, current.send, nil); err != nil {
			return nil, false, err
		}
	}

	switch {
	case len(changed) > 0 && len(busy) > 0:
		return nil, false, fmt.Errorf(
			"the background cluster (%s) has unfinished batches, so it cannot restart with a different %s; "+
				"wait for them or run `gdask cancel %s`, and try again",
			saved.Values["cluster.manager"], abbreviateNames(changed), strings.Join(busy[:min(len(busy), 20)], " "))
	case len(changed) == 0 && inUse:
		next.Threads = saved.Threads
		next.Memory = saved.Memory
	}

	if !next.usesDirectory() {
		next.Directory = ""
	}

	// The cluster must also restart if the request needs larger jobs, which changes the defaults.
	before := next.defaults(loaded, s.dir)
	if r.options != nil {
		next.Threads = max(next.Threads, r.options.Threads)
		next.Memory = max(next.Memory, r.options.Memory)
	}

	defaults := next.defaults(loaded, s.dir)
	if !running || len(changed) > 0 || !slices.Equal(before, defaults) {
		return next, len(changed) > 0, s.checkJobs(ctx, next, defaults)
	}

	if manager := saved.Values["cluster.manager"]; r.addsTasks() && manager != "local" && !s.flags.selectsCluster() {
		s.notef("using the background cluster on %s", manager)
	}

	return nil, false, nil
}

// wanted returns the launch that the command asks for. Without --cluster or --config, a
// cluster that is in use keeps the ones that it was given. A retry also keeps the variables that
// are not set now.
func (s *Session) wanted(saved *launch, inUse, isRetry bool) (*launch, error) {
	sources := s.flags.program.Sources()
	l := &launch{Manager: s.flags.manager, Environ: sources.Env}
	l.Directory, _ = os.Getwd() // may have been removed

	for _, path := range sources.Files {
		path, err := filepath.Abs(path)
		if err != nil {
			return nil, err
		}
		l.Files = append(l.Files, configFile{Path: path})
	}

	if inUse && !s.flags.selectsCluster() {
		l.Manager = saved.Manager
		l.Files = saved.Files
		l.Directory = saved.Directory
	}

	// Reuse the command's configuration, because loading it again would take a third of a submit's time.
	if l.Manager == "" && len(l.Files) == len(sources.Files) && !isRetry {
		l.loaded = s.flags.program.Settings()
	}

	if err := l.readFiles(s.dir); err != nil || !isRetry {
		return l, err
	}

	l.Environ = process.FullEnvironment(slices.Concat(saved.Environ, l.Environ), nil)
	if l.Manager == "" && !l.specifiesManager() {
		l.Manager = saved.Manager // retry has no --cluster
	}

	return l, nil
}

// checkJobs asks the cluster managers whether they would accept the jobs. An adaptive
// cluster would otherwise start, and leave the batch waiting.
func (s *Session) checkJobs(ctx context.Context, l *launch, defaults []string) error {
	loaded, err := l.load(defaults)
	if err != nil || (cluster.StartsHere(loaded.Options.Manager) && len(loaded.Options.Pools) == 0) {
		return err
	}

	o, err := loaded.ClusterOptions()
	if err != nil {
		return loaded.Explain(err)
	}

	notes, err := cluster.CheckJobs(ctx, o)
	// The Slurm manager's only warning is that Slurm cannot be reached, which is an error here.
	if err == nil && len(notes) > 0 && o.Manager == slurm.Name {
		return loaded.Explain(notes[0])
	}

	for _, note := range append(notes, loaded.TimeLimitNotes()...) {
		s.notef("%v", loaded.Explain(note))
	}
	return loaded.Explain(err)
}

// stop stops the running cluster and waits for its process to exit. Unless cancelJobs is
// set, the cluster is only suspended, and the next one adopts its jobs.
func (s *Session) stop(ctx context.Context, running *link, cancelJobs bool) error {
	if cancelJobs {
		if _, err := running.send(ctx, terminateOp, nil); err != nil {
			return err
		}
	} else if c := s.readStartupInfo(); c != nil {
		p, err := os.FindProcess(c.Pid)
		if err == nil {
			err = p.Signal(syscall.SIGTERM)
		}
		if err != nil {
			return lostError{fmt.Errorf("suspend the background cluster: %w", err)}
		}
	}

	ctx, cancel := context.WithTimeout(ctx, launchTimeout)
	defer cancel()

	for wait.Sleep(ctx, 5*time.Millisecond) == nil {
		if alive, err := s.isAlive(ctx); !alive {
			return err
		}
	}
	return fmt.Errorf("stop the background cluster: %w; see %s", context.Cause(ctx), s.path(logFile))
}
