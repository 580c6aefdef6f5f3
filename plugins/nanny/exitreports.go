package nanny

import (
	"context"
	"time"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
)

const (
	// reportTimeout limits the time to send one report to the scheduler.
	reportTimeout = 5 * time.Second

	// lastReportTimeout is how long Close waits for pending reports, since the scheduler
	// may be gone.
	lastReportTimeout = 500 * time.Millisecond
)

// ReportExit notifies the scheduler that a worker process has exited or is about to. It
// does not block. The report is dropped if the scheduler is unreachable.
func (n *Nanny) ReportExit(e worker.ExitReport) {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.exits = append(n.exits, e)
	if n.reported == nil {
		n.reported = make(chan struct{})
		go n.sendReports(n.reported) // Close waits for it
	}
}

// sendReports sends the pending reports in order, and closes reported when none are left.
func (n *Nanny) sendReports(reported chan struct{}) {
	defer close(reported)

	for {
		n.mu.Lock()
		if len(n.exits) == 0 {
			n.reported = nil
			n.mu.Unlock()
			return
		}

		e := n.exits[0]
		n.exits = n.exits[1:]
		n.mu.Unlock()

		ctx, cancel := context.WithTimeout(n.ctx, reportTimeout)
		if err := n.sendReport(ctx, e); err != nil {
			n.log.Debug("failed to report process exit to scheduler",
				"scheduler", n.settings.Scheduler, "pid", e.Pid, "error", err)
		}
		cancel()
	}
}

func (n *Nanny) sendReport(ctx context.Context, e worker.ExitReport) error {
	c, err := n.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()

	if !c.Peer().GDask {
		return nil // Dask's scheduler does not support this operation
	}

	m, err := wire.NewRequest("worker_exited",
		"address", e.Address,
		"pid", e.Pid,
		"code", e.Code,
		"signal", e.Signal,
		"out_of_memory", e.OOM,
		"last_log", e.LastLog,
		"expected", e.Expected,
		"cause", e.Cause,
		"reason", e.Reason,
	)
	if err != nil {
		return err
	}

	response, err := c.CallRaw(m)
	n.taskBlamed.Store(err == nil && response.Text() == wire.ExitBlamedOnTask)
	return err
}

// TakeTaskBlamed reports, once, whether the scheduler has blamed the last reported exit on a task.
func (n *Nanny) TakeTaskBlamed() bool { return n.taskBlamed.Swap(false) }

// awaitReports waits for pending reports to be sent.
func (n *Nanny) awaitReports() {
	n.mu.Lock()
	reported := n.reported
	n.mu.Unlock()

	if reported == nil {
		return
	}

	timeout := time.NewTimer(lastReportTimeout)
	defer timeout.Stop()

	select {
	case <-reported:
	case <-timeout.C:
		n.cancel()
		<-reported
	}
}
