package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/userdirs"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
)

// hostVariable names the background cluster's directory, for a host that was renamed or is gone.
const hostVariable = "GDASK_BACKGROUND_HOST"

// backgroundDirectory returns the directory of the background cluster. It is named HOST or
// HOST@JOB, because hosts may share a home directory, and jobs may share a host.
func backgroundDirectory(getenv func(string) string) (string, error) {
	origin := schedulerfile.CurrentOrigin(getenv)
	name := cmp.Or(origin.Host, "localhost")
	if origin.Job != "" {
		name += "@" + url.PathEscape(origin.Job)
	}

	name = cmp.Or(getenv(hostVariable), name)
	if strings.HasPrefix(name, ".") || strings.ContainsAny(name, `/\`) {
		return "", fmt.Errorf("invalid %s %q; use a host name", hostVariable, name)
	}

	dir, err := userdirs.State(getenv, filepath.Join(backgroundName, name))
	if err != nil || origin.Job == "" {
		return dir, err
	}

	if target, err := os.Readlink(dir); err == nil { // see rememberDirectory
		dir = filepath.Join(filepath.Dir(dir), target)
	}
	return dir, nil
}

// originOf returns the host and job that a directory is named after.
func originOf(dir string) schedulerfile.Origin {
	host, job, _ := strings.Cut(filepath.Base(dir), "@")
	return schedulerfile.Origin{Host: host, Job: job}
}

func describeOrigin(o schedulerfile.Origin) string {
	if o.Job == "" {
		return "on " + o.Host
	}
	return "in job " + o.Job + " on " + o.Host
}

func (s *Session) origin() schedulerfile.Origin {
	return schedulerfile.CurrentOrigin(s.flags.program.Getenv)
}

// otherDirectories returns the directories of the user's other background clusters, the most
// recently used first. Those of jobs, of which there may be thousands, are optional.
func (s *Session) otherDirectories(withJobs bool) (dirs []string) {
	parent := filepath.Dir(s.ownDir)
	entries, _ := os.ReadDir(parent) // may not exist

	used := map[string]time.Time{}
	for _, e := range entries {
		dir := filepath.Join(parent, e.Name())
		if !e.IsDir() || dir == s.ownDir || (!withJobs && originOf(dir).Job != "") {
			continue
		}

		if info, err := os.Stat(filepath.Join(dir, launchFile)); err == nil {
			dirs = append(dirs, dir)
			used[dir] = info.ModTime()
		}
	}

	slices.SortFunc(dirs, func(a, b string) int { return used[b].Compare(used[a]) })
	return dirs
}

// checkMayStart returns an error unless this command may start the cluster of s.dir. A job may
// continue the work of an earlier job. Nothing else moves, or it could end up on a login node.
func (s *Session) checkMayStart() error {
	if s.dir == s.ownDir && s.flags.program.Getenv(hostVariable) != "" {
		return nil
	}

	here := s.origin()
	there := originOf(s.dir)
	mayStart := s.dir == s.ownDir || (here.Job != "" && (there.Job != "" || there.Host == here.Host))

	// Locks cannot tell whether it has crashed, since some network file systems keep them per host.
	if c := s.readStartupInfo(); c != nil && c.Origin.Host != "" && c.Origin.Host != here.Host {
		isRequeued := here.Job != "" && here.Job == c.Origin.Job && jobRestarts(s.flags.program.Getenv) > c.Restarts
		mayStart = mayStart && isRequeued
		there = c.Origin
	}

	if mayStart {
		return nil
	}

	remedy := "run the command there"
	if there.Job != "" && here.Job == "" {
		remedy = "run the command in a job"
	}
	return fmt.Errorf("the batch belongs to the background cluster %s; %s, or submit it under another --name. "+
		"To continue that cluster's batches here, make sure that it has stopped, and set %s=%s",
		describeOrigin(there), remedy, hostVariable, filepath.Base(s.dir))
}

// checkMayAddTasks returns an error if tasks for the cluster of s.dir would run on another host
// or in another job. It stops a cluster that a job has left idle. The caller must hold the lock.
func (s *Session) checkMayAddTasks(ctx context.Context) error {
	f := s.findPublished()
	if f == nil {
		return s.checkMayStart()
	}
	if f.Origin.Job == s.origin().Job {
		return nil
	}
	if err := s.checkMayStart(); err != nil {
		return err
	}

	l, err := s.dial(ctx, f)
	if err != nil {
		return asLost(err)
	}
	defer l.close()

	busy, err := unfinished(ctx, l.send, nil)
	if err != nil {
		return err
	}

	// The cluster outlives its job after salloc, whose shell runs on the login node. It stops as if Slurm had stopped it.
	if c := s.readStartupInfo(); len(busy) > 0 && c != nil && c.Pid > 0 && slurm.HasEnded(ctx, s.flags.program.Getenv, f.Origin.Job) {
		process, err := os.FindProcess(c.Pid)
		if err == nil {
			err = process.Signal(syscall.SIGTERM)
		}
		return lostError{cmp.Or(err, errors.New("the background cluster of a finished job is stopping"))}
	}
	if len(busy) > 0 {
		return fmt.Errorf("the batch belongs to the background cluster %s, which is still running batch %s; "+
			"wait for it, or run `gdask stop %s`",
			describeOrigin(cmp.Or(f.Origin, originOf(s.dir))), abbreviateNames(busy), f.Address)
	}

	_, err = l.send(ctx, terminateOp, nil)
	return lostError{cmp.Or(err, errors.New("the background cluster of another job is stopping"))}
}

// findPublished returns the background cluster if it is running on this machine.
func (s *Session) findPublished() *schedulerfile.File {
	if c := s.readStartupInfo(); c != nil {
		if f := schedulerfile.Find(c.Address); f != nil && f.ID == c.ID {
			return f
		}
	}
	return nil
}

// removeExpiredJobs deletes the directories of other jobs once their batches have expired. No
// cluster would ever start there to do so.
func (s *Session) removeExpiredJobs(ctx context.Context) {
	removed := false
	for _, dir := range s.otherDirectories(true) {
		info, err := os.Stat(dir)
		if err != nil || originOf(dir).Job == "" || time.Since(info.ModTime()) < batch.MaxAge {
			continue
		}

		if all, err := listStored(ctx, dir, nil); err == nil && len(all) == 0 {
			_ = os.RemoveAll(dir) // the next job tries again
			removed = true
		}
	}

	if removed {
		parent := filepath.Dir(s.ownDir)
		removeDanglingLinks(parent)
		removeDanglingLinks(filepath.Join(parent, namesDirectory))
	}
}

func removeDanglingLinks(dir string) {
	entries, _ := os.ReadDir(dir) // may not exist
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if _, err := os.Stat(path); os.IsNotExist(err) && e.Type() == os.ModeSymlink {
			_ = os.Remove(path)
		}
	}
}
