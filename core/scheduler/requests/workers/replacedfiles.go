package workers

import (
	"fmt"
	"slices"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/uploads"
)

// warnReplaced tells clients if an uploaded file makes workers run other code than they expect. It must
// be called on the loop.
func warnReplaced(s *session.Session, u *uploads.Upload) {
	file := u.File()
	sender := s.Client(u.Plugin.Client)
	warn := func(c *session.Client, subject, format string) {
		if c != nil {
			s.WarnOnce(c, subject+" "+file, fmt.Sprintf(format, file)+
				`; to give each program its own code, connect with gdask.Client(address, send="code") instead of uploading it`)
		}
	}

	replaced := s.Uploads().Replaced(u)
	for _, old := range replaced {
		other := s.Client(old.Plugin.Client)
		if other == nil || other == sender {
			continue
		}

		warn(other, "shared file", "Another program has replaced this program's uploaded file %s with a different one, "+
			"which this program's tasks now use")
		warn(sender, "shared file", "The uploaded file %s replaces a different one that another connected program uses, "+
			"and equal calls of the two programs share their results")
	}

	keepsSubmodules := func(w *session.Worker) bool { return w.StartedPython() && !w.Registration.Environments }
	if len(replaced) > 0 && u.IsArchive() && u.Environment == "" && slices.ContainsFunc(s.ListWorkers(), keepsSubmodules) {
		warn(sender, "stale archive", "The uploaded file %s has changed, but Dask workers "+
			"keep the submodules that they imported from the previous version")
	}
}
