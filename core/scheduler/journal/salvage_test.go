package journal

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

func TestSalvage_KeepsWhatPrecedesDamage(t *testing.T) {
	truncate := func(path string) error { return os.Truncate(path, 100) }
	for name, c := range map[string]struct {
		logs, damaged int
		damage        func(path string) error
	}{
		"truncated":      {3, 1, truncate},
		"middle missing": {3, 1, os.Remove},
		"last missing":   {3, 2, os.Remove},
		"only missing":   {1, 0, os.Remove},
	} {
		t.Run(name, func(t *testing.T) {
			o := Options{Directory: filepath.Join(t.TempDir(), "journal"), Log: hclog.NewNullLogger()}
			var last wire.Epoch
			for i := range c.logs {
				j, _, err := Open(t.Context(), o)
				must(t, err)
				last = j.Begin()
				save(j, step(i)...)
				must(t, j.Close(t.Context()))
			}
			logs, _ := filepath.Glob(filepath.Join(o.Directory, "0*"))
			must(t, c.damage(logs[c.damaged]))

			if _, _, err := Open(t.Context(), o); err == nil || !strings.Contains(err.Error(), "gdask salvage") {
				t.Fatalf("got %v, want a refusal", err)
			}
			_, lost, err := Salvage(t.Context(), o, func(*record.State) []string { return nil })
			must(t, err)

			j, r, err := Open(t.Context(), o)
			must(t, err)
			if steps(t, r) != c.damaged || len(lost) == 0 || !strings.Contains(r.Incomplete, "salvaged") {
				t.Errorf("kept %d steps, lost %q, incomplete: %q", steps(t, r), lost, r.Incomplete)
			}
			if next := j.Begin(); c.logs > 1 && !last.Precedes(next) {
				t.Errorf("epoch %v does not follow %v", next, last)
			}
			must(t, j.Close(t.Context()))
		})
	}
}

func TestSalvage_KeepsConsistentStartOfSnapshot(t *testing.T) {
	long := strings.Repeat("x", bufferSize)
	item := func(key string) record.Record {
		return record.QueueItems.Put(key, record.QueueItem{Queue: wire.Key(long)})
	}
	event := func(key string) record.Record { return record.BatchEvents.Put(key, record.BatchEvent{Cancel: long}) }

	for name, c := range map[string]struct {
		records   []record.Record
		kept      int
		lastBatch int64
	}{
		"in a queue":   {records: append(step(0), item("1"), item("2")), kept: 4},
		"with plugins": {records: append(step(0), record.GoWorkerPlugins.Put("p", record.Plugin{}), item("1"), item("2"))},
		"too early":    {records: append(step(0), record.Platforms.Put(long, nil))},
		"in batches": {
			records:   []record.Record{record.Batches.Put("7", record.Batch{Number: 7}), event("7/1"), event("7/2")},
			kept:      3,
			lastBatch: 7,
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := Options{Directory: filepath.Join(t.TempDir(), "journal"), Log: hclog.NewNullLogger()}
			j, _, err := Open(t.Context(), o)
			must(t, err)
			j.Begin()
			save(j, c.records...)
			must(t, j.Compact(t.Context()))
			must(t, j.Close(t.Context()))

			snapshots, _ := filepath.Glob(filepath.Join(o.Directory, "*.snapshot"))
			info, err := os.Stat(snapshots[0])
			must(t, err)
			must(t, os.Truncate(snapshots[0], info.Size()-1))

			_, lost, err := Salvage(t.Context(), o, func(*record.State) []string { return nil })
			must(t, err)
			state, err := Read(t.Context(), o.Directory)
			must(t, err)
			if last, _ := record.LastBatch.Get(state, ""); len(state.Records()) != c.kept || last != c.lastBatch {
				t.Errorf("kept %d records and batch number %d; lost %q", len(state.Records()), last, lost)
			}
		})
	}
}
