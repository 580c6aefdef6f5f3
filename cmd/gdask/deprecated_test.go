package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/gdask/gdask/core/cluster/settings"
)

func TestDeprecated_Keys(t *testing.T) {
	file := write(t, "old.yaml", "cluster: {ip: 127.0.0.2, diagnostics-port: 8788, start: true, dashboard: true}\n")
	var out bytes.Buffer
	a := &app{out: &out, err: &out, files: []string{file}}
	s, err := a.load(new(pflag.FlagSet), nil)
	if err != nil {
		t.Fatal(err)
	}

	o := s.Options
	if o.Host != "127.0.0.2" || o.Scheduler.DashboardAddress != ":8788" || o.Worker.DashboardAddress != "127.0.0.1:0" {
		t.Errorf("%+v", o)
	}

	for _, want := range []string{"use cluster.host", "use cluster.dashboard-address", "a cluster always starts", "use cluster.worker-dashboard-address"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, &out)
		}
	}
}

func TestDeprecated_Flags(t *testing.T) {
	var out bytes.Buffer
	a := &app{out: &out, err: &out}
	cmd := a.clusterCommand()
	f := cmd.Flags()
	f.SetOutput(&out)

	if err := f.Parse([]string{"--ip=127.0.0.2", "--diagnostics-port=8788"}); err != nil {
		t.Fatal(err)
	}

	s, err := a.load(f, settings.ClusterFlagKeys())
	if err != nil || s.Options.Host != "127.0.0.2" || s.Options.Scheduler.DashboardAddress != ":8788" {
		t.Errorf("%+v, %v", s, err)
	}
	if text := out.String(); !strings.Contains(text, "use --host") ||
		!strings.Contains(text, "use --dashboard-address") || strings.Contains(text, "cluster.host") {
		t.Errorf("it printed\n%s", text)
	}
}
