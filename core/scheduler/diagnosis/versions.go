package diagnosis

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/status"
)

// PoolClass identifies a worker class within a pool. The pool is empty for standalone workers.
type PoolClass struct{ Pool, Class string }

// Versions holds worker names by class and version.
type Versions map[PoolClass]map[string][]string

// VersionsOf groups a cluster's workers.
func VersionsOf(s *status.Cluster, pools []scaling.Pool) Versions {
	poolOf := map[string]string{}
	for _, p := range pools {
		for _, w := range p.Workers {
			poolOf[w.Address] = p.Name
		}
	}

	all := Versions{}
	for _, w := range s.Workers {
		classes := strings.Split(w.Class, ",")
		for i, version := range strings.SplitN(w.ClassVersion, ",", len(classes)) {
			if version == "" {
				continue
			}

			c := PoolClass{Pool: poolOf[w.Address], Class: classes[i]}
			if all[c] == nil {
				all[c] = map[string][]string{}
			}
			all[c][version] = append(all[c][version], w.Name)
		}
	}

	return all
}

// Mismatches returns a problem for each pool whose workers run different versions of a class.
func (v Versions) Mismatches() (problems []status.Reason) {
	for c, versions := range v {
		if len(versions) < 2 {
			continue
		}

		where := "workers"
		if c.Pool != "" {
			where = "workers in pool " + c.Pool
		}

		problems = append(problems, status.NewReason(mixedVersions, status.Problem, "%v run different versions of %v: %v; "+
			"run `gdask reload`, or `gdask restart WORKER...` for workers that the cluster did not start",
			where, c.Class, FormatGroups(versions)))
	}

	slices.SortFunc(problems, func(a, b status.Reason) int { return strings.Compare(a.Text, b.Text) })
	return problems
}

// FormatGroups formats worker names by version or build, such as "1.2.0 (a, b) and 1.3.0 (c)".
func FormatGroups(groups map[string][]string) string {
	var parts []string
	for _, version := range slices.Sorted(maps.Keys(groups)) {
		parts = append(parts, fmt.Sprintf("%s (%s)", version, firstFew(groups[version], ", ")))
	}
	return strings.Join(parts, " and ")
}

// firstFew joins the first items of a list, and counts the others.
func firstFew(items []string, separator string) string {
	const limit = 3
	text := strings.Join(items[:min(len(items), limit)], separator)
	if more := len(items) - limit; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
