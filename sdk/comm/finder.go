package comm

import (
	"slices"
	"sync"
)

// Finder looks up transports provided by plugins.
type Finder interface {
	// Find returns the transport for scheme, or nil if there is none. It does not start
	// the plugin.
	Find(scheme string) (Transport, error)

	// Schemes returns the known schemes, for use in error messages.
	Schemes() []string
}

// WithFinder returns a copy of s that also uses the plugin transports from f. The set's
// own transports take precedence.
func (s *Set) WithFinder(f Finder) *Set {
	clone := *s
	clone.finder = f
	clone.found = new(sync.Map)
	return &clone
}

// find returns the plugin transport for scheme, or nil if there is none.
func (s *Set) find(scheme string) (Transport, error) {
	if s.finder == nil {
		return nil, nil
	}
	if t, ok := s.found.Load(scheme); ok {
		return t.(Transport), nil
	}

	t, err := s.finder.Find(scheme)
	if t == nil || err != nil {
		return nil, err
	}

	if s.secure != nil {
		t = s.secure(t)
	}

	s.found.Store(scheme, t)
	return t, nil
}

// knownSchemes returns the schemes of the set and of its plugins.
func (s *Set) knownSchemes() []string {
	if s.finder == nil {
		return s.schemes
	}
	known := slices.Concat(s.schemes, s.finder.Schemes())
	slices.Sort(known)
	return slices.Compact(known)
}
