package options

import (
	"cmp"
	"strings"

	"github.com/gdask/gdask/core/scheduler/statefile"
)

// JournalQuery describes a scheduler with the given options and addresses to its state directory.
func JournalQuery(o *Options, addresses ...string) statefile.Query {
	q := statefile.Query{
		Owner:     o.JournalOwner,
		Base:      o.StateDirectory,
		Name:      o.JournalName,
		Addresses: addresses,
		IsRandom:  strings.HasSuffix(o.Listen[0], ":0") && !o.JournalOwner.IsCluster, // a cluster keeps its port
		NoGuess:   o.StartEmpty,
	}
	q.Listen = cmp.Or(q.Listen, o.Listen[0])
	return q
}
