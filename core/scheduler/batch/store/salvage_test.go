package store

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/journal/record"
)

func TestDropUnreadable_DamagedItems(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "batches")
	log := hclog.NewNullLogger()
	s, m, err := Open(t.Context(), directory, log)
	check(t, err)

	submit := func(name string, rows int, after ...string) {
		r := &batch.SubmitRequest{ID: name, Name: name, Runtime: "command", Spec: []byte{0x80}, After: after}
		r.Items = batch.Items{Columns: 1, Rows: bytes.Repeat([]byte("123456789\x00"), rows)}
		items, err := batch.ListItems(r.Items)
		check(t, err)
		_, err = m.Submit(time.Now(), r, items)
		check(t, err)
	}
	submit("long", maxInlineItems/9)
	submit("dependent", 1, "long")
	submit("kept", 1)
	s.Save(m.Drain(), true, nil)
	check(t, s.Close(t.Context()))
	check(t, os.Truncate(filepath.Join(directory, s.itemFiles["1"]), 10))

	o := journal.Options{Directory: journalIn(directory), Log: log, Batches: true}
	_, lost, err := journal.Salvage(t.Context(), o, func(saved *record.State) []string { return DropUnreadable(directory, saved) })
	check(t, err)

	s, m, err = Open(t.Context(), directory, log)
	check(t, err)
	if len(lost) != 2 || m.Items("kept") == nil || m.Items("dependent") != nil {
		t.Errorf("lost %q", lost)
	}
	check(t, s.Close(t.Context()))
}
