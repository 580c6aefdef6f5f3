package uploads

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/status"
)

var kinds = []string{"file", "worker-plugin", "nanny-plugin", "scheduler-plugin"}

// Select returns the uploads that a user selected. It fails if a name matches none.
func (c *Catalog) Select(s status.UploadSelection) ([]*Upload, error) {
	if s.Kind != "" && !slices.Contains(kinds, s.Kind) {
		return nil, fmt.Errorf("unknown kind %.100q; use one of %s", s.Kind, strings.Join(kinds, ", "))
	}

	var selected []*Upload
	for _, u := range c.uploads {
		if s.Kind != "" && u.kind() != s.Kind {
			continue
		}
		if (s.Disabled && u.disabled()) || slices.ContainsFunc(s.Names, u.hasName) {
			selected = append(selected, u)
		}
	}

	for _, name := range s.Names {
		if !slices.ContainsFunc(selected, func(u *Upload) bool { return u.hasName(name) }) {
			return nil, fmt.Errorf("no uploaded file or plugin matches %.200q; list them with `gdask uploads`", name)
		}
	}
	return selected, nil
}

func (u *Upload) hasName(name string) bool { return name != "" && (name == u.Name || name == u.File()) }

// Describe returns uploads as users see them, with one entry for both plugins of a Python file.
func Describe(now time.Time, list []*Upload) []status.Upload {
	described := []status.Upload{}
	seen := map[status.Upload]bool{}
	for _, u := range list {
		d := status.Upload{Kind: u.kind(), Language: u.language(), Name: u.Name, File: u.File(), State: "active"}
		d.Environment = u.Environment
		if u.disabled() {
			d.State = "disabled"
		}
		if seen[d] {
			continue
		}
		seen[d] = true

		d.Registered = u.state.Registered
		d.AgeSeconds = max(now.Sub(d.Registered), 0).Seconds()
		described = append(described, d)
	}
	return described
}
