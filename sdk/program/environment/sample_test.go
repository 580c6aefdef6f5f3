package environment

import (
	"bytes"
	"context"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/wire"
)

// openSample returns a stored manifest, and a fetcher of its layers, which are named by their IDs.
// Each sample was written by the first release of its format, and must never be regenerated.
func openSample(t *testing.T, dir string) (*Manifest, *delivery.Fetcher) {
	t.Helper()

	m := must(ReadManifest(bytes.NewReader(must(os.ReadFile(filepath.Join(dir, "manifest.json"))))))
	return m, &delivery.Fetcher{
		Store:  newStore(t),
		Logger: hclog.NewNullLogger(),
		Call: func(_ context.Context, request wire.Msg, reply wire.Body) error {
			read := request.(*delivery.Read)
			layer := must(os.ReadFile(filepath.Join(dir, read.ID)))
			reply.(*delivery.ReadReply).Data = layer[read.Offset:]
			return nil
		},
	}
}

// describeTree returns the content of each file below root, or the target of a symbolic link.
func describeTree(t *testing.T, root string) map[string]string {
	t.Helper()

	tree := map[string]string{}
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, e fs.DirEntry, err error) error {
		path := filepath.Join(root, name)
		switch {
		case err != nil || e.IsDir():
		case e.Type() == fs.ModeSymlink:
			tree[name] = "link to " + must(os.Readlink(path))
		case must(e.Info()).Mode()&0o100 != 0:
			tree[name] = "executable " + string(must(os.ReadFile(path)))
		default:
			tree[name] = string(must(os.ReadFile(path)))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return tree
}

func TestUnpack_Version1(t *testing.T) {
	m, fetcher := openSample(t, "testdata/environment-1")
	if m.Send != "environment" || m.Name != "forecast" || m.PythonVersion() != "3.11" || strings.Join(m.Path, " ") != ". src" {
		t.Errorf("got %+v", m)
	}

	longName := "toolz/" + strings.Repeat("long", 30) + ".py" // needs an extended tar header
	for role, want := range map[Role]map[string]string{
		Code:        {"src/größe.py": "RATE = 2\n", "src/__init__.py": ""},
		Package:     {longName: strings.Repeat("x = 1\n", 1000)},
		Interpreter: {"bin/python3.11": "executable #!/bin/sh\n", "bin/python": "link to python3.11"},
	} {
		d := must(Unpack(t.Context(), fetcher, m.LayersOf(role), UnpackOptions{}))
		t.Cleanup(func() { d.Close() })

		if got := describeTree(t, d.Path); !maps.Equal(got, want) {
			t.Errorf("%s: got %.100q, want %.100q", role, got, want)
		}
	}
}

func TestUnpack_Version2(t *testing.T) {
	m, fetcher := openSample(t, "testdata/environment-2")
	if m.Version != 2 || m.Directory != "0/jobs" || strings.Join(m.Variables, " ") != "MODE OTHER" {
		t.Errorf("got %+v", m)
	}

	d := must(Unpack(t.Context(), fetcher, m.LayersOf(Code), UnpackOptions{}))
	defer d.Close()

	want := map[string]string{"0/jobs/rates.py": "RATE = 2\n", VariablesFile: `{"MODE":"größe","OTHER":null}`}
	if got := describeTree(t, d.Path); !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
