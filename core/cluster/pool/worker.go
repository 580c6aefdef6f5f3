package pool

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/scaling"
)

// worker tracks a pool member from the decision to start it until its job finishes.
type worker struct {
	name   string
	number int
	job    clustermanager.JobStatus // last status from the manager; State is empty until then
	stage  stage
	reason string // why the worker is in its current stage

	attempt       int       // first Submit call that included it; 0 if none
	submitted     bool      // the manager confirmed the job
	listed        bool      // the in-flight List must include the job
	acceptedAt    time.Time // when the manager first listed the job
	started       time.Time // when the manager first reported the job as running
	receiving     time.Time // see Receiving; zero if never
	joined        time.Time // when it first connected to the scheduler; zero if never
	lost          time.Time // when it disconnected; zero while connected
	member        Member    // last state reported by the scheduler
	retryRetiring time.Time // earliest time to retry retirement
	cancelled     time.Time // when its job was last cancelled
	finishedAt    time.Time // when its job finished
	restored      time.Time // when it was restored; zero if its job had not started by then
	byStopAll     bool      // was in stage needed when stopAll stopped it

	rolloutMember
}

// stage is the pool's intended state for a worker.
type stage int

const (
	stageNeeded   stage = iota
	stageRetiring       // transferring its results
	stageDraining       // finishing its tasks and transferring its results, in a rollout
	stageStopping       // job is being cancelled
	stageExited         // job finished, but the scheduler still lists the worker
)

// connected reports whether the worker is connected to the scheduler.
func (w *worker) connected() bool { return !w.joined.IsZero() && w.lost.IsZero() }

// addWorker adds a worker with the lowest free number. Names still in use on the
// scheduler are skipped.
func (p *Pool) addWorker() {
	n := 0
	for i, w := range p.workers {
		for ; n < w.number; n++ {
			if p.isFree(n) {
				p.insertWorker(i, n)
				return
			}
		}
		n = w.number + 1
	}

	for !p.isFree(n) {
		n++
	}
	p.insertWorker(len(p.workers), n)
}

func (p *Pool) isFree(number int) bool {
	name := WorkerName(p.settings.Name, number)
	_, taken := p.connected[name]
	return !taken && !slices.Contains(p.reservedNames, name)
}

// jobPrefix precedes the number in a job's ID.
const jobPrefix = "job-"

func (p *Pool) insertWorker(index, number int) {
	p.jobs++
	w := &worker{
		name:   WorkerName(p.settings.Name, number),
		number: number,
		job:    clustermanager.JobStatus{ID: jobPrefix + strconv.Itoa(p.jobs)},
	}
	p.workers = slices.Insert(p.workers, index, w)
	p.latest[w.name] = w.job.ID
}

// JobOf returns the ID of a worker's latest job, even a finished one, or "" if there was none.
func (p *Pool) JobOf(name string) string { return p.latest[name] }

// LatestJobs returns the set of IDs that JobOf can return.
func (p *Pool) LatestJobs() map[string]bool { return setOf(slices.Collect(maps.Values(p.latest))) }

// WorkerName returns the name of a worker in the named pool.
func WorkerName(pool string, number int) string {
	if pool == "" {
		return strconv.Itoa(number)
	}
	return pool + "-" + strconv.Itoa(number)
}

func (p *Pool) remove(w *worker) {
	p.workers = slices.DeleteFunc(slices.Clone(p.workers), func(x *worker) bool { return x == w })
}

// find returns the named worker, or nil.
func (p *Pool) find(name string) *worker {
	for _, w := range p.workers {
		if w.name == name {
			return w
		}
	}
	return nil
}

func (e Connected) apply(p *Pool) {
	p.connected = make(map[string]Member, len(e.Workers))
	p.preparing = map[string]bool{}

	for _, m := range e.Workers {
		if !m.Preparing {
			p.connected[m.Name] = m
		}
		if !m.Ready {
			p.preparing[m.Name] = true
		}
	}

	for _, w := range p.workers {
		p.updateMember(w)
	}
}

// updateMember updates a worker's connection state.
func (p *Pool) updateMember(w *worker) {
	m, ok := p.connected[w.name]
	switch {
	case ok && m.Ready && (!p.settings.Supervised || !w.started.IsZero()):
		if w.joined.IsZero() {
			w.joined = p.now
			p.noteJoin(w)
			if !w.outdated {
				p.rollout.started = true
				p.rollout.failures = 0
			}
			if w.stage == stageStopping && w.cancelled.IsZero() && !p.closing {
				// If it is surplus, it must now be retired first.
				w.stage = stageNeeded
				w.reason = ""
			}
			p.log(Info, "worker %s joined at %s", w.name, m.Address)
		}

		if m.Disconnected && !w.member.Disconnected {
			JobsChanged{}.apply(p) // the end of its job would end the scheduler's wait
		}

		w.member = m
		w.lost = time.Time{}
		w.submitted = true

	case w.connected():
		w.lost = p.now
		JobsChanged{}.apply(p) // the job has probably finished
	}

	if w.stage == stageExited && !ok {
		p.remove(w)
	}
}

// State is a snapshot of a pool.
type State struct {
	Target int

	// InQueue is the number of workers queued in the manager's backend.
	InQueue   int
	Workers   []scaling.Worker // ordered by number
	Decisions []scaling.Decision

	// StartProblem explains why workers fail to start. The pool keeps retrying unless
	// Paused is set.
	StartProblem string
	Paused       bool
	ReadingLog   bool // StartProblem is about to get the failed job's output
	Revivals     int  // see Revive

	// Rejected means that several submissions in a row have failed. The pool keeps retrying, but
	// callers should stop waiting for it.
	Rejected bool

	// BackingOff is like Rejected, for workers that keep failing in a pool that has had some.
	BackingOff bool

	// HostProblem names the hosts on which workers fail to start, while some run on others. StartsElsewhere means
	// that there are such hosts, and that workers are still starting on others.
	HostProblem     string
	StartsElsewhere bool

	// HasRun means that a worker has joined. The caller stores it for [Restore].
	HasRun bool

	// WaitReason tells users whose tasks have no worker what the pool is waiting for. It is
	// empty while workers start normally.
	WaitReason string

	// ScaleDownProblem explains why surplus workers cannot be removed.
	ScaleDownProblem string

	// ManagerProblem describes a failing call to the manager.
	ManagerProblem string

	// Recovering means that the workers of adopted jobs are still reconnecting.
	Recovering bool

	Rollout Rollout
}

// State returns a snapshot of the pool.
func (p *Pool) State() State {
	s := State{
		Target:           p.target,
		Decisions:        slices.Clone(p.decisions),
		StartProblem:     cmp.Or(p.rejection.text, p.failure.text),
		Paused:           p.failure.paused,
		ReadingLog:       p.readLog.busy,
		Revivals:         p.revivals,
		Rejected:         p.rejection.count >= maxFailures,
		BackingOff:       !p.failure.paused && p.failure.summary != "",
		HasRun:           p.hasRun,
		WaitReason:       p.waitReason(),
		ScaleDownProblem: p.scaleDownProblem,
		ManagerProblem:   cmp.Or(p.problems.list, p.problems.cancel),
		Recovering:       p.awaiting,
		Rollout:          p.rollout.Rollout,
	}

	for _, w := range p.workers {
		v := w.view()
		if p.settings.Supervised && v.State == scaling.Queued {
			v.State = scaling.Starting
		} else if w.stage == stageNeeded && w.isQueued() {
			s.InQueue++
		}
		s.Workers = append(s.Workers, v)
	}

	p.describeBadHosts(&s)
	return s
}

func (w *worker) view() scaling.Worker {
	v := scaling.Worker{
		Name:        w.name,
		Job:         w.job.ID,
		State:       scaling.Queued,
		Reason:      w.reason,
		Address:     w.member.Address,
		Host:        w.job.Host,
		Pid:         w.member.Pid,
		MemoryLimit: w.member.MemoryLimit,
	}

	switch {
	case w.stage == stageRetiring || w.stage == stageDraining:
		v.State = scaling.Retiring
	case w.stage == stageStopping || w.stage == stageExited:
		v.State = scaling.Closing
	case w.connected():
		v.State = scaling.Running
	case !w.joined.IsZero():
		v.State = scaling.Starting
		v.Reason = "connection lost; the process may be restarting"
	case w.isAwaitingReconnect() && !w.started.IsZero():
		v.State = scaling.Starting
		v.Reason = "has not reconnected since the cluster restarted"
	case w.job.State == clustermanager.Running, w.job.State == clustermanager.Starting:
		v.State = scaling.Starting
	}

	if v.Reason == "" && w.joined.IsZero() && !w.receiving.IsZero() {
		v.Reason = "receiving and starting the Python that the cluster sends"
	}
	if v.Reason == "" && (w.isQueued() || w.job.State != clustermanager.Queued) {
		v.Reason = w.job.Reason
	}

	return v
}

// isQueued reports whether the worker is queued in the manager's backend. Its job may
// have started since the last List.
func (w *worker) isQueued() bool { return w.job.State == clustermanager.Queued && !w.connected() }
