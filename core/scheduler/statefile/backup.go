package statefile

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
)

// Displaces reports whether continuing e may take it from a scheduler that is only down. A move cannot
// be told from the first start of a second scheduler, unless a scheduler file or journal name says so.
func (q *Query) Displaces(e *Entry) bool {
	isNamed := q.Name != "" && !q.ChoseJournal
	hasSameFile := q.SchedulerFile != "" && q.hasSameLabel(*e)
	hadRandomPort := !e.IsCluster && strings.HasSuffix(e.Listen, ":0")
	if q.Base == "" || isNamed || hasSameFile || hadRandomPort {
		return false
	}
	return e.HasState() && !e.IsBackup && len(q.atSameAddress([]Entry{*e})) == 0
}

// BackUp copies the entry, whose journal must be locked, in case its last scheduler returns. It replaces
// any backup of the same cluster that nobody has continued, so that repeated moves do not fill the disk.
func (e *Entry) BackUp() (Entry, error) {
	directory := filepath.Dir(e.stem)
	for _, other := range List(directory) {
		if other.IsBackup && other.GivenName == e.GivenName {
			_ = other.remove() // the next move tries again
		}
	}

	unused := unusedEntry(directory, e.Address, List(directory))
	backup := *e
	backup.Name = unused.Name
	backup.stem = unused.stem
	backup.IsBackup = true

	err := backup.writeOwner()
	for _, suffix := range []string{batchesSuffix, oldSuffix, journalSuffix} {
		if err == nil && exists(e.stem+suffix) {
			err = Copy(e.stem+suffix, backup.stem+suffix)
		}
	}
	if err != nil {
		return backup, errors.Join(err, backup.remove())
	}
	return backup, nil
}

func (e *Entry) remove() error {
	for _, suffix := range []string{journalSuffix, oldSuffix, batchesSuffix, ownerSuffix} {
		if err := os.RemoveAll(e.stem + suffix); err != nil {
			return err
		}
	}
	return nil
}

// preferBackup returns the scheduler's backup instead of the entries that were found, if another
// scheduler still has its journal or has deleted it.
func (q *Query) preferBackup(found, entries []Entry) []Entry {
	backups := q.atSameAddress(filter(entries, func(e Entry) bool { return e.IsBackup }))
	if len(found) == 0 {
		return backups
	}

	hasSession := func(e Entry) bool { return exists(e.Journal()) || exists(e.stem+oldSuffix) }
	if hasSession(found[0]) || len(q.atSameAddress(found)) > 0 {
		return found
	}
	return append(filter(backups, hasSession), found...)
}
