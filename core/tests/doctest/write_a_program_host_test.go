//go:build manual && unix

package doctest_test

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/conformance"
	"github.com/gdask/gdask/sdk/gdask"
)

const javascript = "../../../examples/program-node/functions.js"

var (
	program = gdask.ProgramFile(javascript)
	add     = gdask.FuncOf[float64](program, "add")
	titles  = gdask.FuncOf[[]string](program, "titles")
)

// TestJavaScriptHost_RunsTasks requires Node.js.
func TestJavaScriptHost_RunsTasks(t *testing.T) {
	client, err := gdask.NewClient(t.Context(), cluster.LocalOptions{Workers: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	sum := add.Submit(client, 1.5, 2)
	if got, err := add.Submit(client, sum, 1).Result(t.Context()); got != 4.5 || err != nil {
		t.Errorf("the sum is %v, %v", got, err)
	}

	got, err := titles.Submit(client, []string{"<title>Go</title>", "none"}).Result(t.Context())
	if want := []string{"Go", ""}; !reflect.DeepEqual(got, want) || err != nil {
		t.Errorf("the titles are %q, %v", got, err)
	}
}

// functions defines the functions that the conformance suite calls. See conformance.ProgramHost.
const functions = `const functions = {
  "gdask.conformance.echo": (n) => n,
  "gdask.conformance.fail": (text) => { throw new Error(text); },
  "gdask.conformance.panic": (text) => { throw text; },
  "gdask.conformance.wait": function () {
    return new Promise((_, reject) => this.signal.addEventListener("abort", () => reject(this.signal.reason)));
  },
  "gdask.conformance.large": (size) => Buffer.alloc(size, "gdask"),
  "gdask.conformance.env": (name) => process.env[name] ?? "",
  "gdask.conformance.copy": (bytes) => bytes,
`

func TestJavaScriptHost_Conformance(t *testing.T) {
	text, err := os.ReadFile(javascript)
	if err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(t.TempDir(), "functions.js")
	text = bytes.Replace(text, []byte("const functions = {\n"), []byte(functions), 1)
	if err := os.WriteFile(path, text, 0o700); err != nil {
		t.Fatal(err)
	}
	conformance.ProgramHost(t, conformance.Program{Path: path})
}
