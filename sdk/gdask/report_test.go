package gdask

import (
	"os"
	"path/filepath"
	"testing"
)

func TestReport_ShowsCallingProgram(t *testing.T) {
	path := filepath.Join(t.TempDir(), "main.go")
	if got := callingCode(path, 2); got != path+":2" {
		t.Errorf("without the source the code is %q", got)
	}

	if err := os.WriteFile(path, []byte("one\ntwo\nthree"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := callingCode(path, 2); got != path+":2\n\ntwo\nthree" {
		t.Errorf("the code is %q", got)
	}
}
