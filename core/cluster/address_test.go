package cluster

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/worker"
)

func TestAddress_FromOptions(t *testing.T) {
	encrypted := security.Options{RequireEncryption: true}
	for _, c := range []struct {
		reason  string
		options LocalOptions
		want    string
	}{
		{"worker processes", LocalOptions{}, "tcp://127.0.0.1:0"},
		{"all in this process", LocalOptions{WorkerClass: worker.Threadpool}, "inproc://"},
		{"a port lets others connect", LocalOptions{WorkerClass: worker.Threadpool, SchedulerPort: 8786}, "tcp://127.0.0.1:8786"},
		{"and so does a host", LocalOptions{WorkerClass: worker.Threadpool, Host: "0.0.0.0"}, "tcp://0.0.0.0:0"},
		{"a protocol", LocalOptions{WorkerClass: worker.Threadpool, Protocol: "tcp"}, "tcp://127.0.0.1:0"},
		{"written as in Dask", LocalOptions{Protocol: "ws://"}, "ws://127.0.0.1:0"},
		{"encryption", LocalOptions{Security: encrypted}, "tls://127.0.0.1:0"},
		{"encryption in this process", LocalOptions{WorkerClass: worker.Threadpool, Security: encrypted}, "tls://127.0.0.1:0"},
		{"encryption and a port", LocalOptions{Security: encrypted, SchedulerPort: 1}, "tls://127.0.0.1:1"},
		{"a protocol in the host", LocalOptions{Host: "tls://10.0.0.1"}, "tls://10.0.0.1:0"},
		{"a port in the host", LocalOptions{Host: "tcp://10.0.0.1:99", SchedulerPort: 8786}, "tcp://10.0.0.1:99"},
		{"IPv6", LocalOptions{Host: "[::1]"}, "tcp://[::1]:0"},
		{"IPv6 without brackets", LocalOptions{Host: "::1"}, "tcp://[::1]:0"},
		{"an address as somebody has copied it", LocalOptions{Host: " 'TCP://*:8786/' "}, "tcp://0.0.0.0:8786"},
		{"whole addresses", LocalOptions{Scheduler: scheduler.Options{Listen: []string{"TLS://::1"}}}, "tls://[::1]"},
		{"a socket of this machine", LocalOptions{Protocol: "unix"}, "unix://"},
		{"the old name of Host", LocalOptions{IP: "10.0.0.1"}, "tcp://10.0.0.1:0"},
	} {
		c.options.Logger = hclog.NewNullLogger()
		if o, _, err := c.options.withDefaults(machine.Capacity{Cores: 2, Memory: 4 << 30}); err != nil ||
			o.Scheduler.Listen[0] != c.want {
			t.Errorf("%s: %q, %v; want %s", c.reason, o.Scheduler.Listen, err, c.want)
		}
	}

	for want, o := range map[string]LocalOptions{
		`host conflicts with interface "lo"`: {Host: "127.0.0.1", Interface: "lo"},
		"available interfaces: ":             {Interface: "no-such-card"},
		"IPv6":                               {Host: "::1:8786"},
		"invalid SchedulerPort 70000":        {SchedulerPort: 70000},
		"Host: address \" \"":                {Host: " "},
		`invalid Scheduler.DashboardAddress "localhost": expected host:port`: {Scheduler: scheduler.Options{DashboardAddress: "localhost"}},
		`Worker.DashboardAddress: address "8790"`:                            {Worker: worker.Options{DashboardAddress: "8790"}},
		"cannot be combined with Host":                                       {Host: "10.0.0.1", Scheduler: scheduler.Options{Listen: []string{"tcp://"}}},
		"deprecated option IP conflicts with Host":                           {Host: "10.0.0.1", IP: "10.0.0.2"},
		"option DiagnosticsPort conflicts":                                   {DiagnosticsPort: 1, Scheduler: scheduler.Options{DashboardAddress: ":2"}},
		`set Manager to "subprocess"`:                                        {WorkerClass: "dask.distributed.SubprocessCluster"},
		`set Manager to "slurm"`:                                             {WorkerClass: "dask_jobqueue.SLURMCluster"},
		`set Manager to "kubernetes"`:                                        {WorkerClass: "dask_kubernetes.operator.KubeCluster"},
		`set Pools[a].Manager to "local"`:                                    {Pools: []PoolOptions{{Name: "a", WorkerClass: "LocalCluster"}}},
		`did you mean "run"?`:                                                {Worker: worker.Options{BlockedHandlers: []string{"runn"}}},
		`a nanny has no such`: {
			Plugins: plugins.Settings{Nanny: plugins.NannySettings{BlockedHandlers: []string{"gather"}}},
		},
		"inproc protocol does not take a host": {Protocol: "inproc", Host: "10.0.0.1"},
	} {
		o.Logger = hclog.NewNullLogger()
		if got, _, err := o.withDefaults(machine.Capacity{Cores: 2}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q, %v; want an error with %q", got.Scheduler.Listen, err, want)
		}
	}
}

func TestAddress_FromInterface(t *testing.T) {
	for _, name := range []string{"lo", "lo0"} { // Linux and macOS
		o, _, err := LocalOptions{Interface: name}.withDefaults(machine.Capacity{Cores: 2})
		if err == nil && o.Scheduler.Listen[0] == "tcp://127.0.0.1:0" {
			return
		}
		t.Log(o.Scheduler.Listen, err)
	}
	t.Error("no loopback interface is accepted")
}
