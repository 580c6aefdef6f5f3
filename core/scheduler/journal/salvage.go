package journal

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/units"
)

const (
	// salvagedReason is the reason in the marker of a salvaged journal.
	salvagedReason = "salvaged"

	// skippedEpochs covers the schedulers that left no trace. Peers reject an epoch below one that
	// they have seen, and a repeated epoch would repeat run IDs and lock tokens.
	skippedEpochs = 1000
)

// SalvageAdvice returns a clause to append to an error from reading path, or "" if salvaging cannot help.
func SalvageAdvice(path string, err error) string {
	if errors.Is(err, errNewerFormat) || errors.Is(err, fs.ErrPermission) || errors.Is(err, context.Canceled) {
		return ""
	}
	return fmt.Sprintf("; to keep what precedes the damage, run `gdask salvage %q NEW-DIRECTORY`", path)
}

// Salvage replaces a damaged journal with the state before the damage, marked as incomplete. It is not
// atomic, so it is meant for a copy. prune may remove what is unusable from the state, and describes it.
// Salvage returns the state and what was lost, which is empty if the journal is intact.
func Salvage(ctx context.Context, o Options, prune func(*record.State) []string) (*record.State, []string, error) {
	dir := &directory{path: o.Directory, log: o.Log}
	if err := dir.lock(); err != nil {
		return nil, nil, err
	}
	d := newDisk(dir, o)
	defer d.release()

	entries, err := dir.List()
	if err := errors.Join(err, d.rejectNewerFormat(entries)); err != nil {
		return nil, nil, err
	}

	state, lost := d.readUntilDamage(ctx, entries)
	lost = append(lost, prune(state)...)
	if len(lost) == 0 || ctx.Err() != nil {
		return state, nil, ctx.Err()
	}

	closeAll(d.files)
	d.files = nil
	for _, e := range entries {
		f, isNumbered := parseName(e.Name())
		m, isMarker := parseMarker(e.Name())
		if isNumbered || isMarker {
			d.epoch.Number = max(d.epoch.Number, int64(f.number), m.epoch.Number)
			err = errors.Join(err, dir.Remove(e.Name()))
		}
	}

	d.epoch.Number += skippedEpochs
	d.epoch.Cluster = cmp.Or(d.epoch.Cluster, rand.Text())
	if err := errors.Join(err, d.createLog(ctx)); err != nil {
		return nil, nil, err
	}
	if err := d.append(state.Records()); err != nil {
		return nil, nil, err
	}
	if err := d.finish(); err != nil {
		return nil, nil, err
	}
	return state, lost, d.mark(marker{since: time.Now(), epoch: d.epoch, reason: salvagedReason})
}

// readUntilDamage also sets d.epoch to the latest one in any file.
func (d *disk) readUntilDamage(ctx context.Context, entries []fs.FileInfo) (state *record.State, lost []string) {
	if err := d.findFiles(entries); err != nil {
		lost = append(lost, err.Error())
	}

	state = &record.State{}
	intact := true
	next := uint64(1)
	for _, f := range d.files {
		if f.handle == nil { // findFiles could not open it
			break
		}

		epoch, _, _ := f.read(ctx, &d.progress, true, func(...record.Record) {})
		d.epoch.Cluster = cmp.Or(d.epoch.Cluster, epoch.Cluster)
		d.epoch.Number = max(d.epoch.Number, epoch.Number)

		isForeign := epoch.Cluster != "" && epoch.Cluster != d.epoch.Cluster
		intact = intact && !isForeign && (f.kind == snapshotFile || f.number == next)
		if !intact {
			lost = append(lost, fmt.Sprintf("all %s of %s", units.FormatBytes(f.size), f.name()))
			continue
		}

		_, end, err := f.read(ctx, &d.progress, f.kind == openLog, state.Apply)
		intact = err == nil
		if err != nil && f.kind == snapshotFile {
			lost = append(lost, fmt.Sprintf("%s, because %v", d.salvageSnapshot(ctx, f, state), err))
		} else if err != nil {
			lost = append(lost, fmt.Sprintf("the last %s of %s, because %v",
				units.FormatBytes(f.size-end), units.FormatBytes(f.size), err))
		}

		next = f.number
		if f.kind != snapshotFile {
			next++
		}
	}
	return state, lost
}

// salvageSnapshot applies the usable start of a damaged snapshot to state, and describes the rest.
func (d *disk) salvageSnapshot(ctx context.Context, f file, state *record.State) string {
	groups := f.decoder(ctx, &d.progress)
	_, _ = groups.group() // the epoch; after an error, the next group is empty
	records, _ := groups.group()

	table := state.ApplySnapshotStart(records[:max(len(records)-1, 0)]) // the last record may be cut off
	if table == "" {
		return "the whole snapshot"
	}
	return fmt.Sprintf("the rest of the table %q, and the tables after it in the alphabet", table)
}
