package cluster

import "testing"

func TestWrap_Bubblewrap(t *testing.T) {
	if testing.Short() {
		t.Skip("needs bubblewrap")
	}

	checkWrapped(t, "wrap", "local", "bwrap", "--ro-bind", "/", "/", "--dev", "/dev", "--bind", "/dev/shm", "/dev/shm",
		"--bind", "/tmp", "/tmp", "--setenv", "WRAPPED", "{threads} {memory}", "--")
}
