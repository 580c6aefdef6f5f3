package journal

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// errCorrupt is wrapped by errors about files that do not hold what was written.
var errCorrupt = errors.New("damaged")

func corruptionError(name string, offset int64, cause error) error {
	return fmt.Errorf("%s is %w at offset %d: %w", name, errCorrupt, offset, cause)
}

var errNewerFormat = errors.New("use the newer release of gdask that wrote it")

func checkVersion(name string, f io.ReaderAt) error {
	b := make([]byte, 32)
	n, err := f.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}

	for _, known := range []string{version1Line, versionLine, version3Line, batchesVersionLine} {
		if strings.HasPrefix(string(b[:n]), known) {
			return nil
		}
	}

	line, _, _ := strings.Cut(string(b[:n]), "\n")
	if v, err := strconv.Atoi(strings.TrimPrefix(line, versionPrefix)); err == nil && v > batchesVersion {
		return fmt.Errorf("%s has format version %d, but this release reads up to version %d; %w",
			name, v, batchesVersion, errNewerFormat)
	}
	return corruptionError(name, 0, errors.New("the version line is missing"))
}

// decoder returns a decoder at the first group of f.
func (f file) decoder(ctx context.Context, progress *atomic.Int64) *decoder {
	start := int64(len(versionLine))
	return &decoder{frameReader: frameReader{
		ctx:      ctx,
		progress: progress,
		at:       position{file: f.number, offset: start},
		size:     f.size,
		from:     bufio.NewReaderSize(io.NewSectionReader(f.handle, start, f.size-start), int(min(f.size, 64<<10))),
	}}
}

// read passes each group of f to apply. It returns the epoch that wrote f, and the size of
// f without a torn tail, which it accepts only if mayBeTorn is set.
func (f file) read(
	ctx context.Context, progress *atomic.Int64, mayBeTorn bool, apply func(...record.Record),
) (wire.Epoch, int64, error) {
	if err := checkVersion(f.name(), f.handle); err != nil {
		return wire.Epoch{}, 0, err
	}

	d := f.decoder(ctx, progress)
	end := d.at.offset

	// Count the groups that must be present. The first is synced before the file gets its name,
	// and so is a snapshot's content.
	required := 1
	if f.kind == snapshotFile {
		required = 2
	}

	for ; end < f.size || required > 0; required-- {
		records, err := d.group()
		if errors.Is(err, errBadFrame) && mayBeTorn && required <= 0 {
			if synced, err := wasSynced(f.handle, d.at, f.size); err != nil || !synced {
				return d.epoch, end, err
			}
		}

		if errors.Is(err, errBadFrame) || errors.Is(err, errMalformed) {
			err = corruptionError(f.name(), d.at.offset, err)
		}

		if err != nil {
			return d.epoch, end, err
		}

		apply(records...)
		end = d.at.offset
	}

	return d.epoch, end, nil
}

// fold returns the sum of files that are known to be intact up to their size.
func fold(ctx context.Context, progress *atomic.Int64, files []file) (*record.State, error) {
	state := &record.State{}
	apply := func(group ...record.Record) {
		state.Apply(group...)
		state.Trim()
	}
	for _, f := range files {
		if _, _, err := f.read(ctx, progress, false, apply); err != nil {
			return nil, err
		}
	}
	return state, nil
}

// load reads what the previous schedulers left, and changes nothing.
func (d *disk) load(ctx context.Context) (Recovered, error) {
	r := Recovered{State: &record.State{}}
	entries, err := d.fs.List()
	if err != nil {
		return r, err
	}
	if err := d.rejectNewerFormat(entries); err != nil {
		return r, err
	}

	if err := d.findFiles(entries); err != nil {
		return r, err
	}

	for i := range d.files {
		f := &d.files[i]
		epoch, size, err := f.read(ctx, &d.progress, f.kind == openLog, r.State.Apply)
		if err != nil {
			return r, err
		}
		if i > 0 && epoch.Cluster != d.epoch.Cluster {
			return r, fmt.Errorf("%s belongs to another journal than %s", f.name(), d.files[0].name())
		}

		if size < f.size {
			d.log.Info("ignoring the unfinished last write in the journal",
				"file", f.name(), "offset", size, "bytes", f.size-size)
		}

		d.epoch = epoch
		f.size = size
		r.Found = true
		r.Clean = f.kind == closedLog
	}

	for _, e := range entries { // oldest marker first
		if m, ok := parseMarker(e.Name()); ok {
			if len(d.oldMarkers) == 0 {
				r.Incomplete = m.explain()
			}
			if m.epoch.Number > d.epoch.Number {
				d.epoch = m.epoch
			}

			r.Found = true
			r.Clean = false
			d.oldMarkers = append(d.oldMarkers, e.Name())

			if m.since.After(r.Last) {
				r.Last = m.since
			}
		} else if _, ok := parseName(e.Name()); ok && e.ModTime().After(r.Last) {
			r.Last = e.ModTime()
		}
	}

	return r, nil
}

// findFiles opens the latest snapshot and the logs that follow it.
func (d *disk) findFiles(entries []fs.FileInfo) error {
	var logs []file
	next := uint64(1)
	for _, e := range entries { // sorted by number
		f, ok := parseName(e.Name())
		if f.kind == openLog || f.kind == snapshotFile {
			f.size = e.Size()
		}

		switch {
		case !ok:
		case f.kind == unfinishedFile:
			d.leftovers = append(d.leftovers, f.name())
		case f.kind == snapshotFile:
			if len(d.files) > 0 {
				d.leftovers = append(d.leftovers, d.files[0].name())
			}
			d.files = []file{f}
			next = f.number
		default:
			logs = append(logs, f)
		}
	}

	for _, f := range logs {
		if len(d.files) > 0 && f.number < d.files[0].number {
			d.leftovers = append(d.leftovers, f.name())
		} else {
			d.files = append(d.files, f)
		}
	}

	for i := range d.files {
		h, err := d.fs.Open(d.files[i].name())
		if err != nil {
			return err
		}
		d.files[i].handle = h
	}

	hasSpare := slices.ContainsFunc(entries, func(e fs.FileInfo) bool { return e.Name() == spareName })
	if hasSpare && len(d.files)+len(d.leftovers) == 0 {
		return errors.New("its log is missing")
	}
	return checkSequence(d.files, next)
}

// rejectNewerFormat looks at every file whose name begins with a digit, since a newer
// format may have other kinds of files and other rules.
func (d *disk) rejectNewerFormat(entries []fs.FileInfo) error {
	for _, e := range entries {
		name := e.Name()
		if name[0] < '0' || name[0] > '9' || !e.Mode().IsRegular() {
			continue
		}

		h, err := d.fs.Open(name)
		if err != nil {
			return err
		}

		err = checkVersion(name, h)
		_ = h.Close()
		if errors.Is(err, errNewerFormat) {
			return err
		}
	}

	return nil
}

// checkSequence checks that the logs are numbered from next on, and that the last one is there.
func checkSequence(files []file, next uint64) error {
	for _, f := range files {
		if f.kind == snapshotFile {
			continue
		}
		if f.number < next {
			return fmt.Errorf("%s has the same number as another log", f.name())
		}
		if f.number > next {
			return fmt.Errorf("log number %d, which precedes %s, is missing", next, f.name())
		}
		next++
	}

	if n := len(files); n > 0 && files[n-1].kind != openLog && files[n-1].kind != closedLog {
		return fmt.Errorf("log number %d, which follows %s, is missing", next, files[n-1].name())
	}
	return nil
}
