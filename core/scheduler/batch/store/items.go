package store

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/garbage"
)

// maxInlineItems is the size of the longest list that is kept in the journal, which copies its
// values when it writes, compacts and reads them.
const maxInlineItems = 1 << 20

func itemsFileName(d *record.Batch) string {
	return fmt.Sprintf("%d%s%.8x", d.Number, itemsInfix, sha256.Sum256(d.Items.Rows))
}

// hasLongItems reports whether r defines a batch with a long list.
func hasLongItems(r record.Record) bool {
	d := record.Batches.ValueIn(r)
	return d != nil && len(d.Items.Rows) > maxInlineItems
}

// writeItems moves long lists from records to files. It reports whether a file became obsolete.
func (s *Store) writeItems(records []record.Record) (obsolete bool) {
	for _, r := range records {
		if deleted, ok := r.(*record.Delete); ok && deleted.Table == record.Batches.Name() {
			obsolete = obsolete || s.itemFiles[deleted.Key] != ""
			delete(s.itemFiles, deleted.Key)
		}

		if !hasLongItems(r) {
			continue
		}

		d := record.Batches.ValueIn(r)
		key := strconv.FormatInt(d.Number, 10)
		name := itemsFileName(d)
		if s.itemFiles[key] != name {
			if err := s.writeItemsFile(name, d.Items.Rows); err != nil {
				continue // the journal keeps the list, and reports a disk that fails
			}
			obsolete = obsolete || s.itemFiles[key] != ""
			s.itemFiles[key] = name
		}

		d.ItemsFile = name
		d.Items.Rows = nil
	}

	return obsolete
}

func (s *Store) writeItemsFile(name string, rows []byte) error {
	err := fsutil.WriteAtomic(filepath.Join(s.directory, name), fsutil.WriteOptions{Sync: true}, fsutil.Content(rows))
	if err != nil {
		return err
	}
	return fsutil.SyncDir(s.directory)
}

// removeOldItems deletes the obsolete lists, once the journal on disk no longer refers to them.
func (s *Store) removeOldItems() {
	synced := make(chan struct{})
	s.journal.AfterSync(true, func() { close(synced) })
	<-synced // the journal gives up on a disk that hangs

	if s.journal.Status().Problem == "" {
		s.removeStrayFiles(func(string) bool { return true })
	}
}

// readItems puts the long lists back into their definitions.
func readItems(directory string, saved *record.State) error {
	for _, e := range record.Batches.All(saved) {
		d := e.Value
		if d.ItemsFile == "" || len(d.Items.Rows) > 0 {
			continue
		}

		rows, err := os.ReadFile(filepath.Join(directory, d.ItemsFile))
		if err != nil {
			return err
		}

		d.Items.Rows = garbage.Exempt(rows)
		if itemsFileName(&d) != d.ItemsFile {
			return fmt.Errorf("%s is damaged", d.ItemsFile)
		}

		saved.Apply(record.Batches.Put(e.Key, d))
	}

	return nil
}
