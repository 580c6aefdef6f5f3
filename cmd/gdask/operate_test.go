package main

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/gdask/gdask/cmd/gdask/operate"
)

// Operating a local cluster requires only its name.
func TestOperate_ByClusterName(t *testing.T) {
	name := fmt.Sprint("operated-", os.Getpid()) // other tests may be running on this machine
	r := begin(t, environ(t), "--name", name,
		"--n-workers=2", "--threads-per-worker=1", "--dashboard-address=none", "--no-processes", "--log-level=error")
	address := r.waitForOutput(t, "Scheduler at:")
	r.waitForOutput(t, "Interrupt (Ctrl-C)")

	ask := func(code int, line string, parts ...string) string {
		t.Helper()
		got := command(t, environ(t), strings.Fields(line)...)
		got.want(t, code, parts...)
		return got.out
	}
	ask(exitOK, "status "+name, name, address, "2 with 2 threads")
	ask(exitOK, "scale --wait "+name+" 3", "workers started 1/1")
	ask(exitOK, "retire "+name+" 1", "retired tcp://")
	ask(exitFailed, "retire "+name+" 1", `unknown worker "1"; available workers: 0, 2`)
	ask(exitOK, "explain "+name, "2 to 3")
	ask(exitOK, "profile "+name+" inc", "no samples")
	ask(exitOK, "profile --json "+name, `"functions": []`)
	ask(exitOK, "logs "+name+" cluster scheduler", "==> cluster <==", "==> scheduler <==", "scheduler started")
	ask(exitOK, "logs --json "+name+" cluster", `"source": "cluster"`, `"level": "INFO"`)
	command(t, environ(t), "__complete", "retire", name, "").want(t, exitOK, "0\n", "2\n")

	ask(exitOK, "__complete status operated-", name)
	command(t, environ(t), "__complete", "worker", "--worker-class", "").want(t, exitOK, "subprocess", "threadpool")
	ask(exitFailed, "logs "+name+" 77", "no worker 77")

	var status struct {
		Name    string
		Pools   []struct{ Running, Desired int }
		Workers []struct {
			Memory float64 `json:"memory_limit_bytes"`
		}
	}
	if err := json.Unmarshal([]byte(ask(exitOK, "status --json "+name)), &status); err != nil {
		t.Fatal(err)
	}
	if status.Name != name || len(status.Pools) != 1 || status.Pools[0].Running != 2 ||
		status.Pools[0].Desired != 2 || len(status.Workers) != 2 {
		t.Errorf("status %+v", status)
	}
	r.close(t)
	ask(operate.ExitNoCluster, "scale "+address+" 1", "cannot reach a scheduler")
}

// A scheduler that accepts connections but never responds is reported as a timeout, not
// as a missing cluster.
func TestOperate_TimeoutExitCode(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()
	command(t, environ(t), "status", "tcp://"+ln.Addr().String(), "--timeout=300ms").want(t, operate.ExitTimeout, "--timeout")
}

func TestVersion_Flag(t *testing.T) {
	command(t, environ(t), "--version").want(t, exitOK, "gdask "+versionText())
}
