//go:build unix

package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/sshtest"
)

func TestSSH_StartsWorkersOnHosts(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}

	hosts := sshtest.Start(t, 2)
	config, err := json.Marshal(map[string]any{"plugins": map[string]any{"cluster": map[string]any{"ssh": map[string]any{
		"config": map[string]any{"connect-options": hosts.Options},
	}}}})
	if err != nil {
		t.Fatal(err)
	}

	file := write(t, "gdask.json", string(config))
	list := write(t, "hosts", "# more of them\n"+hosts.Names[1]+" # the last\n")
	c := begin(t, environ(t), "ssh", "--config", file, "--hostfile", list,
		"--host=127.0.0.1", "--dashboard-address=none", hosts.Names[0])
	address := c.waitForOutput(t, "Scheduler at:")
	c.waitForOutput(t, "Worker 1:")
	compute(t, address, 1)
	command(t, environ(t), "workers", address).want(t, exitOK, "running")

	c.close(t)
	if got := c.err.String(); strings.Count(got, "interrupt again to kill") != 1 {
		t.Errorf("workers give the advice about interrupts, too:\n%s", got)
	}
}

// Remote workers cannot reach a scheduler that listens only on loopback.
func TestSSH_SchedulerListensExternally(t *testing.T) {
	s, err := new(app).load(nil, nil)
	if err != nil {
		t.Fatal(err)
	}

	o := &s.Options
	if err := useHosts(o, []string{"node1", "node2"}); err != nil || o.Host != "0.0.0.0" || o.Workers != 2 || o.Manager != "ssh" {
		t.Errorf("host %q, %d workers by %q, %v", o.Host, o.Workers, o.Manager, err)
	}
}

func TestSSH_InvalidHosts(t *testing.T) {
	command(t, environ(t), "ssh").want(t, exitUsage, "requires at least one host")
	file := write(t, "gdask.yaml", "cluster: {manager: subprocess}")
	command(t, environ(t), "ssh", "--config", file, "node1").want(t, exitUsage, `conflicts with cluster.manager "subprocess"`)
}

// Multi-line certificates must survive shell quoting.
func TestEnv_ExportsConnectionSettings(t *testing.T) {
	c := begin(t, environ(t), "--security", "--n-workers=1", "--no-processes", "--dashboard-address=none")
	address := c.waitForOutput(t, "Scheduler at:")
	r := command(t, environ(t), "env", address)
	r.want(t, exitOK, "export GDASK_SCHEDULER_ADDRESS='"+address+"'")

	shell := exec.CommandContext(t.Context(),
		"sh", "-c", r.out+"\n"+`echo "$DASK_SCHEDULER_ADDRESS $DASK_DISTRIBUTED__COMM__TLS__CLIENT__KEY"`)
	shell.Env = os.Environ()

	out, err := shell.Output()
	if err != nil || !strings.HasPrefix(string(out), address+" -----BEGIN ") ||
		!strings.HasSuffix(string(out), "PRIVATE KEY-----\n\n") {
		t.Errorf("the shell has %s, %v", out, err)
	}
	c.close(t)
}
