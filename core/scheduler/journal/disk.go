package journal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// reserveSize is the size of the reserve, and of the journal from which it has one. Without
// it, a journal that fills its disk could not write the snapshot that replaces its logs.
const reserveSize = 1 << 20

var errReplaced = errors.New("another scheduler has taken over the directory")

// disk performs the journal's I/O. Any of it may hang. Only one call that uses the fields
// below progress runs at a time.
type disk struct {
	fs       FileSystem
	log      hclog.Logger
	version  string     // the first line of new files
	epoch    wire.Epoch // constant after Begin
	progress atomic.Int64

	files      []file   // the snapshot, if any, and the logs after it
	writer     *encoder // of the last log
	unused     bool     // this scheduler created the last log and has not appended to it
	reserved   bool
	leftovers  []string // files that no longer count
	oldMarkers []string
}

func newDisk(files FileSystem, o Options) *disk {
	d := &disk{fs: files, log: o.Log, version: versionLine}
	if o.Batches {
		d.version = batchesVersionLine
	}
	return d
}

func (d *disk) current() *file { return &d.files[len(d.files)-1] }

// start begins the epoch's first log.
func (d *disk) start(ctx context.Context) error {
	if err := d.claim(); err != nil {
		return err
	}
	if h, err := d.fs.Create(earlySpareName); err == nil { // otherwise it exists, or mark tries again
		_ = h.Close()
	}
	if err := d.rotate(ctx); err != nil {
		return err
	}

	_ = d.fs.Rename(earlySpareName, spareName) // mark accepts both
	return nil
}

// claim makes sure that the directory exists and is locked, and deletes leftovers.
func (d *disk) claim() error {
	isNew, err := d.fs.Claim()
	if err != nil {
		return err
	}

	if isNew {
		closeAll(d.files)
		d.files = nil
		d.unused = false
		d.leftovers = nil
	}

	if len(d.leftovers) == 0 {
		return nil
	}
	if err := d.fs.Sync(); err != nil { // the snapshot that replaces them may not be durable yet
		return err
	}

	d.leftovers = slices.DeleteFunc(d.leftovers, func(name string) bool {
		err := d.fs.Remove(name)
		return err == nil || errors.Is(err, fs.ErrNotExist)
	})
	return nil
}

// rotate continues in a new log. The earlier ones are sealed afterward, so a sealed log
// without a successor shows that a file is missing.
func (d *disk) rotate(ctx context.Context) error {
	if err := d.createLog(ctx); err != nil {
		return err
	}

	for i := range d.files[:len(d.files)-1] {
		if f := &d.files[i]; f.kind == openLog || f.kind == closedLog {
			if err := d.seal(f, sealedLog); err != nil {
				return err
			}
		}
	}
	return d.fs.Sync()
}

// seal cuts off a log's torn tail, syncs it, and renames it.
func (d *disk) seal(f *file, kind string) error {
	if f.kind == openLog {
		if err := d.fs.Truncate(f.name(), f.size); err != nil {
			return err
		}
	}
	d.progress.Add(1)
	return d.rename(f, kind)
}

func (d *disk) rename(f *file, kind string) error {
	renamed := *f
	renamed.kind = kind
	if err := d.fs.Rename(f.name(), renamed.name()); err != nil {
		return err
	}
	*f = renamed
	return nil
}

// create creates an unfinished file and writes its first group.
func (d *disk) create(ctx context.Context, progress *atomic.Int64, number uint64) (file, *encoder, error) {
	f := file{number: number, kind: unfinishedFile}
	h, err := d.fs.Create(f.name())
	if err != nil {
		return f, nil, err
	}
	f.handle = h

	e := &encoder{frameWriter: frameWriter{ctx: ctx, to: h, progress: progress, at: position{file: number}}}
	e.begin(d.version, d.epoch)
	return f, e, nil
}

// discard deletes an unfinished file. If that fails, the next scheduler does it.
func (d *disk) discard(f file) {
	_ = f.handle.Close()
	_ = d.fs.Remove(f.name())
}

func (d *disk) createLog(ctx context.Context) error {
	number := uint64(1)
	if len(d.files) > 0 {
		number = d.current().number + 1
	}

	f, e, err := d.create(ctx, &d.progress, number)
	if err != nil {
		return err
	}

	e.sync()
	err = e.err
	if err == nil {
		err = d.checkUnused(number)
	}
	if err == nil {
		err = d.rename(&f, openLog)
	}
	if err != nil {
		d.discard(f)
		d.leftovers = append(d.leftovers, f.name())
		return err
	}

	d.progress.Add(1)
	f.size = e.at.offset
	d.files = append(d.files, f)
	d.writer = e
	d.unused = true
	return d.fs.Sync()
}

// checkUnused keeps two schedulers apart on a file system without locks. The caller has
// created the unfinished file with that number, which only one of them can.
func (d *disk) checkUnused(number uint64) error {
	entries, err := d.fs.List()
	for _, e := range entries {
		if f, ok := parseName(e.Name()); ok && f.number >= number && f.kind != unfinishedFile {
			return errReplaced
		}
	}
	return err
}

// append writes and syncs a group.
func (d *disk) append(records []record.Record) error {
	d.unused = false
	e := d.writer
	f := d.current()

	if err := e.group(records); err != nil {
		return err
	}
	if err := d.checkInPlace(); err != nil {
		return err
	}

	// An empty frame tells readers that the group was synced, so damage to it is not taken for a torn tail.
	e.flush(frameLast, nil)
	if e.err != nil {
		return e.err
	}

	f.size = e.at.offset
	if f.size > reserveSize && !d.reserved {
		d.reserve()
	}
	return nil
}

// checkInPlace returns an error if the next scheduler would not find the last log.
func (d *disk) checkInPlace() error {
	if err := d.fs.Stat(d.current().name()); err != nil {
		if errors.Is(d.checkUnused(d.current().number+1), errReplaced) { // a later scheduler has sealed the log
			return errReplaced
		}
		return fmt.Errorf("the journal was deleted or moved: %w", err)
	}
	d.progress.Add(1)
	return nil
}

// reserve creates the reserve, as far as there is room.
func (d *disk) reserve() {
	d.reserved = true
	if h, err := d.fs.Create(reserveName); err == nil {
		d.progress.Add(1)
		_, _ = h.Write(make([]byte, reserveSize))
		_ = h.Close()
	}
}

// writeSnapshot writes the snapshot that precedes a log. It may run beside other calls.
func (d *disk) writeSnapshot(
	ctx context.Context, progress *atomic.Int64, number uint64, records []record.Record,
) (file, error) {
	_ = d.fs.Remove(file{number: number, kind: unfinishedFile}.name()) // from a failed attempt
	f, e, err := d.create(ctx, progress, number)
	if err != nil {
		return file{}, err
	}

	err = e.group(records)
	if err == nil {
		err = d.rename(&f, snapshotFile)
	}
	if err != nil {
		d.discard(f)
		return file{}, err
	}
	if err := d.fs.Sync(); err != nil {
		return file{}, errors.Join(err, f.handle.Close())
	}

	f.size = e.at.offset
	return f, nil
}

// removeBefore deletes the files that a snapshot replaces. It may run beside other calls.
// What it fails to delete is left to the next call.
func (d *disk) removeBefore(number uint64) {
	entries, _ := d.fs.List()
	for _, e := range entries {
		if f, ok := parseName(e.Name()); ok && f.number < number {
			_ = d.fs.Remove(e.Name())
		}
	}
}

// adopt replaces the files before a snapshot with it, and returns them.
func (d *disk) adopt(snapshot file) (replaced []file) {
	n := slices.IndexFunc(d.files, func(f file) bool { return f.kind != snapshotFile && f.number >= snapshot.number })
	replaced = d.files[:n]
	d.files = append([]file{snapshot}, d.files[n:]...)
	return replaced
}

// reset replaces all files before the last log, which is empty, with a snapshot.
func (d *disk) reset(ctx context.Context, records []record.Record) error {
	number := d.current().number
	snapshot, err := d.writeSnapshot(ctx, &d.progress, number, records)
	if err != nil {
		return err
	}

	replaced := d.adopt(snapshot)
	closeAll(replaced)
	d.removeBefore(number)
	return nil
}

// prepareReset makes sure that the last log is empty, and that it is this scheduler's.
func (d *disk) prepareReset(ctx context.Context) error {
	if err := d.claim(); err != nil {
		return err
	}

	_ = d.fs.Remove(reserveName) // there may be none
	d.reserved = false
	if d.unused && d.checkInPlace() == nil {
		return nil
	}
	return d.createLog(ctx)
}

// mark leaves a marker. It may run beside other calls.
func (d *disk) mark(m marker) error {
	if d.fs.Stat(m.name()) == nil {
		return nil
	}

	// Renaming the spare file works even on a full disk.
	err := d.fs.Rename(spareName, m.name())
	if err != nil {
		err = d.fs.Rename(earlySpareName, m.name())
	}
	if err != nil {
		h, err := d.fs.Create(m.name())
		if err != nil {
			return err
		}
		_ = h.Close() // nothing was written
	}
	return d.fs.Sync()
}

func (d *disk) unmark(m marker) error {
	if err := d.fs.Rename(m.name(), spareName); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// removeOldMarkers deletes the markers of earlier schedulers. One that stays is reported again.
func (d *disk) removeOldMarkers() {
	for _, name := range d.oldMarkers {
		_ = d.fs.Remove(name)
	}
	d.oldMarkers = nil
}

// finish marks the journal as closed. The records are safe even if that fails.
func (d *disk) finish() error {
	d.removeOldMarkers()
	_ = d.fs.Remove(reserveName) // there may be none
	if err := d.seal(d.current(), closedLog); err != nil {
		return err
	}
	return d.fs.Sync()
}

// release closes the files and unlocks the directory.
func (d *disk) release() {
	closeAll(d.files)
	d.fs.Unlock()
}

// closeAll closes files whose content is synced or no longer counts.
func closeAll(files []file) {
	for _, f := range files {
		if f.handle != nil {
			_ = f.handle.Close()
		}
	}
}

func totalSize(files []file) (size int64) {
	for _, f := range files {
		size += f.size
	}
	return size
}
