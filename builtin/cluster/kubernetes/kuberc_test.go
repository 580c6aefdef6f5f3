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
- {command: delete, options: [{name: interactive, default: "true"}]}
- {command: get, options: [{name: show-labels, default: "true"}]}
- {command: logs, options: [{name: follow, default: "true"}]}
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

func TestKuberc_KeepsAllButDefaults(t *testing.T) {
	bin := t.TempDir()
	if err := os.WriteFile(filepath.Join(bin, "kubectl"), []byte("#!/bin/sh\necho \"$KUBERC\"; cat \"$KUBERC\" || true\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	useKuberc(t, userKuberc+"credentialPluginPolicy: DenyAll\n---\noverrides: [{command: delete}]\n")

	seen := func() (path, text string) {
		out, err := new(config).kubectl(t.Context(), "", "delete")
		if err != nil {
			t.Fatal(err)
		}
		path, text, _ = strings.Cut(string(out), "\n")
		return path, text
	}

	for _, selected := range []string{"", filepath.Join(os.Getenv("HOME"), ".kube", "kuberc")} {
		t.Setenv("KUBERC", selected)
		path, text := seen()
		if !strings.Contains(text, "credentialPluginPolicy: DenyAll") || strings.Contains(text, "delete") {
			t.Errorf("with KUBERC=%s, kubectl read:\n%s", selected, text)
		}
		if _, err := os.Stat(path); err == nil {
			t.Errorf("%s is left", path)
		}
	}

	t.Setenv("KUBERC", "off")
	if path, _ := seen(); path != "off" {
		t.Errorf("KUBERC=off became %q", path)
	}
}
