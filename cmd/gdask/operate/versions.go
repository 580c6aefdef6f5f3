package operate

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/status"
)

// poolClass identifies a worker class within a pool. The pool is empty for standalone workers.
type poolClass struct{ pool, class string }

// workerVersions holds worker names by class and version.
type workerVersions map[poolClass]map[string][]string

func versionsOf(s *status.Cluster, pools []scaling.Pool) workerVersions {
	poolOf := map[string]string{}
	for _, p := range pools {
		for _, w := range p.Workers {
			poolOf[w.Address] = p.Name
		}
	}

	all := workerVersions{}
	for _, w := range s.Workers {
		if w.ClassVersion == "" {
			continue
		}

		c := poolClass{pool: poolOf[w.Address], class: w.Class}
		if all[c] == nil {
			all[c] = map[string][]string{}
		}
		all[c][w.ClassVersion] = append(all[c][w.ClassVersion], w.Name)
	}

	return all
}

// formatPool returns the versions of a pool's workers, such as " 1.2.0, 1.3.0", or "" if they
// are unknown.
func (v workerVersions) formatPool(pool string) string {
	var all []string
	for c, versions := range v {
		if c.pool == pool {
			all = append(all, slices.Collect(maps.Keys(versions))...)
		}
	}

	if len(all) == 0 {
		return ""
	}

	slices.Sort(all)
	return " " + strings.Join(slices.Compact(all), ", ")
}

// maxNames is the maximum number of workers listed per version.
const maxNames = 3

// mismatches returns a problem for each pool whose workers run different versions of their
// class, such as after a plugin upgrade.
func (v workerVersions) mismatches() (problems []string) {
	for c, versions := range v {
		if len(versions) < 2 {
			continue
		}

		var parts []string
		for _, version := range slices.Sorted(maps.Keys(versions)) {
			names := versions[version]
			text := strings.Join(names[:min(len(names), maxNames)], ", ")
			if more := len(names) - maxNames; more > 0 {
				text += fmt.Sprintf(" and %d more", more)
			}
			parts = append(parts, fmt.Sprintf("%s (%s)", version, text))
		}

		where := "workers"
		if c.pool != "" {
			where = "workers in pool " + c.pool
		}

		problems = append(problems, fmt.Sprintf("%s run different versions of %s: %s; run `gdask restart ADDRESS WORKER...` "+
			"to restart them with the installed version", where, c.class, strings.Join(parts, " and ")))
	}

	slices.Sort(problems)
	return problems
}
