package workers

import (
	"fmt"
	"slices"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/uploads"
)

// checkReplaced refuses a file that would change the module of another connected program. It must be called on the loop.
func checkReplaced(s *session.Session, u *uploads.Upload) error {
	sender := s.Client(u.Plugin.Client)
	replaced := s.Uploads().Replaced(u)
	for _, old := range replaced {
		if other := s.Client(old.Plugin.Client); other != nil && other != sender {
			return message.PythonError("RuntimeError", "cannot upload %s, because it would replace a different file that another connected "+
				`program has uploaded; connect with gdask.Client(address, send="code") instead, or rename the file`, u.File())
		}
	}

	keepsSubmodules := func(w *session.Worker) bool { return w.StartedPython() && !w.Registration.Environments }
	if sender != nil && len(replaced) > 0 && u.IsArchive() && u.Environment == "" && slices.ContainsFunc(s.ListWorkers(), keepsSubmodules) {
		s.WarnOnce(sender, "stale archive "+u.File(), fmt.Sprintf("The uploaded file %s has changed, but Dask workers keep the submodules "+
			`that they imported from the previous version; connect with gdask.Client(address, send="code") instead of uploading it`, u.File()))
	}
	return nil
}
