package settings

import (
	"fmt"
	"strings"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/config"
	dashboard "github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/hook"
)

// deprecatedKeys adds the keys for Dask's deprecated keyword arguments.
//
//nolint:staticcheck // these keys set the deprecated options
func (s *Settings) deprecatedKeys(k *config.Keys) {
	o := &s.Options
	k.Text("cluster.ip", "deprecated: use cluster.host", &o.IP).Default(nil)
	k.Int("cluster.diagnostics-port", "deprecated: use cluster.dashboard-address", &o.DiagnosticsPort).
		Default(nil).AtLeast(1)
	config.Var(k, "cluster.start", "deprecated: has no effect", optionalBool, &o.Start).Default(nil)
	config.Var(k, "cluster.dashboard", "deprecated: use cluster.worker-dashboard-address", optionalBool, &o.Dashboard).
		Default(nil)
}

// knownOperations returns a check that rejects blocked operations unknown to role, which
// is Scheduler, Worker or Nanny.
func knownOperations(role string) func(v any) string {
	return func(v any) string {
		if err := hook.CheckBlocked(role, v.([]string)); err != nil {
			return err.Error()
		}
		return ""
	}
}

// rejectNonClass rejects a cluster type or a path given where a worker class is expected.
func rejectNonClass(v any) string {
	for name := range strings.SplitSeq(v.(string), ",") {
		if manager := cluster.ManagerOf(name); manager != "" {
			return fmt.Sprintf("this is a cluster type, not a worker class; use --cluster=%s, or cluster.manager in a file",
				manager)
		}
		if strings.Contains(name, "/") {
			return fmt.Sprintf("this is a path, not a class's name; run `gdask plugin install %s`, and use the name that it prints",
				strings.TrimSpace(name))
		}
	}
	return ""
}

// dashboardKeys adds the keys that determine the dashboard's URL.
func (s *Settings) dashboardKeys(k *config.Keys) {
	o := &s.Options.Scheduler
	parsePrefix := func(v any) (string, error) {
		text, err := config.Text(v)
		if err != nil {
			return "", err
		}
		return dashboard.CompletePrefix(text)
	}
	config.Var(k, "distributed.scheduler.http.prefix",
		`URL path prefix for all dashboard pages, such as /foo; "" for none`, parsePrefix, &o.DashboardPrefix)

	k.Text("distributed.dashboard.link", `dashboard URL shown to users; {scheme}, {host}, {port}, `+
		`{prefix} and environment variable names in braces are expanded; "" means {scheme}://{host}:{port}{prefix}/status`,
		&o.DashboardLink).Check(func(v any) string {
		if _, err := (dashboard.DashboardServer{}).Link(v.(string)); err != nil {
			return err.Error()
		}
		return ""
	})
}
