package operators

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/helper/acceptedwork"
	"github.com/gdask/gdask/sdk/helper/wait"
)

const (
	// noticeableWait is how long a request waits for the work to finish, before its caller tells the user.
	noticeableWait = time.Second

	// workerGrace is how long work must be stuck before that is reported, since a worker may be starting unannounced.
	workerGrace = 5 * time.Second

	// maxHold limits how long a request is held, even if graphs keep arriving.
	maxHold = 15 * time.Second

	minWorkCheck = 2 * time.Millisecond
	maxWorkCheck = 100 * time.Millisecond
)

// acceptedWork tells the owner of a cluster what closing it would drop.
func acceptedWork(c *request.Call) (any, error) {
	defer c.CancelOnDisconnect()()
	start := time.Now()
	lastProgress := start

	for delay := minWorkCheck; ; delay = min(2*delay, maxWorkCheck) {
		// This is read first, so that the report includes every graph that was complete by then.
		mayGrow := c.Loop.HasUnconfirmedGraphs()

		var r acceptedwork.Report
		var isFinal bool
		if err := c.Read(func(l *loop.Loop) { r, isFinal = l.Session().AcceptedWork() }); err != nil {
			return nil, err
		}

		var isDue bool
		switch {
		case r.Tasks == "", r.Problem != "" && isFinal:
			isDue = !mayGrow
		case r.Problem != "":
			isDue = time.Since(lastProgress) >= workerGrace
		default:
			lastProgress = time.Now()
			isDue = time.Since(start) >= noticeableWait
		}

		if isDue || !c.Bool("wait", false) || time.Since(start) >= maxHold {
			return message.NewResponse(message.OrderedMap{{"tasks", r.Tasks}, {"problem", r.Problem}, {"final", isFinal}}), nil
		}
		if err := wait.Sleep(c.Ctx, delay); err != nil {
			return nil, err
		}
	}
}
