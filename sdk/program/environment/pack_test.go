package environment

import (
	"bytes"
	"compress/zlib"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/program"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func write(t *testing.T, path, content string) {
	t.Helper()
	_ = os.MkdirAll(filepath.Dir(path), 0o755)
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
}

// newLayer writes files, given as names and contents, to a new directory.
func newLayer(t *testing.T, role Role, files ...string) LayerSpec {
	t.Helper()
	dir := t.TempDir()
	l := LayerSpec{Name: "test", Role: role}
	for file := range slices.Chunk(files, 2) {
		write(t, filepath.Join(dir, file[0]), file[1])
		l.Files = append(l.Files, []string{file[0], filepath.Join(dir, file[0])})
	}
	return l
}

func newSpec(layers ...LayerSpec) *Spec {
	return &Spec{Send: "code", Name: "p", Python: json.RawMessage(`{"version": "3.11", "a": 1}`), Layers: layers}
}

func newStore(t *testing.T) program.StoreOptions {
	t.Helper()
	return program.StoreOptions{Directory: filepath.Join(t.TempDir(), "store")}
}

func TestPack_IDDependsOnlyOnContents(t *testing.T) {
	id := func(spec *Spec) string { return must(Pack(t.Context(), newStore(t), spec, nil)).ID }
	first := id(newSpec(newLayer(t, Code, "a.py", "1", "b/c.py", "2")))

	other := newSpec(newLayer(t, Code, "b/c.py", "2", "a.py", "1"))
	other.Python = json.RawMessage(`{"a":1,"version":"3.11"}`)
	source := other.Layers[0].Files[0][1]
	os.Chtimes(source, time.Unix(1, 0), time.Unix(1, 0))
	if id(other) != first {
		t.Error("the ID depends on paths, times or order")
	}

	os.Chmod(source, 0o755)
	if id(other) == first {
		t.Error("the ID ignores the executable bit")
	}
}

func TestPack_ReadsOnlyChangedLayers(t *testing.T) {
	store := newStore(t)
	spec := newSpec(newLayer(t, Code, "a.py", "RATE = 2"), newLayer(t, Package, "big.py", "a package's file"))
	pack := func(now time.Time) (id string, read int64) {
		id = must(packAt(t.Context(), now, store, spec, func(_, total int64) { read = total })).ID
		return id, read
	}

	// Files that have only just been written could change again within one tick of the clock.
	pack(time.Now().Add(-time.Hour))
	later := time.Now().Add(time.Hour)
	first, read := pack(later)
	if read != 24 {
		t.Errorf("read %d bytes after a pack of recent files, want all 24", read)
	}
	if id, read := pack(later); id != first || read != 0 {
		t.Errorf("read %d bytes of unchanged files", read)
	}

	source := spec.Layers[0].Files[0][1]
	before := must(os.Stat(source))
	version, _ := versionOf(before)
	for edited := version; edited == version; edited, _ = versionOf(must(os.Stat(source))) { // until the clock ticks
		write(t, source, "RATE = 3")
		os.Chtimes(source, before.ModTime(), before.ModTime())
	}
	if id, read := pack(later); id == first || read != 8 {
		t.Errorf("read %d bytes after an edit that kept the size and time, want 8", read)
	}
}

func TestSplitCode_EditOfLargeProjectIsSmall(t *testing.T) {
	files := make([]file, 5000)
	for i := range files {
		files[i] = file{name: fmt.Sprintf("project/p%d/m%d.py", i%50, i), size: 10_000}
	}

	manifest := Manifest{Version: Version}
	known := map[string]bool{}
	for _, part := range splitCode(files) {
		known[noteKey(part)] = true
		manifest.Layers = append(manifest.Layers,
			Layer{Name: "code", Role: Code, ID: noteKey(part), Size: totalSize(part) / 4, Unpacked: totalSize(part), Files: len(part)})
	}

	var sent bytes.Buffer
	w := zlib.NewWriter(&sent)
	json.NewEncoder(w).Encode(manifest)
	w.Close()

	files[7].version = "edited"
	files[7].size += 80
	var changed int64
	for _, part := range splitCode(files) {
		if !known[noteKey(part)] {
			changed += totalSize(part)
		}
	}

	if changed == 0 || int64(sent.Len())+bucketSize/2 > 100_000 || changed > bucketSize+80 {
		t.Errorf("an edit sends a manifest of %d bytes, and %d bytes of source", sent.Len(), changed)
	}
}

func TestReadManifest_Versions(t *testing.T) {
	m := must(ReadManifest(bytes.NewReader(must(os.ReadFile("testdata/manifest-1.json")))))
	if packages := m.LayersOf(Package); m.PythonVersion() != "3.11" || len(packages) != 1 || packages[0].Files != 31 {
		t.Errorf("got %+v", m)
	}

	for text, want := range map[string]string{
		`{"layers": "different", "version": 3}`:                                         "upgrade gdask",
		`{"version": 1, "python": {"version": "3.11"}, "path": ["a/../.."]}`:            "outside the code directory",
		`{"version": 1, "python": {"version": "3.11"}, "layers": [{"role": "code"}]}`:   "invalid ID",
		`{"version": 1, "python": {"version": "3.11"}, "layers": [{"role": "kernel"}]}`: "unknown role",
	} {
		if _, err := ReadManifest(strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
