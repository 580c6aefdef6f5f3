package store

import (
	"bytes"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/batch"
)

func allocatedBy(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

func TestItems_LongListIsNotCopied(t *testing.T) {
	const count = 100_000

	item := strings.Repeat("x", 100)
	rows := bytes.Repeat([]byte(item+"\x00"), count)
	r := &batch.SubmitRequest{ID: "id", Runtime: "command", Spec: []byte{0x80}, Items: batch.Items{Columns: 1, Rows: rows}}
	directory := filepath.Join(t.TempDir(), "batches")
	s, m, err := Open(t.Context(), directory, hclog.NewNullLogger())
	check(t, err)

	saving := allocatedBy(func() {
		items, err := batch.ListItems(r.Items)
		check(t, err)
		_, err = m.Submit(time.Now(), r, items)
		check(t, err)
		s.Save(m.Drain(), true, nil)
		check(t, s.Close(t.Context()))
	})
	loading := allocatedBy(func() { s, m, err = Open(t.Context(), directory, hclog.NewNullLogger()) })
	check(t, err)

	if saving > len(rows)/4 || loading > len(rows)*5/4 {
		t.Errorf("for a list of %d bytes, saving allocated %d and loading %d", len(rows), saving, loading)
	}

	page, _, err := m.Tasks(nil, batch.TasksRequest{Batch: "1", From: count})
	if err != nil || len(page.Tasks) != 1 || page.Tasks[0].Fields[0] != item {
		t.Errorf("got %+v, %v", page, err)
	}

	m.CancelAll(time.Now(), "test")
	expireAll(t, s, m)
}

// expireAll closes the store, and checks that its settled batches leave no file behind.
func expireAll(t *testing.T, s *Store, m *batch.Machine) {
	t.Helper()

	m.Expire(time.Now().Add(2 * batch.MaxAge))
	s.Save(m.Drain(), true, nil)
	check(t, s.Close(t.Context()))

	if _, files, err := Files(s.directory); err != nil || len(files) > 0 {
		t.Errorf("left %v, %v", files, err)
	}
}
