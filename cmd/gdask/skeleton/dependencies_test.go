package skeleton

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

// gopsutil v3 requires go-m1cpu v0.1.6, which crashes in an init function on Apple's M5
// Pro and M5 Max if cgo is enabled. A plugin created without --replace has no requirements
// of its own, and inherits the version from the root module.
func TestModules_ResolveFixedM1CPU(t *testing.T) {
	const root = "../../.."
	modules, err := filepath.Glob(root + "/examples/*/go.mod")
	if err != nil || len(modules) == 0 {
		t.Fatalf("example modules: %v, %v", modules, err)
	}

	modules = append(modules, root+"/go.mod")

	for _, kind := range []string{"worker", "comm", "cluster"} {
		m := Module{Kind: kind, Name: "mine", Path: "example.com/mine", Dir: filepath.Join(t.TempDir(), kind), Replace: root}
		if err := m.Write(); err != nil {
			t.Fatal(err)
		}
		modules = append(modules, filepath.Join(m.Dir, "go.mod"))
	}

	for _, module := range modules {
		list := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{(or .Replace .).Version}}",
			"github.com/shoenig/go-m1cpu")
		list.Dir = filepath.Dir(module)

		out, err := list.Output()
		if err != nil {
			t.Fatalf("go list in %s: %v", list.Dir, err)
		}

		var v [3]int
		if _, err := fmt.Sscanf(string(out), "v%d.%d.%d", &v[0], &v[1], &v[2]); err != nil ||
			slices.Compare(v[:], []int{0, 2, 1}) < 0 {
			t.Errorf("%s resolves go-m1cpu %q, want v0.2.1 or later", module, out)
		}
	}
}
