package requests

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/status"
)

// teardownTimeout limits the wait for a removed plugin, which may be what makes workers hang.
const teardownTimeout = 10 * time.Second

func (s *Server) uploadHandlers() request.Handlers {
	return request.Handlers{
		"uploads":        listUploads,
		"uploads_enable": s.enableUploads,
		"uploads_remove": s.removeUploads,
	}
}

func listUploads(c *request.Call) (any, error) {
	list, err := request.Query(c, func(l *loop.Loop) []status.Upload {
		return uploads.Describe(l.Session().Now(), l.Session().Uploads().All())
	})
	if err != nil {
		return nil, err
	}
	return uploadsResponse(list)
}

func (s *Server) enableUploads(c *request.Call) (any, error) {
	var job installation
	list, err := changeUploads(c, "register", func(selected []*uploads.Upload) { job = s.enable(selected) })
	if err != nil {
		return nil, err
	}

	if len(job.uploads) > 0 {
		err = s.install(c.Ctx, job)
		c.Loop.Post(c.Loop.Session().AdmitNewWorkers)
		c.Loop.Post(c.Loop.Session().EndInstallation)
	}
	if err != nil {
		return nil, err
	}
	return uploadsResponse(list)
}

func (s *Server) removeUploads(c *request.Call) (any, error) {
	var active []*uploads.Upload
	list, err := changeUploads(c, "unregister", func(selected []*uploads.Upload) {
		for _, u := range selected {
			wasDisabled := c.Loop.Session().Uploads().Remove(u.ID)
			if wasDisabled {
				continue
			}
			active = append(active, u)
			if u.Role != uploads.Scheduler {
				s.WithdrawPlugin(u)
			}
		}
	})
	if err != nil {
		return nil, err
	}

	for _, u := range active {
		s.tearDown(c.Ctx, u)
	}
	for i := range list {
		list[i].State = "removed"
	}
	return uploadsResponse(list)
}

// changeUploads calls change on the loop with the uploads that a request selects, and describes
// them. The change is refused if Dask's equivalent operation, which starts with verb, is blocked.
func changeUploads(c *request.Call, verb string, change func([]*uploads.Upload)) ([]status.Upload, error) {
	names, err := c.Texts("names")
	if err != nil {
		return nil, err
	}
	selection := status.UploadSelection{Names: names, Disabled: c.Bool("disabled", false), Kind: c.Text("kind")}

	var list []status.Upload
	var refusal error
	err = c.Commit(func(l *loop.Loop) {
		var selected []*uploads.Upload
		selected, refusal = l.Session().Uploads().Select(selection)
		if refusal != nil {
			return
		}
		for _, u := range selected {
			refusal = hook.Blocked(verb+"_"+string(u.Role)+"_plugin", "Scheduler", c.Options.BlockedHandlers)
			if refusal != nil {
				return
			}
		}

		change(selected)
		list = uploads.Describe(l.Session().Now(), selected)
	})
	if err != nil {
		return nil, err
	}
	return list, refusal
}

func uploadsResponse(list []status.Upload) (any, error) {
	b, err := json.Marshal(list)
	return message.NewResponse(string(b)), err
}

// installation is the work that remains after uploads have been enabled.
type installation struct {
	uploads []*uploads.Upload
	peers   map[string]bool // addresses of the workers and nannies that registered without them
}

// enable gives uploads to the peers that register from now on. It must be called on the loop.
// If the result has uploads, the caller must install them and call Session.EndInstallation.
func (s *Server) enable(list []*uploads.Upload) installation {
	l := s.scheduler.Loop
	enabled := l.Session().Uploads().Enable(list)
	if len(enabled) == 0 {
		return installation{}
	}

	for _, u := range enabled {
		if u.Role != uploads.Scheduler {
			s.OfferPlugin(u)
		}
	}

	peers := l.Session().BeginInstallation()
	return installation{uploads: enabled, peers: peers}
}

func (s *Server) install(ctx context.Context, job installation) error {
	l := s.scheduler.Loop
	var failures []error
	for _, u := range job.uploads {
		active := false
		err := l.Read(ctx, func() { active = l.Session().Uploads().IsActive(u) })
		if err != nil {
			return err
		}
		if !active { // replaced or removed while earlier ones were installed
			continue
		}

		if u.Role == uploads.Scheduler {
			err = s.code.StartPlugin(ctx, u)
		} else {
			err = s.InstallPlugin(ctx, u, job.peers)
		}
		if err != nil {
			failures = append(failures,
				fmt.Errorf("failed to restore %s plugin %s: %w; register it again, or run `gdask uploads remove`",
					u.Role, u.Name, err))
		}
	}
	return errors.Join(failures...)
}

// tearDown stops a removed plugin. Failures are only logged, since the plugin may never have started.
func (s *Server) tearDown(ctx context.Context, u *uploads.Upload) {
	ctx, cancel := context.WithTimeout(ctx, teardownTimeout)
	defer cancel()

	var err error
	if u.Role == uploads.Scheduler {
		err = s.code.StopPlugin(ctx, u)
	} else {
		err = s.UninstallPlugin(ctx, u)
	}
	if err != nil {
		s.scheduler.Log.Warn("failed to tear down a removed plugin; if workers still run it, run `gdask restart`",
			"plugin", u.Name, "error", err)
	}
}

// recognizeReturningPeer applies the uploads of the sessions that a registering peer belonged to.
func (s *Server) recognizeReturningPeer(p uploads.Peer) {
	s.continueSession(s.scheduler.Lifetime, func() []*uploads.Upload {
		s.scheduler.Loop.Session().Uploads().Recognize(p)
		return s.scheduler.Loop.Session().Uploads().AwaitedBy(p)
	})
}

// continueSession applies the uploads that choose returns on the loop. It waits only for Go
// scheduler plugins, so that they see the workers join. The others can be slow to start.
func (s *Server) continueSession(ctx context.Context, choose func() []*uploads.Upload) {
	l := s.scheduler.Loop
	var job installation
	err := l.Do(ctx, func() { job = s.enable(choose()) })
	if err != nil || len(job.uploads) == 0 {
		return
	}

	var first installation
	rest := installation{peers: job.peers}
	for _, u := range job.uploads {
		if u.Role == uploads.Scheduler && u.Go {
			first.uploads = append(first.uploads, u)
		} else {
			rest.uploads = append(rest.uploads, u)
		}
	}

	s.scheduler.Log.Warn("the previous session continues, so its uploaded files and plugins apply; " +
		"list them with `gdask uploads`")
	err = s.install(ctx, first)
	s.reportFailedInstallation(err)

	deliverEvents, err := s.code.QueueEvents(ctx, rest.uploads)
	s.reportFailedInstallation(err)
	l.Post(l.Session().AdmitNewWorkers)

	s.scheduler.Background.Go(func() {
		err := s.install(s.scheduler.Lifetime, rest)
		deliverEvents()
		s.reportFailedInstallation(err)
		l.Post(l.Session().EndInstallation)
	})
}

func (s *Server) reportFailedInstallation(err error) {
	if err != nil && s.scheduler.Lifetime.Err() == nil {
		s.scheduler.Loop.Post(func() { s.scheduler.Loop.Session().ReportLoss(err.Error()) })
	}
}
