package store

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/wire"
)

var spilledTask = wire.BatchTask{Batch: 1, ID: "id", Index: 1}

// storeLongOutput stores a task that succeeded with the given spill ID. The IDs 7 and 8 have a file.
func storeLongOutput(t *testing.T, spill int64) (*Store, *batch.Machine) {
	t.Helper()

	s, m, err := Open(t.Context(), filepath.Join(t.TempDir(), "batches"), hclog.NewNullLogger())
	check(t, err)
	items, err := batch.ListItems(batch.Items{})
	check(t, err)
	_, err = m.Submit(time.Now(), &batch.SubmitRequest{ID: "id", Runtime: "command", Spec: []byte{0x80}}, items)
	check(t, err)
	m.Synced(1)

	for _, id := range []int64{7, 7, 8} {
		check(t, s.WriteSpill(&wire.SpillChunk{Task: spilledTask, Spill: id, Offset: chunkSize, Data: make([]byte, chunkSize)}))
	}

	stdout := wire.CapturedOutput{Data: make([]byte, 2*chunkSize), Size: 3 * chunkSize}
	m.Report(time.Now(), "w", &wire.Outcome{Task: spilledTask, Spill: spill, Stdout: stdout})

	out := m.Drain()
	synced := make(chan struct{})
	s.Save(out, true, func() { close(synced) })
	<-synced
	m.Stored(time.Now(), out.Writes)
	return s, m
}

func TestSpill_LostOutputIsNotDone(t *testing.T) {
	keep := func(string) error { return nil }
	for name, c := range map[string]struct {
		spill  int64
		damage func(path string) error
		done   int
	}{
		"intact":                 {7, keep, 1},
		"cut by an older worker": {0, keep, 1},
		"never received":         {9, keep, 0},
		"removed":                {7, os.Remove, 0},
		"truncated":              {7, func(path string) error { return os.Truncate(path, chunkSize) }, 0},
		"zeroed":                 {7, func(path string) error { return os.WriteFile(path, make([]byte, storedChunkSize), 0o600) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s, m := storeLongOutput(t, c.spill)
			check(t, c.damage(s.spillPath(1, 1, 7, 0)))

			all, err := s.listOffline(m, nil)
			if err != nil || all[0].Done != c.done || all[0].Failed != 1-c.done {
				t.Errorf("got %+v, %v", all, err)
			}
			expireAll(t, s, m)
		})
	}
}

func TestSpill_PrivateAndBounded(t *testing.T) {
	s, m := storeLongOutput(t, 7)
	defer expireAll(t, s, m)

	if info, err := os.Stat(s.spillPath(1, 1, 7, 0)); err != nil || info.Mode().Perm()&0o077 != 0 {
		t.Errorf("the file is not private: %v, %v", info, err)
	}

	err := s.WriteSpill(&wire.SpillChunk{Task: spilledTask, Spill: 7, Offset: maxStream, Data: make([]byte, chunkSize)})
	if err == nil || !strings.Contains(err.Error(), "limit of 8.00 GiB; write long output to files with --stdout") {
		t.Errorf("got %v", err)
	}
	if left, _ := os.ReadDir(s.spillDirectory(1, 1)); len(left) != 1 || left[0].Name() != "8.1" {
		t.Errorf("got %v, want only the other attempt's file", left)
	}
}
