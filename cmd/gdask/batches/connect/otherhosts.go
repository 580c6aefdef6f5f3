package connect

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/lockeddir"
)

// namesDirectory is next to the clusters' directories. It has a lock for each name that is being
// submitted, and a link to the directory of the job that last submitted it.
const namesDirectory = ".names"

// listStored lists batches in any background cluster's directory, even while that is running.
// It returns none if one of the given batches is missing.
func listStored(ctx context.Context, dir string, batches []string) ([]batch.Summary, error) {
	saved, err := readLaunch(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	stored, err := openStored(ctx, saved)
	if err != nil {
		return nil, err
	}
	defer stored.close()

	found, err := stored.send.List(ctx, batch.ListRequest{Batches: batches})
	if errors.Is(err, knownerrors.ErrBatchNotFound) {
		return nil, nil
	}
	return found, err
}

// lookElsewhere switches to the background cluster of another host or job, if r failed for lack
// of batches that it has. It reports whether r should be repeated.
func (s *Session) lookElsewhere(ctx context.Context, r *request, failure error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	e, _ := errors.AsType[*operate.Error](failure)
	noCluster := e != nil && e.Code == operate.ExitNoCluster && !hasLaunchFile(s.dir)
	if !noCluster && !errors.Is(failure, knownerrors.ErrBatchNotFound) {
		return false
	}
	if s.locate != nil || s.dir != s.ownDir || (s.need == Start && r.op != batch.SubmitOp) {
		return false
	}

	dirs := s.otherDirectories(true)

	// Every cluster has a batch 1, so a number counts only if this host has a single cluster.
	if !slices.ContainsFunc(r.batches, func(b string) bool { return batch.CheckName(b) == nil }) {
		host := s.origin().Host
		dirs = slices.DeleteFunc(dirs, func(dir string) bool { return originOf(dir).Host != host })
		if !noCluster || len(dirs) != 1 {
			return false
		}
	}

	// Projects and the jobs of an array can all have a batch of one name. The caller's own take precedence.
	here, _ := os.Getwd() // may have been removed
	var own, others []Namesake
	for _, dir := range dirs {
		found, _ := listStored(ctx, dir, r.batches)
		switch {
		case len(found) == 0:
		case !batch.AreUnrelated(here, found[0].Directory) && s.matchesArrayIndex(&found[0]):
			own = append(own, Namesake{dir: dir, batch: found[0]})
		default:
			others = append(others, Namesake{dir: dir, batch: found[0]})
		}
	}

	s.namesakes = own
	if own == nil {
		s.namesakes = others
	}
	if s.namesakes == nil {
		return false
	}

	if len(s.namesakes) > 1 && s.readsAll { // Use announces each
		s.dir = s.namesakes[0].dir
		s.setLink(nil)
		return true
	}

	s.useDirectory(s.namesakes[0].dir)
	if rest := s.namesakes[1:]; len(rest) > 0 {
		s.notef("warning: this leaves out the other batches named %s; to choose one of those, set %s to one of: %s",
			strings.Join(r.batches, " and "), hostVariable, abbreviateNames(directoryNames(rest)))
	}
	return true
}

// A Namesake is the background cluster of another host or job, which has the batches that a command names.
type Namesake struct {
	dir   string
	batch batch.Summary
}

func directoryNames(all []Namesake) (names []string) {
	for _, n := range all {
		names = append(names, filepath.Base(n.dir))
	}
	return names
}

// SubmitDirectories returns the distinct directories in which the batches of some clusters were submitted.
func SubmitDirectories(all []Namesake) (dirs []string) {
	for _, n := range all {
		if dir := n.batch.Directory; dir != "" && !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// Namesakes returns the clusters that have the named batches, unless the session's own has them. They are in the
// order of their array indexes, and then of their submission. Call it before any other request.
func (s *Session) Namesakes(ctx context.Context, names []string) ([]Namesake, error) {
	if !slices.ContainsFunc(names, func(name string) bool { return batch.CheckName(name) == nil }) {
		return nil, nil
	}

	s.readsAll = true
	if _, err := s.Batches.List(ctx, batch.ListRequest{Batches: names}); err != nil {
		return nil, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	return slices.SortedFunc(slices.Values(s.namesakes), func(a, b Namesake) int {
		i, j := a.batch.ArrayIndex, b.batch.ArrayIndex
		return cmp.Or(len(i)-len(j), cmp.Compare(i, j), a.batch.Submitted.Compare(b.batch.Submitted))
	}), nil
}

// Use directs the next requests to one of the clusters from Namesakes.
func (s *Session) Use(n Namesake) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.useDirectory(n.dir)
}

// arrayIndex returns the index of this job in its array, or "".
func (s *Session) arrayIndex() string { return s.flags.program.Getenv("SLURM_ARRAY_TASK_ID") }

// matchesArrayIndex reports false if this job is part of an array, and b was submitted with another index or none.
func (s *Session) matchesArrayIndex(b *batch.Summary) bool {
	return s.arrayIndex() == "" || s.arrayIndex() == b.ArrayIndex
}

func hasLaunchFile(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, launchFile))
	return !errors.Is(err, fs.ErrNotExist)
}

func (s *Session) useDirectory(dir string) {
	s.dir = dir
	s.setLink(nil)
	s.notef("using the batches that were submitted %s", describeOrigin(originOf(dir)))
}

// openElsewhere reads the batches of a cluster that this command may neither reach nor start.
func (s *Session) openElsewhere(ctx context.Context, r *request, refusal error) (*link, error) {
	saved, err := readLaunch(s.dir)
	if err != nil {
		return nil, err
	}

	stored, err := openStored(ctx, saved)
	if err != nil {
		return nil, err
	}

	busy, err := unfinished(ctx, stored.send, r.batches)
	if err == nil && (!r.readsStored() || (len(busy) > 0 && s.need != Read)) {
		err = refusal
	}
	if err != nil {
		stored.close()
		return nil, err
	}
	return stored, nil
}

// namePath returns the entry in namesDirectory for a submit request.
func (s *Session) namePath(r *request) string {
	digest := sha256.Sum256([]byte(r.name + "/" + r.directory))
	return filepath.Join(filepath.Dir(s.ownDir), namesDirectory, fmt.Sprintf("%x", digest[:16]))
}

// linkPaths returns the links to the jobs that last submitted r: one with this job's array index, if it has any, and any job.
func (s *Session) linkPaths(r *request) []string {
	if index := s.arrayIndex(); index != "" {
		return []string{s.namePath(r) + "." + url.PathEscape(index), s.namePath(r)}
	}
	return []string{s.namePath(r)}
}

// lockDirectory selects and locks the cluster to which r adds tasks.
func (s *Session) lockDirectory(ctx context.Context, r *request) (unlock func(), err error) {
	var unlocks []func()
	unlockAll := func() {
		for _, unlock := range unlocks {
			unlock()
		}
	}
	defer func() {
		if err != nil {
			unlockAll()
		}
	}()

	if r.name != "" {
		// Without the lock, as on a full disk, only simultaneous submissions can miss each other.
		if unlockName, err := lockeddir.Lock(ctx, s.namePath(r)+".lock"); err == nil {
			unlocks = append(unlocks, unlockName)
		}
		if err := s.findName(ctx, r); err != nil {
			return nil, err
		}
	}

	unlockCluster, err := s.lock(ctx)
	if err != nil {
		return nil, err
	}
	unlocks = append(unlocks, unlockCluster)

	if err := s.checkMayAddTasks(ctx); err != nil {
		return nil, err
	}
	return unlockAll, s.rememberDirectory(r)
}

// findName switches to the cluster of another host or job that already has the batch that r submits.
func (s *Session) findName(ctx context.Context, r *request) error {
	if s.dir != s.ownDir {
		return nil
	}

	dirs := s.otherDirectories(false)
	for _, path := range s.linkPaths(r) {
		if target, err := os.Readlink(path); err == nil && filepath.Base(target) != filepath.Base(s.dir) {
			dirs = append(dirs, filepath.Join(filepath.Dir(s.dir), filepath.Base(target)))
		}
	}

	names := []string{r.name}
	sibling := "" // where a job with another array index submitted the batch
	for _, dir := range dirs {
		where := describeOrigin(originOf(dir))
		found, err := listStored(ctx, dir, names)
		if err != nil {
			return fmt.Errorf("cannot tell whether batch %s was already submitted %s: %w; "+
				"move %s aside if you no longer need its batches", r.name, where, err, dir)
		}
		if len(found) == 0 {
			continue
		}
		if own, err := listStored(ctx, s.dir, names); err != nil || len(own) > 0 {
			return err
		}

		sameDirectory := found[0].Identity["directory"] == r.directory
		sameIndex := s.matchesArrayIndex(&found[0])
		switch {
		case sameDirectory && sameIndex:
			s.useDirectory(dir)
			return nil
		case sameDirectory:
			sibling = where
		case sameIndex:
			s.notef("warning: a batch named %s was submitted %s too, from another directory; this one is separate",
				r.name, where)
		}
	}

	// The jobs of an array usually do separate work, but with %1 they can also be a chain that continues one batch.
	if sibling != "" {
		s.notef("each job of an array has its own batch %s; to continue the one submitted %s instead, "+
			"run `env -u SLURM_ARRAY_TASK_ID gdask submit`", r.name, sibling)
	}
	return nil
}

// rememberDirectory lets later commands find the directory that a job uses.
func (s *Session) rememberDirectory(r *request) error {
	if s.dir != s.ownDir && s.origin().Job != "" {
		_ = os.Symlink(filepath.Base(s.dir), s.ownDir) // fails if this job has its own batches
	}
	if r.name == "" || originOf(s.dir).Job == "" {
		return nil
	}

	for _, path := range s.linkPaths(r) {
		_ = os.Remove(path) // may not exist
		if err := os.Symlink(filepath.Join("..", filepath.Base(s.dir)), path); err != nil {
			return err
		}
	}
	return nil
}

// otherHosts returns a remark for errors if the user has other background clusters.
func (s *Session) otherHosts() string {
	var names []string
	for _, dir := range s.otherDirectories(true) {
		names = append(names, filepath.Base(dir))
	}

	if len(names) == 0 {
		return ""
	}
	return "; for batches that you submitted on " + abbreviateNames(names) +
		", use their --name, or set " + hostVariable + " to that host"
}
