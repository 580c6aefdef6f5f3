//go:build compatible

package compatibility_test

import (
	"path/filepath"
	"strings"
	"testing"
)

// The worker's program never imports gdask, so this depends on what the wheel installs.
func TestBehavior_DaskWorkerProvesToken(t *testing.T) {
	const program = `import asyncio, distributed, sys
async def main():
    async with distributed.Worker(sys.argv[1], death_timeout=60, dashboard_address="127.0.0.1:0"):
        pass
asyncio.run(main())`

	t.Parallel()

	// In a user namespace, the scheduler identifies no peer, as if all were on other hosts.
	env := privateEnv(t, "GDASK_TOKEN="+strings.Repeat("5a", 16))
	address := startCluster(t, env, "unshare", "--user", listingBinary(t, candidate(t)), "scheduler")

	start(t, env, installPackage(t, candidate(t)), "-c", program, address).succeeds(t)
}

// installPackage installs the wheel of tree into a new environment, and returns its interpreter.
func installPackage(t *testing.T, tree string) string {
	t.Helper()
	packages := func(interpreter string) string {
		return strings.TrimSpace(string(run(t, "", nil, interpreter,
			"-c", `import sysconfig; print(sysconfig.get_path("purelib"))`)))
	}

	venv := t.TempDir()
	interpreter := filepath.Join(venv, "bin", "python")
	run(t, "", nil, python(t), "-m", "venv", "--without-pip", venv)
	writeFile(t, filepath.Join(packages(interpreter), "dependencies.pth"), packages(python(t)))

	run(t, "", nil, interpreter,
		"-m", "pip", "install", "--no-deps", "--no-build-isolation", filepath.Join(tree, "sdk", "python"))
	return interpreter
}
