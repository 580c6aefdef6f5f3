//go:build manual && unix

package doctest_test

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/gdask/gdask/sdk/conformance"
)

// TestTmuxManager_Conformance requires tmux.
func TestTmuxManager_Conformance(t *testing.T) {
	sockets := t.TempDir()
	t.Cleanup(func() {
		servers, _ := filepath.Glob(filepath.Join(sockets, "*", "*"))
		for _, socket := range servers { // left over from cases that kill the plugin
			_ = exec.Command("tmux", "-S", socket, "kill-server").Run()
		}
	})

	manager := conformance.BuildCluster(t, "../../../examples/cluster-tmux", "tmux")
	conformance.Cluster(t, conformance.Program{Path: manager, Env: []string{"TMUX_TMPDIR=" + sockets}})
}
