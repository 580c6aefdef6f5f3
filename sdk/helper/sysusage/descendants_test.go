//go:build linux || darwin

package sysusage

import (
	"os"
	"os/exec"
	"slices"
	"testing"
)

func TestDescendants_RealProcesses(t *testing.T) {
	child := exec.Command("cat")
	in, err := child.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	if all := Descendants(os.Getpid()); !slices.Contains(all, child.Process.Pid) {
		t.Errorf("found %v, want %d", all, child.Process.Pid)
	}

	_ = in.Close()
	if err := child.Wait(); err != nil {
		t.Error(err)
	}
	if all := Descendants(os.Getpid()); len(all) > 0 {
		t.Errorf("found %v after the end", all)
	}
}
