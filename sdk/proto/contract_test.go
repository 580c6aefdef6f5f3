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

func TestContract_ExamplePlugin(t *testing.T) {
	suite.Cluster(t, saveExample(t, "gdask-plugin-cluster-here", "gdask/cluster/v1/cluster.proto"))
}

func TestContract_ExampleLayer(t *testing.T) {
	suite.Worker(t, saveExample(t, "gdask-plugin-worker-twice", "gdask/worker/v1/layer.proto"))
}

func TestContract_ExampleAdmissionPlugin(t *testing.T) {
	suite.Admission(t, saveExample(t, "gdask-plugin-admission-modest", "gdask/admission/v1/admission.proto"))
}

// saveExample saves the named plugin from the contract, next to the code for its service.
func saveExample(t *testing.T, name, proto string) suite.Program {
	t.Helper()

	page, err := os.ReadFile("CONTRACT.md")
	if err != nil {
		t.Fatal(err)
	}

	found := regexp.MustCompile("(?s)`" + name + "`:\n\n```python\n(.*?)```\n").FindSubmatch(page)
	if found == nil {
		t.Fatalf("the page has no example %s", name)
	}

	python := os.Getenv("GDASK_PYTHON")
	dir := t.TempDir()
	t.Setenv("PATH", filepath.Dir(python)+string(os.PathListSeparator)+os.Getenv("PATH"))

	plugin := filepath.Join(dir, name)
	if err := os.WriteFile(plugin, found[1], 0o700); err != nil {
		t.Fatal(err)
	}

	out, err := exec.CommandContext(t.Context(), python, "-m", "grpc_tools.protoc", "-I", ".", "--python_out="+dir, "--grpc_python_out="+dir,
		"gdask/plugin/v1/plugin.proto", proto).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return suite.Program{Path: plugin}
}
