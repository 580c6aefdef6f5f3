package loop

import (
	"cmp"
	"fmt"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// rejectLongName returns the reason to reject a peer with the given name, or "" if there is
// none. Unlike task keys, these names are stored in every event and metric of the peer, so
// they are checked once instead of being shortened in each place.
func rejectLongName(what, name string) string {
	if len(name) <= history.MaxName {
		return ""
	}
	return fmt.Sprintf("the %s %q has %d bytes, but the limit is %d; use a shorter one",
		what, textutil.ShortenName(name, 60), len(name), history.MaxName)
}

// rejectLongNames applies rejectLongName to the names that a worker registers with.
func rejectLongNames(w *session.Worker) string {
	class, version := w.Class()
	refusal := cmp.Or(rejectLongName("worker address", w.Address),
		rejectLongName("worker name", w.Name), rejectLongName("nanny address", w.Nanny),
		rejectLongName("worker class", class), rejectLongName("worker class version", version))
	for name := range w.Registration.Resources {
		refusal = cmp.Or(refusal, rejectLongName("resource name", name))
	}

	for _, name := range w.Registration.Runtimes {
		refusal = cmp.Or(refusal, rejectLongName("runtime name", name))
	}
	return refusal
}

// loggedName returns the name of a rejected peer for the log.
func loggedName(name string) string { return textutil.ShortenName(name, history.MaxName) }
