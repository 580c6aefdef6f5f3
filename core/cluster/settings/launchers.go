package settings

import (
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/field"
)

// Unsupported is a group of keys that some launcher cannot apply.
type Unsupported struct {
	Keys   []string // keys or sections
	Reason string   // follows "because", and ends with what to do instead
}

// The keys that launchers cannot apply; python.go adds the groups for Python's classes.
// TestLaunchers_ApplyOrNameEveryKey fails if another key has no effect.
var (
	// WithoutJournal is for clusters that belong to a program.
	WithoutJournal = Unsupported{
		Keys:   []string{"scheduler.state-directory", "scheduler.journal", "scheduler.journal-name", "scheduler.start-empty"},
		Reason: "a cluster that exits with its program keeps no journal; for one that does, run `gdask` without a command",
	}

	// WithoutPools is for `gdask scheduler` and `gdask worker`. Each ignores the other's keys without
	// a warning, so that they can share a file, but these apply to neither.
	WithoutPools = Unsupported{
		Keys: []string{
			"pools", "cluster.manager", "cluster.adapt", "cluster.n-workers", "cluster.threads-per-worker", "cluster.processes",
			"cluster.contact-address", "cluster.name",
		},
		Reason: "this command runs only a part of a cluster; use the flags of `gdask worker`, or run `gdask` without a command",
	}
)

// Warnings returns the likely mistakes that do not prevent a cluster from starting, including the
// unsupported keys that the user has set. Every launcher and `gdask config check` show them.
func (s *Settings) Warnings(unsupported ...Unsupported) (warnings []error) {
	o := s.withProtocol()
	o.Plugins.Environ = s.sources.Env
	for _, warning := range o.PluginWarnings() {
		warnings = append(warnings, s.Explain(warning))
	}
	return append(warnings, s.ignored(unsupported...)...)
}

// ignored returns a warning for each group of which the user has set any keys.
func (s *Settings) ignored(unsupported ...Unsupported) (warnings []error) {
	for _, group := range unsupported {
		var names []any
		for _, key := range s.ownKeys(group.Keys...) {
			if key != "scheduler.journal" || !s.Options.Scheduler.DisableJournal { // every launcher can do without one
				names = append(names, field.Name(key))
			}
		}

		if len(names) > 0 {
			format := "ignoring " + strings.Repeat("%s, ", len(names)) + "because %s"
			warnings = append(warnings, s.Explain(field.Errorf(format, append(names, group.Reason)...)))
		}
	}
	return warnings
}

// ownKeys returns the candidate keys and sections that gdask's own configuration sets.
func (s *Settings) ownKeys(candidates ...string) []string {
	set := s.loaded.OwnKeys()
	return slices.DeleteFunc(slices.Clone(candidates), func(section string) bool {
		if section == "pools" { // the section can be empty, and a pool can have no keys
			return len(s.pools) == 0
		}
		return !slices.ContainsFunc(set, func(key string) bool { return isWithin(key, section) })
	})
}

func isWithin(key, section string) bool { return strings.HasPrefix(key+".", section+".") }
