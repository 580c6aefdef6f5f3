package doctest_test

import (
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/helper/testing/testdirs"
)

// TestMain lets the examples start clusters without touching the user's directories.
func TestMain(m *testing.M) {
	cluster.RunTests(examples{m, testdirs.Use()})
}

type examples struct {
	tests      *testing.M
	removeDirs func()
}

func (e examples) Run() int {
	defer e.removeDirs()
	return e.tests.Run()
}
