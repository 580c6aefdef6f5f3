package statefile

import (
	"bytes"
	"io"
	"os"
	"testing"
)

// The checksum is skipped, since the fuzzer would never get past it.
func FuzzDecode(f *testing.F) {
	file, err := os.ReadFile("testdata/version1.state")
	if err != nil {
		f.Fatal(err)
	}

	_, body, _ := bytes.Cut(file, []byte("\n"))
	f.Add(body)

	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := decode(io.NewSectionReader(bytes.NewReader(b), 0, int64(len(b)))); err == nil &&
			len(s.records()) > 2*len(b) {
			t.Errorf("%d bytes became %d records", len(b), len(s.records()))
		}
	})
}
