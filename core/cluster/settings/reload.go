package settings

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/sdk/status"
)

// These list keys and sections, with * for a name. A reload applies reloadableKeys, except fixedKeys.
// TestReload_KeysDoNotReachScheduler checks them against the options that each key sets.
var (
	reloadableKeys = strings.Fields(`admission worker-class worker-config worker-secrets temporary-directory pools
		plugins.admission plugins.comm plugins.worker plugins.dirs plugins.strict
		cluster.adapt cluster.local-directory cluster.memory-limit cluster.n-workers cluster.processes cluster.runtimes
		cluster.threads-per-worker cluster.worker-dashboard-address distributed.adaptive distributed.nanny distributed.worker`)

	fixedKeys = strings.Fields(`plugins.comm.*.override plugins.comm.*.restart plugins.comm.*.run
		distributed.worker.memory.rebalance distributed.worker.memory.recent-to-old-time distributed.worker.memory.terminate`)

	// Any other value may hold a password.
	printableKeys = strings.Fields(`admission worker-class protocol log-level cluster distributed.adaptive
		distributed.worker.lifetime distributed.worker.memory distributed.worker.resources plugins.*.*.version
		pools.*.adapt pools.*.manager pools.*.memory-limit pools.*.n-workers pools.*.resources pools.*.runtimes
		pools.*.threads-per-worker pools.*.time-limit pools.*.version pools.*.worker-class`)
)

// isListed reports whether key is within one of the sections.
func isListed(key string, sections ...string) bool {
	parts := strings.Split(key, ".")
	return slices.ContainsFunc(sections, func(section string) bool {
		depth := min(len(parts), strings.Count(section, ".")+1)
		matches, _ := path.Match(section, strings.Join(parts[:depth], ".")) // the patterns are valid
		return matches
	})
}

// needsRestart reports whether a key's change from s to next takes a new scheduler.
func (s *Settings) needsRestart(key string, next *Settings) bool {
	if isListed(key, "pools.*.manager") { // a pool can come or go, but its jobs cannot move to another manager
		return s.sharesPool(key, next)
	}
	return !isListed(key, reloadableKeys...) || isListed(key, fixedKeys...)
}

// sharesPool reports whether both settings have the pool that a key under pools belongs to.
func (s *Settings) sharesPool(key string, other *Settings) bool {
	name := strings.Split(key, ".")[1]
	return s.pools[name] != nil && other.pools[name] != nil
}

// source implements [cluster.Source].
type source struct {
	running  *Settings
	sources  config.Sources
	complete func(*Settings) error
	reading  *sync.Mutex  // flag sets and complete are not safe for concurrent use
	cache    *changeCache // guarded by reading
}

// Source returns what lets a cluster that starts with these settings read them again, from the same files,
// environment variables and flags. complete repeats the changes that the launcher has made to the options.
func (s *Settings) Source(complete func(*Settings) error) cluster.Source {
	// The program may change its directory, and Python removes the file with its keywords.
	sources := s.sources
	directory, _ := os.Getwd() // without it, paths stay relative
	sources.Directory = cmp.Or(sources.Directory, directory)

	sources.Files = slices.Clone(sources.Files)
	for i, file := range sources.Files {
		if !filepath.IsAbs(file) {
			sources.Files[i] = filepath.Join(directory, file)
		}
	}
	if text, err := os.ReadFile(sources.Overrides); err == nil {
		sources.Contents = map[string][]byte{sources.Overrides: text}
	}

	return source{running: s, sources: sources, complete: complete, reading: new(sync.Mutex), cache: new(changeCache)}
}

// Files implements [cluster.Source].
func (s source) Files() []string { return s.sources.OwnFiles() }

// Explain implements [cluster.Source].
func (s source) Explain(err error) error { return s.running.Explain(err) }

// pipe returns a file that can be read only once, or "". It would now be empty, which is a valid configuration.
func (s source) pipe() string {
	for _, file := range s.sources.Files {
		if info, err := os.Stat(file); err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0 {
			return file
		}
	}
	return ""
}

// Changes implements [cluster.Source].
func (s source) Changes() ([]status.Change, error) {
	s.reading.Lock()
	defer s.reading.Unlock()

	if s.pipe() != "" {
		return nil, nil
	}

	began := time.Now()
	listed := s.sources.AllFiles()
	if s.cache.isValid(listed) {
		return slices.Clone(s.cache.changes), nil
	}
	*s.cache = changeCache{}

	// An error may be about any file, such as a missing directory for the log.
	next, err := Load(s.sources)
	if err != nil {
		return nil, err
	}

	*s.cache = newChangeCache(began, listed, next.namedFiles)
	s.cache.changes = s.running.changesTo(next)
	s.cache.digest = source{running: next}.Settings().Digest
	return slices.Clone(s.cache.changes), nil
}

// Read implements [cluster.Source].
func (s source) Read() (o cluster.LocalOptions, changes []status.Change, err error) {
	s.reading.Lock()
	defer s.reading.Unlock()

	if file := s.pipe(); file != "" {
		return o, nil, fmt.Errorf("%s is a pipe, which can be read only once; start the cluster with a regular file", file)
	}
	return s.read(s.sources, func(c status.Change, _ *Settings) bool { return c.NeedsRestart })
}

// read resolves the options from sources, except that the changes that isKept selects keep their running values.
func (s source) read(
	sources config.Sources, isKept func(status.Change, *Settings) bool,
) (o cluster.LocalOptions, changes []status.Change, err error) {
	next, err := Load(sources)
	if err != nil {
		return o, nil, err
	}
	changes = s.running.changesTo(next)

	sources.Earlier = s.running.loaded
	for _, c := range changes {
		if isKept(c, next) {
			sources.KeptKeys = append(sources.KeptKeys, c.Subject)
		}
	}

	if len(sources.KeptKeys) > 0 {
		next, err = Load(sources)
	}
	for _, key := range sources.KeptKeys {
		next.referenced[key] = s.running.referenced[key]
	}
	if err == nil {
		err = s.complete(next)
	}
	if err != nil {
		return o, nil, err
	}

	s.running = next
	s.cache = new(changeCache)
	o = next.Options
	o.Source = s
	return o, changes, nil
}

func (s *Settings) changesTo(next *Settings) (changes []status.Change) {
	differences := next.loaded.DifferencesFrom(s.loaded)
	for _, key := range slices.Sorted(maps.Keys(next.referenced)) {
		before, _ := configjson.Encode(s.referenced[key], nil) // validation reports a secret that cannot be read
		after, _ := configjson.Encode(next.referenced[key], nil)
		isKnown := slices.ContainsFunc(differences, func(d config.Difference) bool { return isWithin(d.Key, key) })
		if !isKnown && len(s.referenced[key]) > 0 && !bytes.Equal(before, after) {
			differences = append(differences, config.Difference{Key: key})
		}
	}

	for _, d := range differences {
		change := status.Change{Subject: d.Key, NeedsRestart: s.needsRestart(d.Key, next)}
		if isListed(d.Key, printableKeys...) {
			change.From = d.From
			change.To = d.To
		}
		changes = append(changes, change)
	}
	return changes
}
