// Package versions describes the versions of a cluster, and decides which of them may start. It does no I/O.
//
// A version is one reading of the settings that a reload can change, with the plugins' files. The cluster stores
// a [History] as JSON next to its journal, so fields may be added but must not change.
package versions

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/gdask/gdask/plugins/catalog"
)

// Format is the version of the stored [History].
const Format = 1

// maxRejected is the number of rejected versions that a cluster remembers.
const maxRejected = 50

// maxEarlier is the number of versions that a cluster keeps besides the accepted one.
const maxEarlier = 3

// A File identifies a plugin's executable, or the modules of a Python class.
type File struct {
	Entry    catalog.Entry     `json:"entry"` // where it was found
	Version  string            `json:"version"`
	Checksum string            `json:"checksum"`
	Modules  map[string]Module `json:"modules,omitempty"` // by name

	// Builds has a worker class's executables for other platforms, by platform. Entry is empty if only their hosts had them.
	Builds map[string]File `json:"builds,omitempty"`
}

// A Module is a project module that a Python class loads.
type Module struct {
	Path     string `json:"path"`
	Checksum string `json:"checksum"` // "" if the file was missing
}

// Equal reports whether two files have the same contents.
func (f File) Equal(other File) bool {
	return f.Checksum == other.Checksum && f.EditedParts(other) == nil
}

// EditedParts names the modules and the builds that differ, in alphabetical order. They count
// only if both files have them: a worker reports what its setup imports, and a platform can be added to a running version.
func (f File) EditedParts(other File) (names []string) {
	for platform, build := range f.Builds {
		if same, ok := other.Builds[platform]; ok && same.Checksum != build.Checksum {
			names = append(names, "the build for "+platform)
		}
	}
	for name, module := range f.Modules {
		if same, ok := other.Modules[name]; ok && same.Checksum != module.Checksum {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Settings are the values of the keys that a reload can change. They are empty if a program has set the options.
type Settings struct {
	Values json.RawMessage `json:"values,omitempty"` // package settings defines them; secrets are references
	Digest string          `json:"digest"`           // of all but the pools' sizes
	Sizes  string          `json:"sizes"`            // a digest of those
}

// A Version is everything that a cluster needs to start its workers and plugins.
type Version struct {
	Settings    Settings        `json:"settings"`
	Files       map[string]File `json:"files"`                 // by the plugin's kind, pool and name
	Environment string          `json:"environment,omitempty"` // ID of the Python that the cluster sends
	Pools       map[string]Pool `json:"pools,omitempty"`       // by name
}

// A Pool is the state of a pool's workers in a version.
type Pool struct {
	ID       string   `json:"id,omitempty"`       // changes with its workers; "" in a cluster's first version, which needs no test
	Digest   string   `json:"digest"`             // of what its workers are made of
	Untested []string `json:"untested,omitempty"` // the runtimes in which they have not finished a task
}

// Equal reports whether two versions have the same settings and files.
func (v *Version) Equal(other *Version) bool {
	return v.Settings.Sizes == other.Settings.Sizes && v.Environment == other.Environment &&
		v.Settings.Digest == other.Settings.Digest && maps.EqualFunc(v.Files, other.Files, File.Equal)
}

// A History has the versions that a cluster remembers.
type History struct {
	Format   int        `json:"version"`
	Accepted *Version   `json:"accepted"`          // nil until the first Promote
	Earlier  []*Version `json:"earlier,omitempty"` // those that were accepted before it, latest first

	// Rejected has what each rejected version changed, oldest first: its settings and environment, and the files that differed
	// from the accepted ones.
	Rejected []Version `json:"rejected,omitempty"`
}

// Promote makes v the accepted version. Nothing that it contains counts as rejected any longer.
func (h *History) Promote(v *Version) {
	if h.Accepted != nil && !h.Accepted.Equal(v) {
		h.Earlier = slices.Insert(slices.Clone(h.Earlier), 0, h.Accepted)
		h.Earlier = h.Earlier[:min(len(h.Earlier), maxEarlier)]
	}
	h.accept(v)
}

// Revert returns to one of the earlier versions, which v describes as it runs now. It rejects the version that it
// leaves, and forgets it, so that going back twice does not return to that.
func (h *History) Revert(earlier, v *Version) {
	left := h.Accepted
	h.Earlier = h.Earlier[slices.Index(h.Earlier, earlier)+1:]
	h.accept(v)
	h.Reject(left)
}

func (h *History) accept(v *Version) {
	h.Accepted = v

	earlier := h.Rejected
	h.Rejected = nil
	for i := range earlier {
		h.Reject(&earlier[i])
	}
}

// Reject keeps the parts of v that differ from the accepted version from starting until a reload promotes them.
func (h *History) Reject(v *Version) {
	changed := Version{Settings: Settings{Digest: v.Settings.Digest}, Files: maps.Clone(v.Files), Environment: v.Environment}
	maps.DeleteFunc(changed.Files, func(key string, f File) bool { return f.Equal(h.Accepted.Files[key]) })
	if len(changed.Files) == 0 && v.Settings.Digest == h.Accepted.Settings.Digest && v.Environment == h.Accepted.Environment {
		return
	}

	h.Rejected = slices.DeleteFunc(h.Rejected, func(other Version) bool { return other.Equal(&changed) })
	h.Rejected = append(h.Rejected, changed)
	h.Rejected = h.Rejected[max(0, len(h.Rejected)-maxRejected):]
}

// RejectedFiles returns the files that no process may start from.
func (h *History) RejectedFiles() (files []File) {
	for _, v := range h.Rejected {
		files = slices.AppendSeq(files, maps.Values(v.Files))
	}
	return files
}

// A Disk tells what is installed now.
type Disk interface {
	// Has reports whether the plugin with a key of [Version].Files is installed with the contents of f.
	Has(key string, f File) bool

	// Sends reports whether a version with these files would send the Python with that ID.
	Sends(files map[string]File, environment string) bool
}

// IsRejected reports whether the settings and the installed files describe a version that was rejected. The
// pools' sizes do not count, since another size would not make that version work.
func (h *History) IsRejected(s Settings, disk Disk) bool {
	return slices.ContainsFunc(h.Rejected, func(v Version) bool {
		if v.Settings.Digest != s.Digest {
			return false
		}

		files := map[string]File{}
		maps.Copy(files, h.Accepted.Files)
		maps.Copy(files, v.Files)
		for key, f := range files {
			if !disk.Has(key, f) {
				return false
			}
		}
		return disk.Sends(files, v.Environment)
	})
}
