package store

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/batch"
)

func TestDelete_OfflineLeavesNothing(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "batches")
	check(t, os.CopyFS(directory, os.DirFS("testdata/v1")))
	s, m, err := Open(t.Context(), directory, hclog.NewNullLogger())
	check(t, err)

	m.CancelAll(time.Now(), "test")
	s.Save(m.Drain(), true, nil)
	check(t, s.Close(t.Context()))

	c, err := Offline(t.Context(), directory)
	check(t, err)
	check(t, c.Delete(t.Context(), batch.DeleteRequest{Numbers: []int64{1}}))

	check(t, filepath.WalkDir(directory, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}

		data, err := os.ReadFile(path)
		for _, part := range []string{"A=1\x00", "b \xff\x00", "gdask output"} {
			if bytes.Contains(data, []byte(part)) {
				t.Errorf("%s still has %q", path, part)
			}
		}
		return err
	}))
}
