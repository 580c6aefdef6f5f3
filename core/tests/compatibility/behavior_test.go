//go:build compatible

package compatibility_test

import (
	"net/url"
	"path/filepath"
	"testing"
	"time"
)

// These tests pin behavior that a release had, but that its own tests did not cover.
// That release is 9995d8c7 unless a test names another.

func TestBehavior_OldUploadDoesNotShadowModule(t *testing.T) {
	t.Parallel()
	gdask := listingBinary(t, candidate(t))
	module := filepath.Join(t.TempDir(), "rates.py")
	env := privateEnv(t, "PYTHONPATH="+filepath.Dir(module), "GDASK_CLUSTER__DEATH_TIMEOUT=1s")
	port := "--port=" + freePort(t)

	session := func(rate string, uploads ...string) string {
		writeFile(t, module, "RATE = "+rate)
		scheduler := start(t, env, gdask, "scheduler", port, "--dashboard-address=none")
		defer scheduler.interrupt()

		address := scheduler.says(t, "Scheduler at:")
		worker := startWorker(t, env, gdask, address, "--worker-class=python", "--death-timeout=2m")
		defer worker.interrupt()

		return runPython(t, env, candidate(t), append([]string{"rate", address}, uploads...)...)
	}

	session("1", module)
	<-time.After(2 * time.Second) // the release promised this only after the death timeout
	if rate := session("22"); rate != "22" {
		t.Errorf("the task returned %s, but the module says 22", rate)
	}
}

func TestBehavior_PlainWorkerLeavesPythonToPythonWorker(t *testing.T) {
	t.Parallel()
	gdask := listingBinary(t, candidate(t))
	env := privateEnv(t)
	address := startCluster(t, env, gdask, "scheduler")
	startWorker(t, env, gdask, address, "--name=plain")
	startWorker(t, env, gdask, address, "--name=python", "--worker-class=python")

	if names := runPython(t, env, candidate(t), "worker_names", address); names != "python" {
		t.Errorf("Python code ran on the workers %q, want only python", names)
	}
}

// Since ddfad2f9.
func TestBehavior_PlainWorkerAloneRunsPython(t *testing.T) {
	t.Parallel()
	gdask := listingBinary(t, candidate(t))
	env := privateEnv(t)
	address := startCluster(t, env, gdask, "scheduler")
	startWorker(t, env, gdask, address)

	runPython(t, env, candidate(t), "tasks", address)
}

func TestBehavior_SendersNobodyRefusesCode(t *testing.T) {
	t.Parallel()
	gdask := listingBinary(t, candidate(t))
	env := privateEnv(t, "GDASK_PROGRAMS__SENDERS=nobody")
	address := startCluster(t, env, gdask, "scheduler")
	startWorker(t, env, gdask, address)

	runPython(t, env, candidate(t), "refused_code", address)
}

func TestBehavior_PythonTaskWaitsForPythonWorker(t *testing.T) {
	t.Parallel()
	gdask := listingBinary(t, candidate(t))
	env := privateEnv(t, pluginPath(t, releasedTree(t, "9995d8c7"), "9995d8c7", "worker-mycustom"))
	address := startCluster(t, env, gdask, "--n-workers=1", "--worker-class=mycustom")

	program := startPython(t, env, candidate(t), "one_task", address)
	eventually(t, program.ended, func() bool { return prefixes(t, env, address)["abs"].Tasks["no-worker"] == 1 })

	startWorker(t, env, gdask, address, "--worker-class=python")
	program.succeeds(t)
}

func TestBehavior_TwoClustersShareStateDirectory(t *testing.T) {
	t.Parallel()
	gdask := listingBinary(t, candidate(t))
	env := privateEnv(t)
	file := filepath.Join(t.TempDir(), "cluster.yaml")
	writeFile(t, file, "cluster: {n-workers: 1}\nscheduler: {state-directory: "+t.TempDir()+"}\n")

	first := startCluster(t, env, gdask, "--config", file)
	second := startCluster(t, env, gdask, "--config", file)

	runProgram(t, env, candidate(t), first)
	runProgram(t, env, candidate(t), second)
}

func TestBehavior_SchedulerServices(t *testing.T) {
	t.Parallel()
	for commit, template := range map[string]string{"9995d8c7": "{0}", "ddfad2f9": "{0.port}"} {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			env := privateEnv(t)
			scheduler := start(t, env, listingBinary(t, candidate(t)), "scheduler", "--port=0", "--dashboard-address=127.0.0.1:0")
			dashboard, err := url.Parse(scheduler.says(t, "Dashboard at:"))
			if err != nil {
				t.Fatal(err)
			}

			port := runPython(t, env, candidate(t), "dashboard_port", scheduler.says(t, "Scheduler at:"), template)
			if port != dashboard.Port() {
				t.Errorf("%s of the dashboard service is %s, want %s", template, port, dashboard.Port())
			}
		})
	}
}

func TestBehavior_RebuiltPluginInspectsTuple(t *testing.T) {
	t.Parallel()
	env := privateEnv(t, pluginPath(t, candidate(t), "9995d8c7", "worker-inspect"))
	address := startCluster(t, env, listingBinary(t, candidate(t)), "--n-workers=1", "--worker-class=inspect")

	runPython(t, env, candidate(t), "inspected_tuple", address)
}

func TestBehavior_PrefixStatusDescribesPrefix(t *testing.T) {
	t.Parallel()
	env := privateEnv(t)
	address := startCluster(t, env, listingBinary(t, candidate(t)), "--n-workers=1", "--worker-class=python")

	runPython(t, env, candidate(t), "sleeping_tasks", address, "early", "10", "0")
	<-time.After(35 * time.Second) // a pause that ends the period of the diagnosis
	runPython(t, env, candidate(t), "sleeping_tasks", address, "bulk", "10", "1000")
	runPython(t, env, candidate(t), "sleeping_tasks", address, "quick", "10", "1")

	var found map[string]prefix
	eventually(t, nil, func() bool {
		found = prefixes(t, env, address)
		return found["quick"].Share > 0 && found["quick"].Tasks["waiting"] == 1
	})
	if found["early"].Share == 0 {
		t.Error("share is 0 for a prefix that ran within the last 15 minutes")
	}
	if found["quick"].SecondsLeft <= 0 || found["quick"].SecondsLeft >= found["bulk"].SecondsLeft {
		t.Errorf("seconds_left is %v for 1 task and %v for 1,000", found["quick"].SecondsLeft, found["bulk"].SecondsLeft)
	}
}

type prefix struct {
	Name        string
	Tasks       map[string]int
	Share       float64
	SecondsLeft float64 `json:"seconds_left"`
}

// prefixes returns the task prefixes in `gdask status --json`, by name.
func prefixes(t *testing.T, env []string, address string) map[string]prefix {
	t.Helper()
	var status struct{ Prefixes []prefix }
	read(t, run(t, "", env, listingBinary(t, candidate(t)), "status", address, "--json"), &status)

	byName := map[string]prefix{}
	for _, p := range status.Prefixes {
		byName[p.Name] = p
	}
	return byName
}
