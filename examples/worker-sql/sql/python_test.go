//go:build python

// This test requires GDASK_PYTHON to point to a Python with Dask and pytest; see make sql-example.

package sql

import (
	"os"
	"os/exec"
	"testing"
)

func init() {
	otherClients["python"] = func(t *testing.T, address string) {
		cmd := exec.CommandContext(t.Context(), os.Getenv("GDASK_PYTHON"),
			"-m", "pytest", "-q", "-p", "no:cacheprovider", "test_client.py")
		cmd.Env = append(os.Environ(),
			"PYTHONPATH=../../../sdk/python", "PYTHONDONTWRITEBYTECODE=1", "GDASK_SCHEDULER_ADDRESS="+address)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
	}
}
