package process

import (
	"os"
	"strconv"
	"testing"
)

func TestCloseExecutable_LeavesOtherFileOpen(t *testing.T) {
	file, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}

	t.Setenv(ExecFDEnv, strconv.Itoa(int(file.Fd())))
	CloseExecutable()
	if err := file.Close(); err != nil {
		t.Errorf("the descriptor was closed: %v", err)
	}
}
