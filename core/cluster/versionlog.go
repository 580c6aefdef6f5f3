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

	mu           sync.Mutex // held while the history is saved
	history      versions.History
	promoted     *revision             // what history.Accepted describes; nil until it describes this process
	path         string                // of the history; "" without a journal
	saved        []byte                // the history, as of the latest save
	environments map[string][]*os.File // the locked files of those that the accepted and the previous version send, by ID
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
	return l.history.Previous
}

// updateHistory brings the history up to date with the current revision, lets change edit it, and saves it.
func (r *reloader) updateHistory(ctx context.Context, change func(*versions.History)) {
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
	} else {
		left := l.history.Accepted
		l.history.Promote(accepted)
		if current.stored != nil && l.promoted != nil {
			l.history.Reject(left) // the files still have it
		}
		l.promoted = current
	}

	change(&l.history)
	if err := r.saveHistory(ctx, current); err != nil && ctx.Err() == nil && r.ctx.Err() == nil {
		r.log.Warn("failed to store the cluster's version, so a reload or a restart may be unable to return to it", "error", err)
	}
}

// saveHistory stores the accepted version's files, then the history, and then releases the files that it no longer
// names. The caller must hold the log's lock.
func (r *reloader) saveHistory(ctx context.Context, current *revision) (err error) {
	l := r.versions
	text, _ := json.Marshal(l.history) // it has only strings and JSON
	if bytes.Equal(text, l.saved) {
		return nil
	}

	l.store.SetRejected(l.history.RejectedFiles())
	for _, f := range current.files() {
		_, addErr := l.store.Add(ctx, f)
		err = errors.Join(err, addErr)
	}
	if ctx.Err() != nil { // the next caller continues
		return ctx.Err()
	}

	l.saved = text // an error is reported only once
	if l.path != "" {
		err = errors.Join(err, fsutil.WriteAtomic(l.path, fsutil.WriteOptions{Sync: true}, fsutil.Content(text)))
		err = errors.Join(err, fsutil.SyncDir(filepath.Dir(l.path)))
	}

	kept := []*versions.Version{l.history.Accepted}
	if l.history.Previous != nil {
		kept = append(kept, l.history.Previous)
	}
	l.holdEnvironments(ctx, r.options.Scheduler.Programs.Store, kept)

	var files []versions.File
	for _, v := range kept {
		files = slices.AppendSeq(files, maps.Values(v.Files))
	}
	if run := r.running(); run != nil {
		files = slices.AppendSeq(files, maps.Values(run.target.records()))
	}
	return errors.Join(err, l.store.Retain(ctx, files))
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
	l.mu.Lock()
	defer l.mu.Unlock()

	l.holdEnvironments(context.Background(), program.StoreOptions{}, nil)
	return l.store.Close()
}

// storeFiles copies the files of a reload's target, which the user may overwrite while it is on trial.
func (r *reloader) storeFiles(ctx context.Context, v *revision) {
	for _, f := range v.files() {
		_, _ = r.versions.store.Add(ctx, f) // promoting it reports the error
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
}

func (r *reloader) reject(ctx context.Context, v *versions.Version) {
	r.updateHistory(context.WithoutCancel(ctx), func(h *versions.History) { h.Reject(v) })
}

// rejectRefused rejects what is installed when a reload finds it invalid. next has no plugins if the configuration
// itself is invalid. That says nothing about Python's modules, whose edits a restart should still load.
func (r *reloader) rejectRefused(ctx context.Context, next *revision) {
	current := r.currentRevision()
	refused := current.version()
	if next.pluginSet != nil {
		refused.Settings = next.options.settings()
	}

	add := func(key string, installed *plugins.File) {
		if installed != nil && (next.pluginSet != nil || !installed.IsPython()) {
			refused.Files[key] = plugins.RecordOf(installed)
		}
	}

	for _, name := range current.options.Admission {
		add(policyKey(name), current.admission.Installed(name))
	}
	if name := r.protocolName(); name != "" {
		add(protocolKey(name), current.protocols.Installed(name))
	}
	for i := range current.pools {
		for class, f := range current.pools[i].installedFiles() {
			add(classKey(current.pools[i].Name, class), f)
		}
	}

	if r.options.hasJournal() { // only a restart compares snapshots
		refused.Environment = installation{ctx: ctx, plan: current.plan}.Environment(refused.Files)
	}
	r.reject(ctx, refused)
}

// rejectUnaccepted rejects what runs besides the accepted version. earlier is the reload that was cancelled, or nil.
func (r *reloader) rejectUnaccepted(ctx context.Context, earlier *reloadRun) {
	for _, files := range r.pickedUp() {
		v := r.currentRevision().version()
		maps.Copy(v.Files, files)
		r.reject(ctx, v)
	}
	if earlier != nil && !earlier.target.isRevert() {
		r.reject(ctx, earlier.target.version())
	}
}

// pickedUp returns the files of each process that has started from an install or an edit that no reload has accepted.
func (r *reloader) pickedUp() (all []map[string]versions.File) {
	accepted := r.currentRevision().files()
	add := func(running map[string]*plugins.File, own func(key string) *plugins.File) {
		files := map[string]versions.File{}
		for key, f := range running {
			if !f.Equal(own(key)) && !f.Equal(accepted[key]) {
				files[key] = plugins.RecordOf(f)
			}
		}
		if len(files) > 0 {
			all = append(all, files)
		}
	}

	policies, protocols := r.runningPlugins()
	if r.running() == nil { // a reload starts the plugins of its target
		running := map[string]*plugins.File{protocolKey(r.protocolName()): protocols.Started("", r.protocolName())}
		for _, p := range policies {
			running[policyKey(p.Name)] = p.file()
		}
		add(running, func(key string) *plugins.File { return accepted[key] })
	}

	for _, p := range r.allPools() {
		for _, w := range p.submittedWorkers() {
			running, own := map[string]*plugins.File{}, map[string]*plugins.File{}
			for class, f := range w.identity(p.spec()).files {
				running[classKey(p.spec().Name, class)] = f
				own[classKey(p.spec().Name, class)] = p.specOf(w.job).files[class]
			}
			add(running, func(key string) *plugins.File { return own[key] })
		}
	}
	return all
}
