//go:build python

// This test requires GDASK_PYTHON to point to a Python with grpcio and grpcio-tools; see
// make interop.

package proto_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/gdask/gdask/sdk/conformance/suite"
)

var example = regexp.MustCompile("(?s)`(gdask-plugin-[a-z-]+)`:\n\n```python\n(.*?)```\n")

func TestContract_ExamplePlugin(t *testing.T) {
	page, err := os.ReadFile("CONTRACT.md")
	if err != nil {
		t.Fatal(err)
	}

	found := example.FindSubmatch(page)
	if found == nil {
		t.Fatal("the page has no example")
	}

	python := os.Getenv("GDASK_PYTHON")
	dir := t.TempDir()
	t.Setenv("PATH", filepath.Dir(python)+string(os.PathListSeparator)+os.Getenv("PATH"))

	plugin := filepath.Join(dir, string(found[1]))
	if err := os.WriteFile(plugin, found[2], 0o700); err != nil {
		t.Fatal(err)
	}

	out, err := exec.CommandContext(t.Context(), python, "-m", "grpc_tools.protoc", "-I", ".", "--python_out="+dir, "--grpc_python_out="+dir,
		"gdask/plugin/v1/plugin.proto", "gdask/cluster/v1/cluster.proto").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	suite.Cluster(t, suite.Program{Path: plugin})
}
