package operate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/diagnosis"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/buildid"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/status"
)

// formatVersion returns the version of a worker's class, or each of its classes with its version.
func formatVersion(w status.Worker) string {
	if strings.Contains(w.Class, ",") {
		return w.DescribeClasses()
	}
	return cmp.Or(w.ClassVersion, "-")
}

// formatClasses returns a pool's classes with their versions, such as "audit 1.0.0, gpu 1.2.0/1.3.0".
func formatClasses(v diagnosis.Versions, p status.Pool) string {
	classes := strings.Split(p.WorkerClass, ",")
	if len(classes) == 1 { // its workers may report another name
		return p.WorkerClass + formatPool(v, p.Name)
	}

	for i, class := range classes {
		versions := slices.Sorted(maps.Keys(v[diagnosis.PoolClass{Pool: p.Name, Class: class}]))
		classes[i] = strings.TrimSpace(class + " " + strings.Join(versions, "/"))
	}
	return strings.Join(classes, ", ")
}

// formatPool returns the versions of a pool's workers, such as " 1.2.0, 1.3.0", or "" if they
// are unknown.
func formatPool(v diagnosis.Versions, pool string) string {
	var all []string
	for c, versions := range v {
		if c.Pool == pool {
			all = append(all, slices.Collect(maps.Keys(versions))...)
		}
	}

	if len(all) == 0 {
		return ""
	}

	slices.Sort(all)
	return " " + strings.Join(slices.Compact(all), ", ")
}

// buildWarning names the workers whose build is not the scheduler's, or returns "". Builds of one
// protocol version work together, so this does not affect exit codes.
func buildWarning(s *status.Cluster) string {
	others := map[string][]string{}
	for _, w := range s.Workers {
		if w.Build != "" && !buildid.ID(w.Build).Same(buildid.ID(s.Build)) { // only gdask's engine has a build
			others[w.Build] = append(others[w.Build], w.Name)
		}
	}

	if len(others) == 0 {
		return ""
	}
	return fmt.Sprintf("the scheduler runs gdask build %s, but workers run other builds: %s; to upgrade them, restart "+
		"`gdask worker` itself or its job, which `gdask restart` does not replace, and rebuild any plugin that needs its own engine",
		s.Build, diagnosis.FormatGroups(others))
}

// schedulerBuild returns the scheduler's build, with this command's if that differs.
func schedulerBuild(s *status.Cluster) string {
	if buildid.Self().Same(buildid.ID(s.Build)) {
		return s.Build
	}
	return fmt.Sprintf("%s, but this command is %s", s.Build, buildid.Self())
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
