package kubernetes

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const userKuberc = `apiVersion: kubectl.config.k8s.io/v1beta1
kind: Preference
defaults:
- {command: delete, options: [{name: interactive, default: "true"}, {name: force, default: "true"}]}
- {command: get, options: [{name: show-labels, default: "true"}, {name: output, default: wide}, {name: all-namespaces, default: "true"}]}
- {command: logs, options: [{name: follow, default: "true"}, {name: timestamps, default: "true"}]}
`

// useKuberc makes text the user's preferences.
func useKuberc(t *testing.T, text string) {
	t.Helper()

	home := t.TempDir()
	if err := os.Mkdir(filepath.Join(home, ".kube"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(home, ".kube", "kuberc"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("HOME", home)
	t.Setenv("KUBERC", "")
}

// TestManager_RealCluster has the real kubectl, but does not run in the gate.
func TestKubectl_ConfirmsDeletion(t *testing.T) {
	bin := t.TempDir()
	if err := os.WriteFile(filepath.Join(bin, "kubectl"), []byte("#!/bin/sh\nread -r answer; echo $answer \"$@\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin)

	out, err := new(config).kubectl(t.Context(), "", "delete", "pods", "--grace-period=5")
	if text := string(out); err != nil || !strings.HasPrefix(text, "y delete ") || !strings.HasSuffix(text, " pods --grace-period=5\n") {
		t.Errorf("got %q, %v", out, err)
	}
}
