package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

func TestBackgroundCluster_OtherCPUs(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	script, _ := u.gated()
	u.run("submit", "--", "sh", "-c", script).want(t, exitOK)

	var info map[string]any
	text, _ := os.ReadFile(filepath.Join(u.state, "cluster.json"))
	if err := json.Unmarshal(text, &info); err != nil || info["cpus"] == nil {
		t.Fatalf("the cluster recorded no CPUs: %v", err)
	}

	info["cpus"] = "9999"
	text, _ = json.Marshal(info)
	writeIn(t, u.state, "cluster.json", string(text))
	u.run("submit", "--", "touch", "second").want(t, exitOK, "its CPUs (9999)")

	writeIn(t, u.home, "open", "")
	u.run("wait", "1", "2").want(t, exitOK)
	u.run("submit", "--wait", "--", "true").want(t, exitOK, "restarted the background cluster")
}
