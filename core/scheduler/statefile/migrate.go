package statefile

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// partialSuffix marks a copy that is not complete, or an original that is being deleted.
const partialSuffix = ".partial"

// Migrate moves an entry of the default directory out of [LegacyDirectory], once its scheduler has
// stopped. If it cannot be copied, the entry refers to the old files afterward.
func (e *Entry) Migrate(ctx context.Context, logger hclog.Logger) error {
	legacy := LegacyDirectory()
	old := newEntry(legacy, e.Name)
	if legacy == "" || !old.HasState() {
		return nil
	}

	if exists(old.Journal()) {
		unlock, err := journal.Lock(ctx, old.Journal(), logger)
		if err != nil {
			return err
		}
		defer unlock()
	}

	// Nothing is removed until everything is copied, so the next start can repeat all of this.
	suffixes := []string{batchesSuffix, journalSuffix}
	copied := map[string]bool{}
	for _, suffix := range suffixes {
		from := old.stem + suffix
		to := e.stem + suffix
		if !lastWrite(from).After(lastWrite(to)) {
			continue
		}

		err := errors.Join(supersede(to, logger), copyAtomically(from, to, true))
		if err != nil {
			logger.Warn("cannot move the saved state, so it stays in the cache directory", "directory", legacy, "error", err)
			for made := range copied {
				_ = os.RemoveAll(e.stem + made) // otherwise the next start supersedes it
			}
			*e = old
			return nil
		}
		copied[suffix] = true
	}

	for _, suffix := range suffixes {
		from := old.stem + suffix
		if copied[suffix] {
			_ = os.Rename(from, from+partialSuffix) // supersede reports a failure
			_ = os.RemoveAll(from + partialSuffix)
		}
		if err := supersede(from, logger); err != nil {
			logger.Warn("cannot remove outdated state from the cache directory; delete it", "error", err)
		}
	}

	logger.Warn("moved the saved state out of the cache directory", "from", legacy, "to", filepath.Dir(e.stem))
	return nil
}

// MigrateCertificates copies the certificates for path from [LegacyDirectory], and returns the path to
// use. The original stays, because schedulers on other hosts may share it.
func MigrateCertificates(path string) string {
	legacy := LegacyDirectory()
	old := filepath.Join(legacy, filepath.Base(path))
	if legacy == "" || !lastWrite(old).After(lastWrite(path)) {
		return path
	}

	f, _, err := fsutil.OpenPrivate(old) // keys that others could read must be regenerated
	if err == nil {
		err = errors.Join(f.Close(), Copy(old, path))
	}
	if err != nil {
		return old
	}
	return path
}

// supersede sets aside the older of two versions, which a crash or a downgrade leaves.
func supersede(path string, logger hclog.Logger) error {
	if !exists(path) {
		return nil
	}

	aside := path + ".superseded-" + time.Now().UTC().Format("20060102T150405.000Z")
	logger.Warn("both the cache and the state directory have saved state; continuing the newer one", "older", aside)
	return os.Rename(path, aside)
}

// lastWrite returns when a file below path was last written, or zero if there is none.
func lastWrite(path string) (last time.Time) {
	_ = filepath.Walk(path, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() && info.ModTime().After(last) {
			last = info.ModTime()
		}
		return nil
	})
	return last
}

// Copy copies a file or directory atomically and durably. It keeps the times of files, which tell the state's age.
func Copy(from, to string) error { return copyAtomically(from, to, false) }

// copyAtomically implements Copy. If link is set, it makes hard links where it can, which take no time or quota.
func copyAtomically(from, to string, link bool) error {
	partial := to + partialSuffix
	if err := errors.Join(os.MkdirAll(filepath.Dir(to), 0o700), os.RemoveAll(partial)); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(partial) }() // gone after the rename

	if err := copyTree(from, partial, link); err != nil {
		return err
	}
	if err := os.Rename(partial, to); err != nil {
		return err
	}
	return fsutil.SyncDir(filepath.Dir(to))
}

func copyTree(from, to string, link bool) error {
	info, err := os.Lstat(from)
	if err != nil {
		return err
	}

	// The copy is private, so it must not be made from files that a scheduler would distrust.
	if err := journal.CheckPrivate(from, info, info.Mode()&fs.ModeDir); err != nil {
		return err
	}

	if link && !info.IsDir() {
		if err := os.Link(from, to); err == nil {
			return nil
		}
	}

	f, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()

	if !info.IsDir() {
		err = fsutil.WriteAtomic(to, fsutil.WriteOptions{Sync: true}, func(w io.Writer) error {
			_, err := io.Copy(w, f)
			return err
		})
		_ = os.Chtimes(to, time.Time{}, info.ModTime()) // some volumes refuse
		return err
	}

	names, err := f.Readdirnames(0)
	if err := errors.Join(err, os.Mkdir(to, 0o700)); err != nil {
		return err
	}
	for _, name := range names {
		if err := copyTree(filepath.Join(from, name), filepath.Join(to, name), link); err != nil {
			return err
		}
	}
	return fsutil.SyncDir(to)
}
