package environment

import (
	"archive/tar"
	"bytes"
	"fmt"
	"strings"
	"testing"
	"unsafe"

	"github.com/klauspost/compress/zstd"

	"github.com/gdask/gdask/sdk/helper/testing/testalloc"
)

// manifestWith returns a manifest with a layer for each file count.
func manifestWith(files ...int) string {
	var layers []string
	for _, n := range files {
		layers = append(layers, fmt.Sprintf(`{"role": "code", "id": "%064d", "size": 1, "files": %d}`, 0, n))
	}
	return `{"version": 1, "python": {"version": "3.13"}, "layers": [` + strings.Join(layers, ",") + "]}"
}

func TestReadManifest_LimitsFiles(t *testing.T) {
	if _, err := ReadManifest(strings.NewReader(manifestWith(maxFiles-1, 1))); err != nil {
		t.Error(err)
	}

	for _, files := range [][]int{{maxFiles + 1}, {maxFiles, 1}, {-1}} {
		_, err := ReadManifest(strings.NewReader(manifestWith(files...)))
		if err == nil || !strings.Contains(err.Error(), "the limit is 10000000") {
			t.Errorf("%v files: got %v", files, err)
		}
	}
}

func TestPendingLinks_LimitsMemory(t *testing.T) {
	header := &tar.Header{Name: "name", Linkname: "target"}
	p := pendingLinks{limit: 15}
	if err := p.add(header); err != nil {
		t.Fatal(err)
	}
	if unsafe.StringData(p.links[0].target) == unsafe.StringData(header.Linkname) {
		t.Error("the link keeps its header alive")
	}

	if err := p.add(header); err == nil || !strings.Contains(err.Error(), "20 bytes, and the limit is 15") {
		t.Errorf("got %v", err)
	}
}

func FuzzReadManifest(f *testing.F) {
	f.Add(manifestWith(1, 2))
	f.Add(manifestWith(1 << 30))

	f.Fuzz(func(t *testing.T, text string) {
		testalloc.Check(t, len(text), func() { _, _ = ReadManifest(strings.NewReader(text)) })
	})
}

func FuzzExtract(f *testing.F) {
	encoder := must(zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1)))
	for _, header := range []tar.Header{
		{Typeflag: tar.TypeReg, Name: "a/b"},
		{Typeflag: tar.TypeSymlink, Name: "l", Linkname: "a"},
		{Typeflag: tar.TypeReg, Name: "huge", Size: 1 << 40},
	} {
		var archive bytes.Buffer
		_ = tar.NewWriter(&archive).WriteHeader(&header)
		f.Add(encoder.EncodeAll(archive.Bytes(), nil))
	}
	f.Add([]byte("\x28\xb5\x2f\xfd\x00\xa0\x09\x00\x00x")) // announces a window of 1 GiB

	f.Fuzz(func(t *testing.T, archive []byte) {
		const forWindow = maxWindow / 128 // as an input size, this allows for the largest window
		layer := Layer{ID: strings.Repeat("0", 64), Files: 1}
		dir := t.TempDir()

		testalloc.Check(t, len(archive)+forWindow, func() { _ = extract(t.Context(), bytes.NewReader(archive), layer, dir) })
	})
}
