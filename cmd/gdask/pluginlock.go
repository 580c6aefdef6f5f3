package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/helper/process"
)

// Results of comparing a plugin's file with the lock file.
const (
	lockMatches  = "yes"
	lockUnlisted = "no" // not in the lock file
	lockDiffers  = "differs"
	lockMissing  = "missing" // locked but not installed
)

// compareWithLock compares a plugin's file with the lock file.
func compareWithLock(lock *lockfile.File, e catalog.Entry) string {
	want := lock.Checksum(e.Kind, e.Name)
	if e.Builtin || want == "" {
		return lockUnlisted
	}

	if sum, err := process.Checksum(e.Path); err != nil || sum != want {
		return lockDiffers
	}
	return lockMatches
}

// missingPlugins returns the locked plugins that are not in entries.
func (a *app) missingPlugins(lock *lockfile.File, entries []catalog.Entry) (missing []catalog.Entry) {
	for _, key := range lock.Keys() {
		kind, name, _ := strings.Cut(key, "/")
		matches := func(e catalog.Entry) bool { return !e.Builtin && e.Kind == kind && e.Name == name }
		if !slices.ContainsFunc(entries, matches) {
			missing = append(missing, catalog.Entry{
				Kind:    kind,
				Name:    name,
				Problem: "listed in plugins.lock but not installed; run `" + a.commandLine("plugin install") + "`",
			})
		}
	}

	return missing
}

// lockNotes returns a note for each locked plugin that is missing, has a different
// checksum, or has a secret in its URL.
func (a *app) lockNotes(s *settings.Settings) ([]error, error) {
	lock, err := lockfile.Read(s.Options.Plugins.LockFile)
	if err != nil || len(lock.Plugins) == 0 {
		return nil, err
	}

	known, err := a.knownPlugins(s)
	if err != nil {
		return nil, err
	}

	notes := a.secretNotes(lock, s.Options.Plugins.LockFile)
	var entries []catalog.Entry
	for _, key := range lock.Keys() {
		e, err := known.find(key)
		if errors.Is(err, catalog.ErrNotFound) || (err == nil && e.Builtin) {
			continue
		}
		entries = append(entries, catalog.Entry{Kind: e.Kind, Name: e.Name})

		if err == nil && compareWithLock(lock, e) == lockDiffers {
			notes = append(notes, errors.New(s.Options.Plugins.Mismatch(e.Path)))
		}
	}

	for _, e := range a.missingPlugins(lock, entries) {
		notes = append(notes, fmt.Errorf("%s: %s", lockfile.Key(e.Kind, e.Name), e.Problem))
	}

	return notes, nil
}
