package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/versions"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/status"
)

// A revision lives in this process, and a version is what outlasts it. This file converts between the two.

// storingSource is implemented by the [Source] of configuration files.
type storingSource interface {
	// Settings returns the values of the keys that a reload can change.
	Settings() versions.Settings

	// LatestDigest returns the digest of those keys as of the latest call of Changes, or "".
	LatestDigest() string

	// ReadStored is like Read, with those keys from an earlier result of Settings.
	ReadStored(s versions.Settings, keepsSizes bool) (LocalOptions, []status.Change, error)
}

func (o *LocalOptions) settings() versions.Settings {
	if source, ok := o.Source.(storingSource); ok {
		return source.Settings()
	}
	return versions.Settings{}
}

// The keys of [versions.Version].Files are KIND/POOL/NAME. Only worker classes have a pool.
func classKey(pool, name string) string { return pluginhandshake.KindWorker + "/" + pool + "/" + name }
func policyKey(name string) string      { return pluginhandshake.KindAdmission + "//" + name }
func protocolKey(name string) string    { return pluginhandshake.KindComm + "//" + name }

func poolOfKey(key string) string { return strings.SplitN(key, "/", 3)[1] }

// files returns the revision's files by key.
func (v *revision) files() map[string]*plugins.File {
	files := map[string]*plugins.File{}
	for i, f := range v.policyFiles {
		if f != nil {
			files[policyKey(v.options.Admission[i])] = f
		}
	}
	if v.protocolFile != nil {
		files[protocolKey(plugins.RecordOf(v.protocolFile).Entry.Name)] = v.protocolFile
	}

	for i := range v.pools {
		for class, f := range v.pools[i].files {
			files[classKey(v.pools[i].Name, class)] = f
		}
	}
	return files
}

// classFiles describes the files of the set's worker classes.
func (set *pluginSet) classFiles() map[string]versions.File {
	return (&revision{pluginSet: set}).records()
}

func (v *revision) records() map[string]versions.File {
	records := map[string]versions.File{}
	for key, f := range v.files() {
		records[key] = plugins.RecordOf(f)
	}
	return records
}

// version describes the revision. The first call reads its executables.
func (v *revision) version() *versions.Version {
	v.storeSettings.Do(func() { v.storedSettings = v.options.settings() })

	v.snapshotMu.Lock()
	defer v.snapshotMu.Unlock()

	described := &versions.Version{Settings: v.storedSettings, Files: v.records(), Pools: map[string]versions.Pool{}}
	for i := range v.pools {
		s := &v.pools[i]
		described.Pools[s.Name] = versions.Pool{ID: s.version.ID, Digest: s.digest(), Untested: s.version.Untested}
	}
	described.Environment = v.python.sentID
	return described
}

// A storedVersion is a version whose files have been read from the store. A nil one stands for what is installed.
type storedVersion struct {
	*versions.Version
	files map[string]*plugins.File
}

func openVersion(ctx context.Context, store *plugins.VersionStore, v *versions.Version) (*storedVersion, error) {
	stored := &storedVersion{Version: v, files: map[string]*plugins.File{}}
	for key, record := range v.Files {
		f, err := store.Open(ctx, record)
		if err != nil {
			return nil, fmt.Errorf("%w; restore that version's files instead", err)
		}
		stored.files[key] = f
	}
	return stored, nil
}

// options returns the running options with the version's settings.
func (v *storedVersion) options(running LocalOptions, keepsSizes bool) (LocalOptions, []status.Change, error) {
	source, ok := running.Source.(storingSource)
	switch {
	case ok && v.Settings.Values != nil:
		return source.ReadStored(v.Settings, keepsSizes)
	case running.Source != nil:
		return running, nil, errors.New("the settings of that version are not stored, because the program has its own Source; restore them there")
	}
	return running, nil, nil
}

// pin makes a launcher start a plugin from the version's file.
func (v *storedVersion) pin(l plugins.Launcher, key, name string) {
	if v != nil && v.files[key] != nil {
		plugins.Pin(l, name, v.files[key])
	}
}

// useVersions makes the set part of a cluster that stores its versions. It must precede resolveClasses.
func (set *pluginSet) useVersions(store *plugins.VersionStore, stored *storedVersion) {
	set.store = store
	set.stored = stored

	store.Manage(set.admission)
	store.Manage(set.protocols)
	if host, ok := set.classes.(*plugins.WorkerClasses); ok {
		store.Manage(host)
	}
	if stored == nil {
		return
	}

	for _, f := range stored.Files {
		name := f.Entry.Name
		stored.pin(set.admission, policyKey(name), name)
		stored.pin(set.protocols, protocolKey(name), name)
	}
}
