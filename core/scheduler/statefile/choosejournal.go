package statefile

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/lockeddir"
)

const (
	// handoverTimeout is how long a scheduler at another address may take to release its journal.
	// After that, it is assumed to be staying.
	handoverTimeout = 2 * time.Second

	// ownerHeadStart lets a journal's own scheduler lock it if another one starts at the same time.
	ownerHeadStart = time.Second
)

// Query describes a scheduler that is looking for its state.
type Query struct {
	Owner

	Base      string   // the state directory; empty for the default one
	Name      string   // the entry's name, if it is known
	Addresses []string // at least one; the first names a new entry
	IsRandom  bool     // the system chose the port, so the addresses identify nobody
	NoGuess   bool     // do not take an entry merely because it is the only one
}

// Reserve is like [Choose], but schedulers that choose the same entry wait until release is called, and
// choose again if it has been claimed. release may be called repeatedly.
func Reserve(ctx context.Context, q Query) (e Entry, release func(), err error) {
	for {
		e, err = Choose(q)
		if err != nil || q.Base == "" {
			return e, func() {}, err
		}

		unlock, err := lockeddir.Lock(ctx, e.stem+".starting")
		if err != nil {
			return e, func() {}, nil //nolint:nilerr // the journal has its own lock, and reports an unusable directory
		}

		var current Entry
		hasOwner := readJSON(e.stem+ownerSuffix, &current)
		if !hasOwner || current.Claimed.Equal(e.Claimed) || ctx.Err() != nil {
			return e, sync.OnceFunc(unlock), nil //nolint:nilerr // opening the journal reports an expired context
		}
		unlock()
	}
}

// Choose returns the entry that a scheduler continues, or else a new one. It changes nothing.
// The rules are in core/scheduler/journal/FORMAT.md.
func Choose(q Query) (Entry, error) {
	directory, err := Directory(q.Base)
	if err != nil {
		return Entry{}, err
	}

	prefix := ""
	entries := List(directory)
	if q.Base == "" {
		prefix = hostPrefix()
		if legacy := LegacyDirectory(); legacy != "" {
			for _, e := range List(legacy) {
				entries = append(entries, newEntry(directory, e.Name))
			}
		}
		entries = filter(entries, func(e Entry) bool { return strings.HasPrefix(e.Name, prefix) })
	}

	found := filter(entries, func(e Entry) bool { return e.Name == prefix+q.Name })
	if q.Name == "" {
		// A journal that the user named is found only by that name.
		found = q.match(directory, filter(entries, func(e Entry) bool { return strings.Contains(e.Name, ":") && !e.IsBackup }))
	}
	if len(found) == 0 {
		return unusedEntry(directory, prefix+cmp.Or(q.Name, q.Addresses[0]), entries), nil
	}

	e := found[0]
	if e.Version > ownerVersion {
		return Entry{}, fmt.Errorf("%s has format version %d, but this release supports up to %d; use the release that wrote it",
			e.stem+ownerSuffix, e.Version, ownerVersion)
	}
	return e, nil
}

// atSameAddress returns the entries that were last used where the scheduler listens, the best first.
func (q *Query) atSameAddress(entries []Entry) (here []Entry) {
	for _, address := range q.Addresses {
		here = append(here, filter(entries, func(e Entry) bool { return !q.IsRandom && e.Address == address })...)
	}
	here = append(here, filter(entries, q.isSameCluster)...)

	// A cluster uses TLS or not depending on its workers, which may change.
	return append(here, filter(entries, func(e Entry) bool {
		e.Listen = ToggleTLS(e.Listen)
		hasSamePort := !q.IsRandom && slices.Contains(q.Addresses, ToggleTLS(e.Address))
		return e.IsCluster && (q.isSameCluster(e) || (hasSamePort && (q.IsCluster || q.Listen == "")))
	})...)
}

// ToggleTLS exchanges the protocols tcp and tls in an address. It leaves others unchanged.
func ToggleTLS(address string) string {
	if rest, ok := strings.CutPrefix(address, "tcp://"); ok {
		return "tls://" + rest
	}
	if rest, ok := strings.CutPrefix(address, "tls://"); ok {
		return "tcp://" + rest
	}
	return address
}

// match returns the entries that belong to the scheduler, the best first.
func (q *Query) match(directory string, entries []Entry) []Entry {
	here := q.atSameAddress(entries)
	certain := filter(here, func(e Entry) bool { return q.hasSameLabel(e) || (e.label() == "" && e.HasState()) })
	if len(certain) > 0 {
		return certain
	}

	labeled := filter(entries, q.hasSameLabel)
	switch {
	case q.Base == "":
	case len(labeled) > 0 && len(here) == 0 && q.SchedulerFile != "":
		// The lock of a scheduler that is stopping, or whose host is lost, is worth waiting for: its
		// workers would follow the file to an empty scheduler.
		if becomesIdle(labeled[0]) || !isServing(q.SchedulerFile) {
			return labeled
		}
	case len(labeled) == 1:
		return append(filter(labeled, becomesIdle), here...)
	case q.IsRandom: // every start has a new address, which does not indicate a move
	case len(here) == 0 && len(entries) == 1 && !q.NoGuess && q.mayHaveMovedFrom(entries[0]) && q.mayHaveWritten(directory, entries[0]):
		if !entries[0].hadRandomPort() && journal.IsIdle(entries[0].Journal()) {
			time.Sleep(ownerHeadStart) //nolint:forbidigo // a process that may be starting sends no event
		}
		return filter(entries, becomesIdle)
	}
	return here
}

// isServing reports whether the address in a scheduler file accepts connections. A scheduler that is
// stopping has removed its file.
func isServing(schedulerFile string) bool {
	var content struct{ Address string }
	if !readJSON(schedulerFile, &content) {
		return false
	}

	network, address := comm.Split(content.Address, "")
	if network != "unix" {
		network = "tcp"
	}
	dialer := net.Dialer{Timeout: handoverTimeout}
	conn, err := dialer.Dial(network, address)
	if err != nil {
		return false
	}

	_ = conn.Close()
	return true
}

// label returns what identifies a scheduler regardless of its address, or "".
func (o Owner) label() string { return o.SchedulerFile + o.GivenName }

func (q *Query) hasSameLabel(e Entry) bool { return q.label() != "" && q.label() == e.label() }

// isSameCluster recognizes a cluster that chooses its own port.
func (q *Query) isSameCluster(e Entry) bool {
	return q.IsCluster && e.IsCluster && q.Listen == e.Listen && q.GivenName == e.GivenName
}

// mayHaveMovedFrom reports whether e's scheduler may have become this one. Another port on the same host is another
// scheduler, which would run the first one's commands.
func (q *Query) mayHaveMovedFrom(e Entry) bool {
	host, _ := os.Hostname()
	isSamePort := func(a, b string) bool { return portOf(a) != "" && portOf(a) == portOf(b) }
	hasSamePort := isSamePort(e.Address, q.Addresses[0]) || isSamePort(e.Listen, q.Listen) // a cluster may choose its own
	return hasSamePort || e.hadRandomPort() || (e.Host != "" && e.Host != host)
}

// hadRandomPort reports whether e's scheduler cannot return to its address.
func (e *Entry) hadRandomPort() bool { return !e.IsCluster && strings.HasSuffix(e.Listen, ":0") }

// portOf returns "" for an address without a port.
func portOf(address string) string {
	port := address[strings.LastIndexByte(address, ':')+1:]
	if strings.Trim(port, "0123456789") != "" {
		return ""
	}
	return port
}

// mayHaveWritten reports whether nothing but the address distinguishes the scheduler from e's owner.
func (q *Query) mayHaveWritten(directory string, e Entry) bool {
	if e.Listen == "" { // earlier releases wrote an identity file for all other clusters
		return !q.IsCluster || (q.GivenName != "" && !strings.HasSuffix(q.Listen, ":0"))
	}

	// A cluster's identity file outlives its journal.
	files, _ := os.ReadDir(directory) // List has read it
	for _, owner := range clusterOwners(directory, files) {
		if q.isSameCluster(Entry{Owner: owner}) && owner.ClusterName != e.ClusterName {
			return false
		}
	}

	// If the directory has another path now, so may the scheduler file.
	hasOtherFile := q.SchedulerFile != "" && e.SchedulerFile != "" && e.Directory == directory
	return q.IsCluster == e.IsCluster && q.GivenName == e.GivenName && !hasOtherFile
}

func becomesIdle(e Entry) bool {
	deadline := time.Now().Add(handoverTimeout)
	for !journal.IsIdle(e.Journal()) {
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(20 * time.Millisecond) //nolint:forbidigo // bounded by the deadline
	}
	return true
}

func filter(entries []Entry, keep func(Entry) bool) []Entry {
	return slices.DeleteFunc(slices.Clone(entries), func(e Entry) bool { return !keep(e) })
}
