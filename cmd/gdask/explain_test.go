package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/cmd/gdask/operate"
)

// One-shot commands do not wait for a scheduler to come up. They must return long before
// their --timeout, which exceeds the test's own timeout.
func TestCommands_NoScheduler(t *testing.T) {
	const address = "tcp://127.0.0.1:1" // another process could take a recently freed port
	file := write(t, "scheduler.json", `{"address": "`+address+`"}`)

	for _, args := range [][]string{{"explain", address, "x"}, {"dump", address}} {
		command(t, environ(t), args...).want(t, operate.ExitNoCluster,
			"cannot reach a scheduler at "+address, "refused", "check that it is running")
	}

	const stays = "which may have been left behind by a killed scheduler"
	command(t, environ(t), "dump", "--scheduler-file", file).want(t, operate.ExitNoCluster,
		"cannot reach a scheduler at "+address, "scheduler file "+file, stays)
	command(t, environ(t), "worker", "--scheduler-file", file, "--death-timeout=200ms").want(t,
		exitFailed, "scheduler file "+file, stays)
}

func TestCommands_MalformedAddress(t *testing.T) {
	for address, problem := range map[string]string{
		"tcp://host:87x6": `address "host:87x6": port "87x6" must be a number`,
		"host:87x6":       `address "host:87x6": port "87x6" must be a number`,
		"tcp://127.0.0.1": `missing port number; use host:port`,
	} {
		for _, args := range [][]string{{"status", address}, {"worker", address}} {
			r := command(t, environ(t), args...)
			r.want(t, exitFailed, problem)
			if strings.Contains(r.err, "cannot reach a scheduler") || strings.Contains(r.err, "trying") {
				t.Errorf("%v: %s", args, r.err)
			}
		}
	}
}

func TestCommands_ExplainAndDump(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "scheduler.json")
	s := begin(t, environ(t), "scheduler", "--port=0", "--dashboard-address=none", "--scheduler-file", file)
	address := s.waitForOutput(t, "Scheduler at:")
	command(t, environ(t), "explain", address, "x-1", "x-1").want(t, exitOK, "x-1 is unknown: it was never submitted")
	command(t, environ(t), "explain", "--scheduler-file", file, "x-2").want(t, exitOK, "x-2 is unknown")

	r := command(t, environ(t), "dump", address, "-o", filepath.Join(dir, "one.json"))
	r.want(t, exitOK, "one.json")

	b, err := os.ReadFile(filepath.Join(dir, "one.json"))
	if err != nil || !strings.Contains(string(b), `"transition_log"`) {
		t.Errorf("%s, %v", b, err)
	}
	command(t, environ(t), "dump", "--scheduler-file", file, "-o", filepath.Join(dir, "two")).want(t, exitOK, "two.msgpack.gz")
	command(t, environ(t), "dump", address, "--format", "xml").want(t, exitFailed, `"xml"`)
	command(t, environ(t), "explain", address).want(t, exitOK, "this is a standalone scheduler")
	command(t, environ(t), "scale", address, "2").want(t, exitFailed, "`gdask worker "+address+"`")
	s.close(t)
}
