package loop

import (
	"cmp"
	"fmt"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// refuseLongName returns the reason to reject a peer with the given name, or "" if there is
// none. Unlike task keys, these names are stored in every event and metric of the peer, so
// they are checked once instead of being shortened in each place.
func refuseLongName(what, name string) string {
	if len(name) <= history.MaxName {
		return ""
	}
	return fmt.Sprintf("the %s %q has %d bytes, but the limit is %d; use a shorter one",
		what, textutil.ShortenName(name, 60), len(name), history.MaxName)
}

// refuseLongNames applies refuseLongName to the names that a worker registers with.
func refuseLongNames(w *session.Worker) string {
	class, version := w.Class()
	refusal := cmp.Or(refuseLongName("worker address", w.Address),
		refuseLongName("worker name", w.Name), refuseLongName("nanny address", w.Nanny),
		refuseLongName("worker class", class), refuseLongName("worker class version", version))
	for name := range w.Registration.Resources {
		refusal = cmp.Or(refusal, refuseLongName("resource name", name))
	}

	for _, name := range w.Registration.Runtimes {
		refusal = cmp.Or(refusal, refuseLongName("runtime name", name))
	}
	return refusal
}

// loggedName returns the name of a rejected peer for the log.
func loggedName(name string) string { return textutil.ShortenName(name, history.MaxName) }
