package pool

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/clustermanager"
)

const (
	// rejoinTimeout is how long the worker of an adopted job has to reconnect before the pool
	// may stop it without moving its results. The scheduler waits equally long.
	rejoinTimeout = 30 * time.Second

	// ReconnectTime is how long a healthy worker needs to find a restarted scheduler.
	ReconnectTime = 5 * time.Second
)

// Jobs returns the number of the most recent job and the jobs that may exist. The caller
// must store them durably before it performs a [Submit], and pass them to [Restore] after
// a restart.
func (p *Pool) Jobs() (last int, jobs []record.Job) {
	for _, w := range p.workers {
		if w.stage == stageExited {
			continue
		}

		j := record.Job{ID: w.job.ID, Worker: w.number, Submitted: w.submitted, Ending: w.stage == stageStopping}
		if !w.started.IsZero() {
			j.Started = w.started.Unix()
		}
		jobs = append(jobs, j)
	}
	return p.jobs, jobs
}

// Restore continues the pool of an earlier process. It must be the first event.
//
// The pool submits nothing until the manager has listed its jobs. It then adopts those
// that are alive, replaces those that are gone, and cancels the ones it does not know. A
// job whose submission was not confirmed is submitted again with the same ID.
type Restore struct {
	Target  int
	LastJob int
	Jobs    []record.Job
	HasRun  bool // from [State]

	// Exited means that the jobs are known to have exited with the earlier process. Their
	// workers start again immediately, under the same names.
	Exited bool

	// ReservedNames lists names that workers outside the pool are about to reconnect with.
	ReservedNames []string
}

func (e Restore) apply(p *Pool) {
	p.jobs = e.LastJob
	p.hasRun = e.HasRun
	p.reservedNames = e.ReservedNames
	p.setTarget(e.Target, "cluster restarted")

	if !e.Exited {
		p.attempt = 1
		p.unlisted = true
		p.list.wanted = true
	}

	for _, j := range e.Jobs {
		if e.Exited && j.Ending {
			continue
		}

		w := &worker{
			name:   WorkerName(p.settings.Name, j.Worker),
			number: j.Worker,
			job:    clustermanager.JobStatus{ID: j.ID},
		}

		if !e.Exited {
			w.attempt = p.attempt
			w.submitted = j.Submitted
			w.restored = p.now

			if j.Started != 0 {
				w.started = time.Unix(j.Started, 0)
			}
			if j.Ending {
				w.stage = stageStopping
				w.reason = "cancelled before the cluster restarted"
			}
		}

		p.workers = append(p.workers, w)
		p.latest[w.name] = j.ID
	}

	slices.SortFunc(p.workers, func(a, b *worker) int { return cmp.Compare(a.number, b.number) })
}

// isAwaitingReconnect reports whether w's job is from before the restart and its worker has not
// connected since.
func (w *worker) isAwaitingReconnect() bool { return !w.restored.IsZero() && w.joined.IsZero() }

// awaitsWorkers reports whether workers that may hold results are still expected to reconnect.
func (p *Pool) awaitsWorkers() bool {
	return slices.ContainsFunc(p.workers, func(w *worker) bool {
		return w.isAwaitingReconnect() && w.stage == stageNeeded && (w.submitted || p.unlisted) && !p.hasWaited(w.restored, rejoinTimeout)
	})
}

// mayBeUnlisted reports whether w may be alive although it is not listed. Some managers
// cannot find the jobs of an earlier process, so only the worker itself can tell.
func (p *Pool) mayBeUnlisted(w *worker) bool {
	return w.isAwaitingReconnect() && w.stage == stageNeeded && p.now.Before(w.restored.Add(ReconnectTime))
}

// skipJobID makes sure that no new job gets the given ID. The manager has jobs that the
// pool does not know if the journal could not be written.
func (p *Pool) skipJobID(id string) {
	if n, err := strconv.Atoi(strings.TrimPrefix(id, jobPrefix)); err == nil {
		p.jobs = max(p.jobs, n)
	}
}
