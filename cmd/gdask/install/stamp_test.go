package install

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/helper/process"
)

// buildWithSDK builds a plugin that prints the variable sourceDigest of a package in a replaced SDK.
func buildWithSDK(t *testing.T, pkg string) (e Executable, dir string, env []string) {
	t.Helper()
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	dir = t.TempDir()

	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":                 file("module a\ngo 1.26\nrequire github.com/gdask/gdask v0.0.0\nreplace github.com/gdask/gdask => ./gdask"),
		"main.go":                file(`package main; import p "github.com/gdask/gdask/` + pkg + `"; var v string; func main() { print(v, p.Get()) }`),
		"gdask/go.mod":           file("module github.com/gdask/gdask"),
		"gdask/" + pkg + "/p.go": file("package p; var sourceDigest string; func Get() string { return sourceDigest }"),
	})
	if err != nil {
		t.Fatal(err)
	}

	env = append(os.Environ(), "GOWORK=off", "CGO_ENABLED=0", "GOFLAGS='-ldflags=-w -X main.v=mine:'")
	g := Getter{Environ: env, Messages: io.Discard}
	if e, err = g.Get(t.Context(), Source{kind: folder, text: lockfile.Source(dir)}, t.TempDir(), lockfile.Binary{}); err != nil {
		t.Fatal(err)
	}
	return e, dir, env
}

func TestStamp_IsReproducibleAndKeepsUserFlags(t *testing.T) {
	first, _, _ := buildWithSDK(t, "sdk/helper/buildid")
	second, _, _ := buildWithSDK(t, "sdk/helper/buildid")
	if first.Checksum != second.Checksum {
		t.Error("the checksum depends on the directory")
	}

	if out, err := exec.CommandContext(t.Context(), first.Path).CombinedOutput(); !strings.HasPrefix(string(out), "mine:sdk-") {
		t.Errorf("the plugin printed %q, %v", out, err)
	}
}

func TestStamp_KeepsChecksumsOfEarlierSDKs(t *testing.T) {
	installed, dir, env := buildWithSDK(t, "sdk")

	released := exec.CommandContext(t.Context(), "go", "-C", dir, "build", "-trimpath", "-buildvcs=false", "-o", "released")
	released.Env = env
	if out, err := released.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	if want, err := process.Checksum(filepath.Join(dir, "released")); installed.Checksum != want {
		t.Errorf("the checksum is %s, want %s, %v", installed.Checksum, want, err)
	}
}
