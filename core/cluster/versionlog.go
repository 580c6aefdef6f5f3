package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/versions"
	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/environment"
)

// These are in the journal's directory, but not in its tables: a cluster starts its plugins before it opens the journal.
const (
	historyFile   = "versions.json"
	versionsStore = "versions"
)

// versionLog keeps a cluster's history of versions, and the files that it could have to return to.
type versionLog struct {
	store *plugins.VersionStore

	mu       sync.Mutex // never held while writing, since the status must work even if the disk hangs
	history  versions.History
	promoted *revision // what history.Accepted describes; nil until it describes this process
	path     string    // of the history; "" without a journal

	saving       sync.Mutex            // held by saveHistory, which sets the fields below
	saved        []byte                // the history, as of the latest successful save
	hasWarned    bool                  // of a failure since then
	environments map[string][]*os.File // the locked files of those that the accepted and the earlier versions send, by ID
}

func newVersionLog() *versionLog {
	return &versionLog{
		store:        new(plugins.VersionStore),
		history:      versions.History{Format: versions.Format},
		environments: map[string][]*os.File{},
	}
}

// useJournal keeps the versions with a journal, so that they last as long, and move with it to another host.
// It reads those that the journal has.
func (l *versionLog) useJournal(directory string, fallback program.StoreOptions) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	path := filepath.Join(directory, historyFile)
	if path == l.path {
		return nil
	}

	l.path = path
	l.history = versions.History{Format: versions.Format}
	l.store.SetPlaces(program.StoreOptions{Directory: filepath.Join(directory, versionsStore), Size: 1}, fallback) // it keeps nothing unused
	return l.read()
}

// read loads the history of an earlier process. The journals of earlier releases have none.
func (l *versionLog) read() error {
	info, err := os.Lstat(l.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	var text []byte
	var history versions.History
	if err == nil {
		err = journal.CheckPrivate(l.path, info, 0)
	}
	if err == nil {
		text, err = os.ReadFile(l.path)
	}
	if err == nil {
		err = json.Unmarshal(text, &history)
	}

	switch {
	case history.Format > versions.Format:
		return fmt.Errorf("%s has format version %d, but this release supports up to %d; use the release that wrote it",
			l.path, history.Format, versions.Format)
	case err == nil && history.Accepted == nil:
		err = errors.New("it has no accepted version")
	}
	if err != nil {
		return fmt.Errorf("read the cluster's versions from %s: %w; remove the file to start with the configuration as it is", l.path, err)
	}

	l.history = history
	l.store.SetRejected(history.RejectedFiles())
	return nil
}

func (l *versionLog) accepted() *versions.Version {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.history.Accepted
}

func (l *versionLog) previous() *versions.Version {
	l.mu.Lock()
	defer l.mu.Unlock()

	if len(l.history.Earlier) == 0 {
		return nil
	}
	return l.history.Earlier[0]
}

// updateHistory brings the history up to date with the current revision, and lets change edit it.
func (r *reloader) updateHistory(change func(*versions.History)) {
	l := r.versions
	l.mu.Lock()
	defer l.mu.Unlock()

	current := r.currentRevision()
	accepted := current.version()
	if l.promoted == current { // it may have learned modules, or sent another program's code
		for name, p := range accepted.Pools {
			p.Untested = l.history.Accepted.Pools[name].Untested
			accepted.Pools[name] = p
		}
		l.history.Accepted = accepted
	} else if current.stored != nil && l.promoted != nil { // unlike a restart that has continued the accepted version
		l.history.Revert(current.stored.Version, accepted)
	} else {
		l.history.Promote(accepted)
	}
	l.promoted = current

	change(&l.history)
	l.store.SetRejected(l.history.RejectedFiles())
}

// saveHistory stores the history if it has changed, or if the latest attempt has failed.
func (r *reloader) saveHistory(ctx context.Context) {
	l := r.versions
	l.saving.Lock()
	defer l.saving.Unlock()

	l.mu.Lock()
	text, _ := json.Marshal(l.history) // it has only strings and JSON
	accepted, path := l.promoted, l.path
	kept := append([]*versions.Version{l.history.Accepted}, l.history.Earlier...)
	l.mu.Unlock()

	if accepted == nil || bytes.Equal(text, l.saved) {
		return
	}

	// The history must not name a file before that is stored, and no file is released while the stored history names it.
	var err error
	for _, f := range accepted.files() {
		err = errors.Join(err, l.store.AddWithBuilds(ctx, f))
	}
	if path != "" && ctx.Err() == nil { // even without a file, it must not keep an earlier version as the accepted one
		err = errors.Join(err, fsutil.WriteAtomic(path, fsutil.WriteOptions{Sync: true}, fsutil.Content(text)), fsutil.SyncDir(filepath.Dir(path)))
	}
	if err == nil {
		err = ctx.Err()
	}
	if err == nil {
		err = r.retain(ctx, kept)
	}

	switch {
	case err == nil:
		l.saved = text
		l.hasWarned = false
	case !l.hasWarned && ctx.Err() == nil && r.ctx.Err() == nil:
		l.hasWarned = true
		r.log.Warn("failed to store the cluster's version, so a reload or a restart may be unable to return to it", "error", err)
	}
}

// retain keeps what the given versions and the reload in progress need, and releases everything else.
func (r *reloader) retain(ctx context.Context, kept []*versions.Version) error {
	l := r.versions
	l.holdEnvironments(ctx, r.options.Scheduler.Programs.Store, kept)

	var files []versions.File
	for _, v := range kept {
		files = slices.AppendSeq(files, maps.Values(v.Files))
	}
	if run := r.running(); run != nil {
		files = slices.AppendSeq(files, maps.Values(run.target.records()))
	}
	return l.store.Retain(ctx, files)
}

// holdEnvironments keeps the program store from evicting the Python that the given versions send.
func (l *versionLog) holdEnvironments(ctx context.Context, o program.StoreOptions, kept []*versions.Version) {
	for id, files := range l.environments {
		if !slices.ContainsFunc(kept, func(v *versions.Version) bool { return v.Environment == id }) {
			_ = closeFiles(files) // they were only read
			delete(l.environments, id)
		}
	}

	for _, v := range kept {
		if v.Environment != "" && l.environments[v.Environment] == nil {
			l.environments[v.Environment] = holdEnvironment(ctx, o, v.Environment)
		}
	}
}

// holdEnvironment locks what it finds of an environment. Sending it reports what is missing.
func holdEnvironment(ctx context.Context, o program.StoreOptions, id string) (held []*os.File) {
	store, err := program.OpenStore(o)
	if err != nil {
		return nil
	}
	opened, err := store.ForData().Open(ctx, id)
	if err != nil {
		return nil
	}

	held = append(held, opened.File)
	manifest, err := environment.ReadManifest(opened.File)
	if err != nil {
		return held
	}

	for _, layer := range manifest.Layers {
		if f, err := store.Hold(ctx, layer.ID, layer.Size); err == nil {
			held = append(held, f)
		}
	}
	return held
}

func closeFiles(files []*os.File) (err error) {
	for _, f := range files {
		err = errors.Join(err, f.Close())
	}
	return err
}

func (l *versionLog) close() error {
	l.saving.Lock()
	defer l.saving.Unlock()

	l.holdEnvironments(context.Background(), program.StoreOptions{}, nil)
	return l.store.Close()
}

// storeFiles copies the files of a reload's target, which the user may overwrite while it is on trial.
func (r *reloader) storeFiles(ctx context.Context, v *revision) {
	for _, f := range v.files() {
		_ = r.versions.store.AddWithBuilds(ctx, f) // promoting it reports the error
	}
}

// accept makes a revision the current one.
func (r *reloader) accept(ctx context.Context, v *revision) {
	// A worker that has picked up the version keeps running, and must not go back to the one that it was started with.
	for _, p := range r.allPools() {
		s := v.poolNamed(p.spec().Name)
		for _, w := range p.submittedWorkers() {
			if s == nil || w.spec == nil || !w.matches(w.name, &s.poolIdentity) {
				continue
			}
			for class, f := range s.files {
				plugins.Pin(w.spec.host(), class, f)
			}
		}
	}

	r.mu.Lock()
	r.current = v
	r.mu.Unlock()
	r.observe(ctx)
	r.saveHistory(ctx)
}
