package admitter

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/admission"
)

// withSettings returns a copy of r with the settings of a plugin's groups. Its other changes do not count.
func withSettings(r *admission.Request, groups []*admission.Group) (*admission.Request, error) {
	if len(groups) != len(r.Groups) || slices.Contains(groups, nil) {
		return nil, fmt.Errorf("it changed the list of %d groups, but may only change their settings", len(r.Groups))
	}

	changed := *r
	changed.Groups = make([]*admission.Group, len(groups))
	for i, original := range r.Groups {
		g := *original
		g.Settings = groups[i].Settings
		changed.Groups[i] = &g

		if g.Prefix != groups[i].Prefix {
			return nil, fmt.Errorf("it replaced or moved the group %.100q, but may only change its settings", g.Prefix)
		}
		if problem := findInvalid(&original.Settings, &g.Settings); problem != "" {
			return nil, fmt.Errorf("it gave the tasks %.100q %s", g.Prefix, problem)
		}
	}
	return &changed, nil
}

// findInvalid describes a setting that a plugin has made invalid, or returns "".
func findInvalid(before, s *admission.Settings) string {
	isFinite := func(n float64) bool { return !math.IsNaN(n) && !math.IsInf(n, 0) }
	for name, amount := range s.Resources {
		if amount != before.Resources[name] && (name == "" || !isFinite(amount) || amount < 0) {
			return fmt.Sprintf("%v of the resource %.100q, which needs a name and a finite amount of at least 0", amount, name)
		}
	}

	switch {
	case s.Priority != before.Priority && !isFinite(s.Priority):
		return fmt.Sprintf("the priority %v, which must be finite", s.Priority)
	case s.Retries < min(before.Retries, 0):
		return fmt.Sprintf("%d retries, which must be at least 0", s.Retries)
	case s.TimeLimit < min(before.TimeLimit, 0):
		return fmt.Sprintf("the time limit %v, which must be at least 0", s.TimeLimit)
	}
	return ""
}

// describeChanges returns a text such as "priority from 9 to 5", or "" if the settings are equal.
func describeChanges(before, after *admission.Settings) string {
	var changes []string
	add := func(name string, from, to any) {
		changes = append(changes, fmt.Sprintf("%s from %v to %v", name, from, to))
	}

	if before.Priority != after.Priority {
		add("priority", before.Priority, after.Priority)
	}
	if !maps.Equal(before.Resources, after.Resources) {
		add("resources", describeResources(before.Resources), describeResources(after.Resources))
	}
	if !slices.Equal(before.Workers, after.Workers) || before.AllowOtherWorkers != after.AllowOtherWorkers {
		add("workers", describeWorkers(before), describeWorkers(after))
	}
	if before.Retries != after.Retries {
		add("retries", before.Retries, after.Retries)
	}
	if before.TimeLimit != after.TimeLimit {
		add("time limit", describeLimit(before), describeLimit(after))
	}
	return strings.Join(changes, ", ")
}

func describeResources(resources map[string]float64) string {
	if len(resources) == 0 {
		return "none"
	}

	var amounts []string
	for _, name := range slices.Sorted(maps.Keys(resources)) {
		amounts = append(amounts, fmt.Sprintf("%s=%v", name, resources[name]))
	}
	return fmt.Sprintf("%.200s", strings.Join(amounts, " "))
}

func describeWorkers(s *admission.Settings) string {
	names := fmt.Sprintf("%.200s", strings.Join(s.Workers, " "))
	switch {
	case len(s.Workers) == 0:
		return "any"
	case s.AllowOtherWorkers:
		return "preferably " + names
	}
	return names
}

func describeLimit(s *admission.Settings) string {
	if s.TimeLimit == 0 {
		return "none"
	}
	return s.TimeLimit.String()
}
