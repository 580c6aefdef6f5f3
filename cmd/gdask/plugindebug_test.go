//go:build unix

package main

import (
	"bufio"
	"context"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
)

var printedDirectory = regexp.MustCompile(` --plugin-dir=(\S+) `)

// startForDebugger starts a plugin as a debugger would and returns the executable that
// attaches gdask to that process.
func startForDebugger(t *testing.T, binary string) string {
	t.Helper()

	cmd := exec.CommandContext(context.WithoutCancel(t.Context()), binary, "debug")
	cmd.Env = environ(t)
	cmd.Stderr = t.Output()

	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGINT)
		if err := cmd.Wait(); err != nil {
			t.Errorf("the plugin ended with %v", err)
		}
	})

	line, err := bufio.NewReader(out).ReadString('\n')
	printed := printedDirectory.FindStringSubmatch(line)
	if printed == nil {
		t.Fatalf("it printed %q, %v", line, err)
	}
	return filepath.Join(printed[1], filepath.Base(binary))
}
