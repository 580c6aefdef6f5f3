package statefile

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal"
)

// handoverTimeout is how long a scheduler at another address may take to release its journal.
// After that, it is assumed to be staying.
const handoverTimeout = 2 * time.Second

// Query describes a scheduler that is looking for its state.
type Query struct {
	Owner

	Base      string   // the state directory; empty for the default one
	Name      string   // the entry's name, if it is known
	Addresses []string // at least one; the first names a new entry
	IsRandom  bool     // the system chose the port, so the addresses identify nobody
	NoGuess   bool     // do not take an entry merely because it is the only one
}

// Choose returns the entry that a scheduler continues, or else a new one. It changes nothing.
// The rules are in core/docs/restarts.md.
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

	named := func(name string) []Entry { return filter(entries, func(e Entry) bool { return e.Name == name }) }
	if q.Name != "" {
		return append(named(prefix+q.Name), newEntry(directory, prefix+q.Name))[0], nil
	}

	// A journal that the user named is found only by that name.
	found := q.match(directory, filter(entries, func(e Entry) bool { return strings.Contains(e.Name, ":") }))
	if len(found) > 0 {
		return found[0], nil
	}

	name := prefix + q.Addresses[0]
	for n := 2; len(named(name)) > 0; n++ {
		name = prefix + q.Addresses[0] + "~" + strconv.Itoa(n)
	}
	return newEntry(directory, name), nil
}

// match returns the entries that belong to the scheduler, the best first.
func (q *Query) match(directory string, entries []Entry) []Entry {
	var here []Entry
	for _, address := range q.Addresses {
		here = append(here, filter(entries, func(e Entry) bool { return !q.IsRandom && e.Address == address })...)
	}
	here = append(here, filter(entries, q.isSameCluster)...)

	certain := filter(here, func(e Entry) bool { return q.hasSameLabel(e) || (e.label() == "" && e.HasState()) })
	if len(certain) > 0 {
		return certain
	}

	labeled := filter(entries, q.hasSameLabel)
	switch {
	case q.Base == "":
	case len(labeled) == 1 && len(here) == 0 && q.SchedulerFile != "":
		return labeled // even if it is in use: its workers would follow the file to an empty scheduler
	case len(labeled) == 1:
		return append(filter(labeled, becomesIdle), here...)
	case len(here) == 0 && len(entries) == 1 && !q.NoGuess && q.mayHaveWritten(directory, entries[0]):
		return filter(entries, becomesIdle)
	}
	return here
}

// label returns what identifies a scheduler regardless of its address, or "".
func (o Owner) label() string { return o.SchedulerFile + o.GivenName }

func (q *Query) hasSameLabel(e Entry) bool { return q.label() != "" && q.label() == e.label() }

// isSameCluster recognizes a cluster that chooses its own port.
func (q *Query) isSameCluster(e Entry) bool {
	return q.IsCluster && e.IsCluster && q.Listen == e.Listen && q.GivenName == e.GivenName
}

// mayHaveWritten reports whether nothing but the address distinguishes the scheduler from e's owner.
func (q *Query) mayHaveWritten(directory string, e Entry) bool {
	if e.Listen == "" { // earlier releases wrote an identity file for all other clusters
		return !q.IsCluster || (q.GivenName != "" && !strings.HasSuffix(q.Listen, ":0"))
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
		time.Sleep(20 * time.Millisecond)
	}
	return true
}

func filter(entries []Entry, keep func(Entry) bool) []Entry {
	return slices.DeleteFunc(slices.Clone(entries), func(e Entry) bool { return !keep(e) })
}
