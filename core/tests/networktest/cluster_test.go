//go:build network && linux

package networktest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testhosts"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/status"
)

const (
	schedulerFile  = testhosts.Shared + "/scheduler.json"
	stateDirectory = "/tmp/state" // each host has its own
	token          = "NETWORKTESTNETWORKTESTTOKEN"
)

var (
	gdaskBinary = os.Getenv("GDASK_BIN")
	python      = os.Getenv("GDASK_PYTHON")
	sourceRoot  = os.Getenv("GDASK_TEST_SOURCE")
)

// testCluster has a scheduler, a client and three workers of a plugin class, each on its own host.
// The workers are named after their hosts, w0 to w2.
type testCluster struct {
	*testing.T
	ctx      context.Context
	protocol string

	network   *testhosts.Network
	scheduler *testhosts.Host
	workers   []*testhosts.Host
	client    *gdask.Client
}

// onHosts runs body in a process of its own, with the hosts of a cluster that has not started yet.
func onHosts(t *testing.T, timeout time.Duration, body func(*testCluster)) {
	t.Helper()
	t.Parallel()
	if gdaskBinary == "" || python == "" || sourceRoot == "" {
		t.Fatal("GDASK_BIN, GDASK_PYTHON or GDASK_TEST_SOURCE is not set; run make network-test")
	}

	visible := []string{sourceRoot, filepath.Dir(gdaskBinary), filepath.Dir(filepath.Dir(python))}
	testhosts.Run(t, visible, func(network *testhosts.Network) {
		ctx, cancel := context.WithTimeout(t.Context(), testprofile.Scale(timeout))
		defer cancel()

		c := &testCluster{T: t, ctx: ctx, network: network, scheduler: network.AddHost("scheduler")}
		for i := range 3 {
			c.workers = append(c.workers, network.AddHost(fmt.Sprint("w", i)))
		}

		defer c.describeFailure()
		body(c)
	})
}

func (c *testCluster) start(protocol string) {
	c.protocol = protocol
	os.Setenv("GDASK_TOKEN", token)

	switch protocol {
	case "tls":
		c.useCertificates()
	case "relayed":
		c.installCommPlugin()
	}

	c.startScheduler()
	for _, h := range c.workers {
		c.startWorker(h)
	}

	c.client = c.connect()
	c.check(c.client.WaitForWorkers(c.ctx, len(c.workers)))
}

func (c *testCluster) startWorker(h *testhosts.Host) {
	h.Start(gdaskBinary, "worker", "--scheduler-file", schedulerFile, "--host", h.IP, "--name", h.Name,
		"--worker-class=mycustom", "--nthreads=12", "--resources=commands=1", "--log-level=info")
}

func (c *testCluster) startScheduler() {
	c.scheduler.Start(gdaskBinary, "scheduler", "--scheduler-file", schedulerFile, "--host", c.scheduler.IP,
		"--protocol", c.protocol, "--state-directory", stateDirectory, "--log-level=info")
}

func (c *testCluster) connect() *gdask.Client {
	client, err := gdask.NewClient(c.ctx, gdask.ClientOptions{SchedulerFile: schedulerFile, Timeout: testprofile.WaitTimeout()})
	c.check(err)
	return client
}

func (c *testCluster) installCommPlugin() {
	self, err := os.Executable()
	c.check(err)
	c.network.Local.Output(c.ctx, "cp", self, "plugin")

	for _, h := range append(c.workers, c.scheduler, c.network.Local) {
		h.Output(c.ctx, "sh", "-c", "install -D plugin ~/.local/share/gdask/plugins/gdask-plugin-comm-relayed")
	}
}

func (c *testCluster) useCertificates() {
	o, err := security.Temporary()
	c.check(err)

	for key, text := range map[string]string{
		"CA_FILE":         o.CAFile,
		"SCHEDULER__CERT": o.Scheduler.Cert + o.Scheduler.Key,
		"WORKER__CERT":    o.Worker.Cert + o.Worker.Key,
		"CLIENT__CERT":    o.Client.Cert + o.Client.Key,
	} {
		path := filepath.Join(testhosts.Shared, key)
		c.check(os.WriteFile(path, []byte(text), 0o600))
		os.Setenv("DASK_DISTRIBUTED__COMM__TLS__"+key, path)
	}
}

// gdask runs a subcommand on the client's host.
func (c *testCluster) gdask(subcommand string, args ...string) string {
	c.Helper()
	return c.network.Local.Output(c.ctx, append([]string{gdaskBinary, subcommand, "--scheduler-file", schedulerFile}, args...)...)
}

// startPython runs a function of testdata/jobs.py on the client's host.
func (c *testCluster) startPython(args ...string) {
	script := sourceRoot + "/core/tests/networktest/testdata/jobs.py"
	c.network.Local.Start(append([]string{"env", "PYTHONPATH=" + sourceRoot + "/sdk/python", python, script}, args...)...)
}

func (c *testCluster) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *testCluster) waitUntil(what string, condition func() bool) {
	c.Helper()
	if err := poll(c.ctx, func() bool { return happened("error") || condition() }); err != nil {
		c.Fatalf("waiting for %s: %v", what, err)
	}
	if happened("error") {
		c.Fatalf("waiting for %s: %q", what, recorded("error"))
	}
}

func (c *testCluster) waitForEvents(kind string, count int) {
	c.Helper()
	c.waitUntil(fmt.Sprintf("%d %s events", count, kind), func() bool { return len(recorded(kind)) >= count })
}

// waitForBrokenLink waits until the cluster's status has a problem that names both workers.
func (c *testCluster) waitForBrokenLink(a, b *testhosts.Host) {
	c.waitUntil("the status to name the link", func() bool {
		cluster, err := c.client.Admin().Status(c.ctx)
		c.check(err)

		return slices.ContainsFunc(cluster.Reasons, func(r status.Reason) bool {
			return r.Code == "broken-link" && strings.Contains(r.Text, a.Name) && strings.Contains(r.Text, b.Name)
		})
	})
}

func (c *testCluster) describeFailure() {
	if !c.Failed() || c.client == nil {
		return
	}

	for _, kind := range []string{"fault", "finish", "lock", "run", "command-done", "shuffle", "error"} {
		c.Logf("%s events: %q", kind, recorded(kind))
	}

	ctx, cancel := context.WithTimeout(c.Context(), 5*time.Second)
	defer cancel()

	processing, err := c.client.Admin().Processing(ctx)
	c.Logf("assigned tasks: %v (error: %v)", processing, err)
}
