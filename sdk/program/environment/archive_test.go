package environment

import (
	"archive/tar"
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

func TestExtract_RejectsUnsafeArchives(t *testing.T) {
	parent := t.TempDir()
	regular := func(name string) tar.Header { return tar.Header{Typeflag: tar.TypeReg, Name: name} }
	symlink := func(name, to string) tar.Header {
		return tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: to}
	}

	for name, c := range map[string]struct {
		entries []tar.Header
		extra   int // declared files beyond the actual ones
		want    string
	}{
		"parent":         {[]tar.Header{regular("../x")}, 0, "outside"},
		"inner parent":   {[]tar.Header{regular("a/../../x")}, 0, "outside"},
		"absolute":       {[]tar.Header{regular(parent + "/x")}, 0, "outside"},
		"link to parent": {[]tar.Header{symlink("a/l", "../..")}, 0, "outside"},
		"absolute link":  {[]tar.Header{symlink("l", parent)}, 0, "outside"},
		"chain of links": {[]tar.Header{symlink("a/up", ".."), symlink("l", "a/up/..")}, 0, "outside"},
		"link in a link": {[]tar.Header{symlink("a/up", ".."), symlink("a/up/l", "..")}, 0, "exists"},
		"file in a link": {[]tar.Header{symlink("l", "a"), regular("l/x")}, 0, "exists"},
		"duplicate":      {[]tar.Header{regular("x"), regular("x")}, 0, "exists"},
		"hard link":      {[]tar.Header{{Typeflag: tar.TypeLink, Name: "x", Linkname: "../x"}}, 0, "neither"},
		"fifo":           {[]tar.Header{{Typeflag: tar.TypeFifo, Name: "x"}}, 0, "neither"},
		"too large":      {[]tar.Header{{Typeflag: tar.TypeReg, Name: "x", Size: 1}}, 0, "exceeds"},
		"too many":       {[]tar.Header{regular("x"), regular("y")}, -1, "exceeds"},
		"too few":        {[]tar.Header{regular("x")}, 1, "incomplete"},
	} {
		var archive bytes.Buffer
		encoder := must(zstd.NewWriter(&archive, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1)))
		w := tar.NewWriter(encoder)
		for _, h := range c.entries {
			w.WriteHeader(&h)
			w.Write(make([]byte, h.Size))
		}
		w.Close()
		encoder.Close()

		dir := filepath.Join(parent, "dir")
		os.Mkdir(dir, 0o700)
		err := extract(t.Context(), &archive, Layer{ID: strings.Repeat("0", 64), Files: len(c.entries) + c.extra}, dir)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}

		os.RemoveAll(dir)
		if left := must(os.ReadDir(parent)); len(left) > 0 {
			t.Fatalf("%s: wrote %v outside the directory", name, left)
		}
	}
}
