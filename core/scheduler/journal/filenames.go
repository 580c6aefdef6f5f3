package journal

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// The kind of a numbered file is its extension.
const (
	openLog        = "open"     // being written, so its tail may be torn
	sealedLog      = "log"      // continued in the next log
	closedLog      = "closed"   // its scheduler was stopped
	snapshotFile   = "snapshot" // the sum of all logs with lower numbers
	unfinishedFile = "new"      // not part of the journal yet
)

const (
	lockName = "lock"

	// spareName is an empty file that is renamed to a marker, which needs no free space.
	spareName = "marker"

	// earlySpareName is its name until there is a log, so that spareName without a log shows a loss.
	earlySpareName = "marker.new"

	// reserveName takes up space that is given back when the disk is full.
	reserveName = "reserve"
)

// file is a log or a snapshot.
type file struct {
	number uint64
	kind   string
	size   int64 // of the part that counts

	// handle stays open, so that the state can be read even if the file has been deleted.
	handle handle
}

// name returns the file's name. A finished log's name includes its size, so that damage
// at its end cannot pass for a torn tail.
func (f file) name() string {
	if f.kind == sealedLog || f.kind == closedLog {
		return fmt.Sprintf("%010d-%d.%s", f.number, f.size, f.kind)
	}
	return fmt.Sprintf("%010d.%s", f.number, f.kind)
}

func parseName(name string) (f file, ok bool) {
	stem, kind, _ := strings.Cut(name, ".")
	number, size, _ := strings.Cut(stem, "-")
	switch kind {
	case openLog, sealedLog, closedLog, snapshotFile, unfinishedFile:
		f.kind = kind

		// Invalid numbers are caught below, because the name does not round-trip.
		f.number, _ = strconv.ParseUint(number, 10, 64)
		f.size, _ = strconv.ParseInt(size, 10, 64)
	}
	return f, f.kind != "" && f.size >= 0 && f.name() == name
}

// marker says that a scheduler acknowledged changes that it could not save. It is stored
// as the name of an empty file.
type marker struct {
	since  time.Time
	epoch  wire.Epoch
	reason string // a key of reasons
}

var reasons = map[string]struct{ what, advice string }{
	"full":     {"the disk was full", "free some space on that disk"},
	"slow":     {"the disk was too slow or did not respond", "check that disk, or use a state directory on a local one"},
	"readonly": {"the directory was not writable", "make the directory writable"},
	"error":    {"of a disk error", "check that directory and its disk"},
}

func reasonFor(err error) string {
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT), errors.Is(err, syscall.EFBIG):
		return "full"
	case errors.Is(err, errStalled), errors.Is(err, errBacklogFull):
		return "slow"
	case errors.Is(err, syscall.EROFS), errors.Is(err, syscall.EACCES), errors.Is(err, syscall.EPERM):
		return "readonly"
	}
	return "error"
}

func (m marker) name() string {
	return fmt.Sprintf("unsaved-%d-%s-%d-%s", m.since.Unix(), m.epoch.Cluster, m.epoch.Number, m.reason)
}

func parseMarker(name string) (marker, bool) {
	parts := strings.Split(name, "-")
	if len(parts) != 5 {
		return marker{}, false
	}

	// Invalid numbers are caught below, because the name does not round-trip.
	since, _ := strconv.ParseInt(parts[1], 10, 64)
	number, _ := strconv.ParseInt(parts[3], 10, 64)
	m := marker{
		since:  time.Unix(since, 0),
		epoch:  wire.Epoch{Cluster: parts[2], Number: number},
		reason: parts[4],
	}
	return m, m.name() == name
}

func (m marker) explain() string {
	if m.reason == salvagedReason {
		return "the journal was damaged and has been salvaged; " +
			"changes after the damage, such as submitted tasks, queue items and locks, are lost"
	}

	reason, ok := reasons[m.reason]
	if !ok {
		reason = reasons["error"]
	}
	return fmt.Sprintf("the previous scheduler could not save its state after %s because %s; "+
		"later changes, such as submitted tasks, queue items and locks, may be lost",
		m.since.UTC().Format(time.RFC3339), reason.what)
}
