package commplugin

import (
	"testing"

	"github.com/gdask/gdask/sdk/helper/process"
)

// Only Linux tells which process serves a socket.
func TestProcess_ReplacedIfOwnerAlsoFrozen(t *testing.T) {
	dir := userDir(t)
	t.Cleanup(func() { // the next program cleans up after a killed one
		if next, err := process.NewRunDir(dir); err != nil || next.Close() != nil {
			t.Error(err)
		}
	})

	owner, pid := otherProgram(t, dir)
	freeze(t, owner.Pid)

	freeze(t, pid)
	if next := newProgram(t, dir, nil).pid(t); next == pid {
		t.Error("the frozen process is still used")
	}
}
