//go:build unix

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/gdask/gdask/sdk/gdask"
)

// claimOnce fails if it runs twice with the same path.
var claimOnce = gdask.Func[int]("cmdtest.claimOnce", func(n int, path string) (int, error) { return n + 1, os.Mkdir(path, 0o700) })

// pythonLoad is like the test's Go load, and stops when the file "stop" appears.
const pythonLoad = `import gdask, os, sys, time
def claim(n, path):
    os.mkdir(path)
    time.sleep(0.02)
    return n + 1

with gdask.Client(sys.argv[1]) as client:
    kept = chains = client.scatter([0, 1, 2, 3])
    step = 0
    while not os.path.exists(sys.argv[2] + "/stop"):
        step += 1
        chains = [client.submit(claim, f, f"{sys.argv[2]}/python-{step}-{i}") for i, f in enumerate(chains)]
        assert client.gather(chains) == [step + i for i in range(4)]
        if step == 1:
            print("running", flush=True)
    assert client.gather(kept) == [0, 1, 2, 3]`

// Every task fails if it runs twice, and depends on values that cannot be computed again.
func TestReload_TwentyUnderLoad(t *testing.T) {
	r := startReloadable(t, labelClass("a")+"admission: [label]", "--n-workers=2", "--threads-per-worker=3")
	ctx := t.Context()
	dir := t.TempDir()
	stop := filepath.Join(dir, "stop")

	var python *child
	if path := os.Getenv("GDASK_PYTHON"); path != "" {
		python = spawnChanged(t, func(cmd *exec.Cmd) {
			cmd.Path = path
			cmd.Args = []string{path, "-c", pythonLoad, r.address, dir}
			cmd.Env = slices.Concat(cmd.Env, r.env, r.pythonEnv())
		})
		python.out.await(t, "running", python.done)
	}

	client := r.connect()
	chains, err := gdask.Scatter(ctx, client, []int{0, 1, 2, 3}, gdask.ScatterOptions{})
	r.check(err)

	var load sync.WaitGroup
	load.Go(func() {
		for step := 1; !exists(stop); step++ {
			for i, f := range chains {
				chains[i] = claimOnce.Submit(client, f, fmt.Sprintf("%s/go-%d-%d", dir, step, i))
				f.Release()
			}
			if got, err := gdask.Gather(ctx, chains); err != nil || got[3] != step+3 {
				t.Errorf("step %d: got %v, %v", step, got, err)
				return
			}
		}
	})

	finish := func() {
		r.check(os.WriteFile(stop, nil, 0o600))
		load.Wait()
	}
	defer finish()

	const reloads = 20
	good := ""
	for i := range reloads {
		name := "batch" + strconv.Itoa(i)
		r.run("submit", "--name", name, "--array=1-12", "--", "sh", "-c", `mkdir "$0" && sleep 0.2`, dir+"/"+name+"-{}").want(t, exitOK)

		r.install("admission", fmt.Sprintf("2.%d.0", i))
		if i%2 == 0 {
			good = fmt.Sprintf("2.%d.0", i)
			r.install("worker", good)
			if result := r.run("reload"); result.code != exitOK || strings.Contains(result.err, "untested, because") {
				t.Fatalf("a working version: %+v", result)
			}
		} else {
			bad := [][2]string{{brokenVersion, "no license"}, {failingVersion, "no device"}, {crashingVersion, "exit code 3"}}[i/2%3]
			r.install("worker", bad[0])
			r.run("reload").want(t, exitFailed, "keeps its previous configuration", bad[1])
		}

		r.wantRunning(strings.Split(fmt.Sprintf("admission %s,worker %[1]s a,worker %[1]s a", good), ",")...)
		r.run("wait", name).want(t, exitOK)
	}

	finish()
	r.wantWorkers("0:3 1:3")
	if python != nil {
		python.result(t).want(t, exitOK)
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func TestReload_FlakyTasksAreNoEvidence(t *testing.T) {
	r := startReloadable(t, labelClass("a"), "--n-workers=2", "--threads-per-worker=2")
	submit := func(args ...string) {
		const flaky = `sleep 0.01; [ $(($0 % 20)) != 0 ] || ! mkdir "$1/$0"` // every 20th task fails once, wherever it runs
		r.run("submit", append(args, "--retries=3", "--", "sh", "-c", flaky, "{}", t.TempDir())...).want(t, exitOK)
	}
	submit("--array=1-400", "--wait")
	submit("--array=1-1000000")

	var reverted []string
	for i := range 20 {
		r.install("worker", fmt.Sprintf("2.%d.0", i))
		if result := r.run("reload"); result.code != exitOK {
			reverted = append(reverted, result.err)
		}
	}
	if len(reverted) > 1 {
		t.Errorf("harmless versions were reverted: %q", reverted)
	}

	r.install("worker", failingVersion)
	r.run("reload").want(t, exitFailed, "no device")
}

// The engine exits with another code than the class that it has lost.
func TestReload_ReportsExitCodeOfLayer(t *testing.T) {
	r := newReloadable(t, "{worker-class: label, cluster: {n-workers: 1}, plugins: {worker: {label: {engine: installed}}}}")
	r.install("worker", "1.0.0-layer")
	r.startWith(func(flags []string) *child { return r.start("", flags...) })
	r.keepBusy()

	r.install("worker", crashingVersion+"-layer")
	r.run("reload").want(t, exitFailed, "exit code 3")
	r.run("status").want(t, exitOK, "most recently worker 1", "exit code 3")
}
