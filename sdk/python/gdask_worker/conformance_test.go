//go:build python

// This test requires GDASK_PYTHON to point to a Python with distributed. See "make interop".

package gdaskworker_test

import (
	"os"
	"strings"
	"testing"

	"github.com/gdask/gdask/builtin/worker/python"
	"github.com/gdask/gdask/sdk/conformance/suite"
	"github.com/gdask/gdask/sdk/worker"
)

// withoutTasks skips the worker cases other than the one with Python tasks, and the
// encryption case, which applies only to third-party plugins.
type withoutTasks struct{ *testing.T }

func (t withoutTasks) Run(name string, f func(withoutTasks)) bool {
	if strings.HasPrefix(name, "worker/") && name != "worker/python" || name == "handshake/mtls" {
		return true
	}
	return t.T.Run(name, func(t *testing.T) { f(withoutTasks{t}) })
}

func TestConformance(t *testing.T) {
	path, args, err := python.Program{}.Script(t.Context(), t.TempDir(), os.Environ())
	if err != nil {
		t.Fatal(err)
	}
	suite.Worker(withoutTasks{t}, suite.Program{
		Path: path, Args: args, Env: os.Environ(), Class: worker.Dask, Specs: &suite.Specs{Runtime: "python"},
	})
}
