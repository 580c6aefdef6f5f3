package scheduler

import (
	"context"
	"time"

	"github.com/gdask/gdask/core/scheduler/requests/operators"
	"github.com/gdask/gdask/core/scheduler/requests/workers"
	"github.com/gdask/gdask/core/scheduler/state"
)

// This file contains the methods used by clusters that manage their own workers.

// SetPools lets clients list and scale the cluster's worker pools. If it is not called,
// such requests fail with a hint to start workers manually.
func (s *Scheduler) SetPools(p Pools) { s.info.SetPools(p) }

// ConnectedWorker describes a worker that is connected to the scheduler.
type ConnectedWorker struct {
	Name, Address string
	Pid           int
	Ready         bool // accepting tasks and data
	Preparing     bool // not connected yet; its nanny is setting up plugins
	MemoryLimit   int64
	Disconnected  bool // its connection broke, and the scheduler is waiting for it
}

// Workers returns the connected workers and a channel that is closed when a worker joins,
// leaves or changes status.
func (s *Scheduler) Workers(ctx context.Context) (workers []ConnectedWorker, changed <-chan struct{}, err error) {
	err = s.loop.Read(ctx, func() {
		changed = s.loop.PeersChanged()

		for w := range s.loop.Session().Workers() {
			workers = append(workers, ConnectedWorker{
				Name:         w.Name,
				Address:      w.Address,
				Pid:          w.Registration.Pid,
				Ready:        w.Duty() != state.Starting,
				MemoryLimit:  int64(w.Registration.MemoryLimit),
				Disconnected: w.Disconnected(),
			})
		}

		for _, name := range s.loop.Session().PreparingWorkers() {
			workers = append(workers, ConnectedWorker{Name: name, Preparing: true})
		}
	})
	return workers, changed, err
}

// CheapestToClose returns up to n of the named workers, sorted by the cost of closing
// them. The sort is stable. Workers that would lose state if closed, such as those
// hosting an actor, are omitted.
func (s *Scheduler) CheapestToClose(ctx context.Context, names []string, n int) ([]string, error) {
	return workers.CheapestToClose(s.info.NewCall(ctx), names, n)
}

// WorkerLogs returns the most recent log lines of each worker, newest first, keyed by
// address. Workers that do not respond before ctx is done are omitted.
func (s *Scheduler) WorkerLogs(ctx context.Context) map[string][]string {
	return operators.WorkerLogs(s.info.NewCall(ctx)) //nolint:contextcheck // the call carries ctx
}

// WorkerExited records how a worker process exited. The information is included in the
// errors of tasks that may have killed the worker. It may be called before or after the
// worker's connection closes.
func (s *Scheduler) WorkerExited(e state.WorkerExit) { s.loop.Push(e) }

// RemoveWorker removes a worker whose machine was lost. Otherwise its connection could
// stay open for minutes, stalling its tasks.
func (s *Scheduler) RemoveWorker(address string) {
	s.loop.Post(func() {
		if w := s.loop.Session().Worker(address); w != nil {
			s.loop.Session().RemoveWorker(w, "machine lost")
		}
	})
}

// RetireWorkers closes the given workers, identified by address or name, once they have
// finished their tasks and handed off any data with no other replica. A worker is kept if
// that is impossible or if no data moves within the timeout; kept maps the names of those
// workers to the reason.
func (s *Scheduler) RetireWorkers(
	ctx context.Context, workers []string, timeout time.Duration,
) (kept map[string]string, err error) {
	return s.requests.Retire(s.info.NewCall(ctx), workers, timeout) //nolint:contextcheck // the call carries ctx
}

// PoolLoads registers the pools from which the cluster can start workers and returns the
// load on each, in the same order. Tasks that can run only on a pool's workers wait for
// one instead of failing.
func (s *Scheduler) PoolLoads(ctx context.Context, pools []state.WorkerPool) ([]state.PoolLoad, error) {
	return workers.PoolLoads(s.info.NewCall(ctx), pools)
}

// SkipRetirement makes all future retirements immediate. It is used when all workers are
// closing, so none is left to take over data.
func (s *Scheduler) SkipRetirement() { s.requests.SkipRetirement.Store(true) }

// Assigned returns the first few unfinished tasks of each worker, keyed by worker
// address. It returns nil if ctx is done first.
func (s *Scheduler) Assigned(ctx context.Context) map[string][]string {
	tasks := map[string][]string{}
	err := s.loop.Do(ctx, func() {
		for w := range s.loop.Session().Workers() {
			keys := s.loop.Machine().Processing(w.Address)
			for _, k := range keys[:min(len(keys), maxAssignedKeys)] {
				tasks[w.Address] = append(tasks[w.Address], k.String())
			}
		}
	})
	if err != nil {
		return nil
	}
	return tasks
}

// maxAssignedKeys is the maximum number of tasks that Assigned returns per worker.
const maxAssignedKeys = 5

// RecordChange records in the history a cluster change that did not go through the scheduler.
func (s *Scheduler) RecordChange(e state.Changed) { s.loop.Push(e) }
