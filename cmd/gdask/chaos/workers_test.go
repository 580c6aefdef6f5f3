//go:build linux

package chaos

import (
	"bufio"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestWorkerCommands_SlowExitGetsOneSignal(t *testing.T) {
	const script = `#!/bin/sh
trap 'echo signal >&2; stopping=1' INT TERM
echo ready >&2
until [ "$stopping" ]; do sleep 0.05; done
sleep 1.5
`
	path := filepath.Join(t.TempDir(), "worker")
	if err := os.WriteFile(path, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}

	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Close() }()

	commands := startWorkerCommands(t.Context(), &Options{Workers: 1, WorkerLog: w}, path, "")
	output := bufio.NewReader(r)
	if _, err := output.ReadString('\n'); err != nil {
		t.Error(err)
	}
	if err := commands.stop(t.Context()); err != nil {
		t.Error(err)
	}

	_ = w.Close()
	if rest, _ := io.ReadAll(output); string(rest) != "signal\n" {
		t.Errorf("the worker printed %q, want one signal", rest)
	}
}
