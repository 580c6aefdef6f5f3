//go:build unix

package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestSalvage_CopyContinuesAtAnotherAddress(t *testing.T) {
	scheduler := []string{"scheduler", "--port=0", "--scheduler-file=" + filepath.Join(t.TempDir(), "scheduler.json")}
	for name, args := range map[string][]string{"scheduler": scheduler, "cluster": {"--n-workers=0"}} {
		t.Run(name, func(t *testing.T) {
			launch := func(state, protocol string) *running {
				return begin(t, environ(t, "GDASK_SECURITY=true"),
					append(args, "--no-dashboard", "--state-directory="+state, "--protocol="+protocol)...)
			}

			state := t.TempDir()
			for _, batch := range []string{"kept", "lost"} {
				r := launch(state, "tls")
				command(t, environ(t), "submit", r.waitForOutput(t, "Scheduler at:"), "--name="+batch, "--", "true").want(t, exitOK)
				r.close(t)
			}

			logs, _ := filepath.Glob(state + "/schedulers/*.batches/journal/*.closed")
			if len(logs) == 0 || os.Truncate(logs[len(logs)-1], 100) != nil { // the first remains until it is compacted
				t.Fatalf("cannot damage the last log of %v", logs)
			}
			copied := filepath.Join(t.TempDir(), "copy")
			command(t, environ(t), "salvage", filepath.Dir(logs[0]), copied).want(t, exitOK, "1 batch", "lost: the last")
			command(t, environ(t), "salvage", state, copied).want(t, exitFailed, "does not exist yet")

			r := launch(state, "tls")
			r.err.await(t, "gdask salvage", r.done)
			r.waitForExit(t)

			r = launch(copied, "wss")
			command(t, environ(t), "batches", r.waitForOutput(t, "Scheduler at:")).want(t, exitOK, "kept")
			r.err.await(t, "had another address", r.done)
			r.close(t)

			if certificates, _ := filepath.Glob(copied + "/schedulers/*.certificates.json"); len(certificates) != 1 {
				t.Errorf("the certificates were not reused: %v", certificates)
			}
		})
	}
}
