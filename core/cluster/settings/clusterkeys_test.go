package settings

import (
	"strings"
	"testing"
)

func TestKeys_DashboardAndNetwork(t *testing.T) {
	o := options(t, "{cluster: {interface: lo}, distributed: {scheduler: {http: {prefix: foo}}, dashboard: {link: 'http://hub{prefix}/{port}'}}}")
	if s := o.Scheduler; listen(t, o) != "tcp://127.0.0.1:0" || s.DashboardPrefix != "/foo" ||
		s.DashboardLink != "http://hub{prefix}/{port}" {
		t.Errorf("%+v", s)
	}

	for yaml, want := range map[string]string{
		"cluster: {interface: no-such-card}":        "available interfaces: ",
		"cluster: {interface: lo, host: 127.0.0.1}": "host conflicts with interface",
		"cluster: {interface: lo, ip: 127.0.0.1}":   "cluster.ip: address",
		"cluster: {ip: a, host: b}": "c.yaml:1: deprecated option cluster.ip " +
			"conflicts with cluster.host; remove the deprecated option",
		"cluster: {diagnostics-port: 1, dashboard-address: ':2'}": "c.yaml:1: deprecated option " +
			"cluster.diagnostics-port conflicts with cluster.dashboard-address; remove the deprecated option",
		"distributed: {scheduler: {http: {prefix: a b}}}":          `invalid dashboard prefix "/a b"`,
		"distributed: {dashboard: {link: 'http://{NOBODY_HAS}/'}}": "environment variable NOBODY_HAS is not set",
		"distributed: {worker: {blocked-handlers: [runn]}}":        `did you mean "run"?`,
		"worker-class: SubprocessCluster":                          "use --cluster=subprocess",
		"worker-class: dask.distributed.LocalCluster":              "use --cluster=local",
		"pools: {a: {worker-class: SubprocessCluster}}":            "use --cluster=subprocess",
	} {
		if s, err := configured(t, yaml); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %+v, %v; want an error with %q", yaml, s, err, want)
		}
	}
}
