package operate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/buildid"
	"github.com/gdask/gdask/sdk/helper/textutil"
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
		classes := strings.Split(w.Class, ",")
		for i, version := range strings.SplitN(w.ClassVersion, ",", len(classes)) {
			if version == "" {
				continue
			}

			c := poolClass{pool: poolOf[w.Address], class: classes[i]}
			if all[c] == nil {
				all[c] = map[string][]string{}
			}
			all[c][version] = append(all[c][version], w.Name)
		}
	}

	return all
}

// formatVersion returns the version of a worker's class, or each of its classes with its version.
func formatVersion(w status.Worker) string {
	if strings.Contains(w.Class, ",") {
		return w.DescribeClasses()
	}
	return cmp.Or(w.ClassVersion, "-")
}

// formatClasses returns a pool's classes with their versions, such as "audit 1.0.0, gpu 1.2.0/1.3.0".
func (v workerVersions) formatClasses(p status.Pool) string {
	classes := strings.Split(p.WorkerClass, ",")
	if len(classes) == 1 { // its workers may report another name
		return p.WorkerClass + v.formatPool(p.Name)
	}

	for i, class := range classes {
		versions := slices.Sorted(maps.Keys(v[poolClass{pool: p.Name, class: class}]))
		classes[i] = strings.TrimSpace(class + " " + strings.Join(versions, "/"))
	}
	return strings.Join(classes, ", ")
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

		where := "workers"
		if c.pool != "" {
			where = "workers in pool " + c.pool
		}

		problems = append(problems, fmt.Sprintf("%s run different versions of %s: %s; run `gdask restart ADDRESS WORKER...` "+
			"to restart them with the installed version", where, c.class, formatGroups(versions)))
	}

	slices.Sort(problems)
	return problems
}

// formatGroups formats worker names by version or build, such as "1.2.0 (a, b) and 1.3.0 (c)".
func formatGroups(groups map[string][]string) string {
	var parts []string
	for _, version := range slices.Sorted(maps.Keys(groups)) {
		names := groups[version]
		text := strings.Join(names[:min(len(names), maxNames)], ", ")
		if more := len(names) - maxNames; more > 0 {
			text += fmt.Sprintf(" and %d more", more)
		}
		parts = append(parts, fmt.Sprintf("%s (%s)", version, text))
	}
	return strings.Join(parts, " and ")
}

// unreportedBuild is shown for releases from before builds had an identity.
const unreportedBuild = "unreported"

// buildOf returns the build of a worker's engine, or "" for a Dask worker and for one that has not joined.
func buildOf(w status.Worker) string {
	if w.Build == "" && w.Class != "" {
		return unreportedBuild
	}
	return w.Build
}

// buildWarning names the workers whose build is not the scheduler's, or returns "". Builds work
// together, so this does not affect exit codes.
func buildWarning(s *status.Cluster) string {
	others := map[string][]string{}
	for _, w := range s.Workers {
		if build := buildOf(w); build != "" && !buildid.ID(w.Build).Same(buildid.ID(s.Build)) {
			others[build] = append(others[build], w.Name)
		}
	}

	if len(others) == 0 || s.Build == "" { // an earlier scheduler does not pass on its workers' builds
		return ""
	}
	return fmt.Sprintf("the scheduler runs gdask build %s, but workers run other builds: %s; to upgrade them, restart "+
		"`gdask worker` itself or its job, which `gdask restart` does not replace, and rebuild any plugin that needs its own engine",
		s.Build, formatGroups(others))
}

// schedulerBuild returns the scheduler's build, with this command's if that differs.
func schedulerBuild(s *status.Cluster) string {
	if buildid.Self().Same(buildid.ID(s.Build)) {
		return s.Build
	}
	return fmt.Sprintf("%s, but this command is %s", cmp.Or(s.Build, unreportedBuild), buildid.Self())
}

// warnOfBuilds names the processes that a restart has not upgraded.
func (p *Program) warnOfBuilds(ctx context.Context, a gdask.Admin, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	s, err := a.Status(ctx)
	if err != nil {
		return // the restart has its own result
	}

	if warning := buildWarning(s); warning != "" {
		_, _ = textutil.SafeFprintf(p.Err, "gdask: warning: %s\n", warning)
	}
	if build := schedulerBuild(s); build != s.Build {
		_, _ = textutil.SafeFprintf(p.Err, "gdask: warning: the scheduler's build is %s; to upgrade gdask, "+
			"restart the scheduler and each `gdask worker` itself\n", build)
	}
}
