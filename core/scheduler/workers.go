package scheduler

import (
	"context"
	"time"

	"github.com/gdask/gdask/core/scheduler/requests/operators"
	"github.com/gdask/gdask/core/scheduler/requests/workers"
	"github.com/gdask/gdask/core/scheduler/state"
)

// What a cluster that starts workers needs of its scheduler.

// SetPools lets clients see and scale the workers of the cluster. Without it they are told to start workers themselves.
func (s *Scheduler) SetPools(p Pools) { s.info.SetPools(p) }

// ConnectedWorker is a worker that is connected to the scheduler.
type ConnectedWorker struct {
	Name, Address string
	Pid           int
	Ready         bool // it accepts tasks and data
	Preparing     bool // it is not connected: its nanny sets up plugins
	MemoryLimit   int64
}

// Workers returns the workers that are connected, and a channel that is closed when there are others, or one has another status.
func (s *Scheduler) Workers(ctx context.Context) (workers []ConnectedWorker, changed <-chan struct{}, err error) {
	err = s.loop.Read(ctx, func() {
		changed = s.loop.WorkersChanged.Next()
		for _, w := range s.loop.Workers {
			workers = append(workers, ConnectedWorker{Name: w.Name, Address: w.Address, Pid: w.Registration.Pid, Ready: w.Status != "init" && w.Status != "",
				MemoryLimit: int64(w.Registration.MemoryLimit)})
		}
		for _, name := range s.loop.PreparingWorkers() {
			workers = append(workers, ConnectedWorker{Name: name, Preparing: true})
		}
	})
	return workers, changed, err
}

// CheapestToClose returns up to n of the workers with these names, those that are cheapest to close first. Among equals, they
// keep their order. Workers that cannot close without losing their state, such as one with an actor, are left out.
func (s *Scheduler) CheapestToClose(ctx context.Context, names []string, n int) ([]string, error) {
	return workers.CheapestToClose(s.info.NewCall(ctx), names, n)
}

// WorkerLogs returns the latest log lines of all workers, newest first, by address.
// Workers that do not answer before ctx ends are left out.
func (s *Scheduler) WorkerLogs(ctx context.Context) map[string][]string {
	return operators.WorkerLogs(s.info.NewCall(ctx)) //nolint:contextcheck // the call has it
}

// WorkerExited tells the scheduler how a worker process ended. Clients see that in the
// error of tasks that may have killed the worker. It may be called before or after the
// connection of the worker ends.
func (s *Scheduler) WorkerExited(e state.WorkerExit) { s.loop.Push(e) }

// RemoveWorker removes a worker whose machine is lost. Its connection could stay open for minutes, and its tasks would wait for it.
func (s *Scheduler) RemoveWorker(address string) {
	s.loop.Post(func() {
		if w := s.loop.Workers[address]; w != nil {
			s.loop.RemoveWorker(w, "its machine is lost")
		}
	})
}

// RetireWorkers closes workers, given by address or name, after they have finished their
// tasks and handed over data that only they hold. A worker stays when that is impossible,
// or when no data has moved within the timeout; kept has the reasons by the names of the workers.
func (s *Scheduler) RetireWorkers(ctx context.Context, workers []string, timeout time.Duration) (kept map[string]string, err error) {
	return s.requests.Retire(s.info.NewCall(ctx), workers, timeout) //nolint:contextcheck // the call has it
}

// PoolLoads tells the scheduler about the workers that the cluster can start, and returns the work that counts for each
// pool, in the same order. Tasks that only a worker of a pool can run wait for one, and do not fail.
func (s *Scheduler) PoolLoads(ctx context.Context, pools []state.WorkerPool) ([]state.PoolLoad, error) {
	return workers.PoolLoads(s.info.NewCall(ctx), pools)
}

// SkipRetirement makes retirement immediate from now on: when all workers close, no
// worker is left to take over data.
func (s *Scheduler) SkipRetirement() { s.requests.SkipRetirement.Store(true) }

// Assigned returns the first few unfinished tasks of each worker, by the address of the
// worker. It returns nil when ctx ends first.
func (s *Scheduler) Assigned(ctx context.Context) map[string][]string {
	tasks := map[string][]string{}
	err := s.loop.Do(ctx, func() {
		for address := range s.loop.Workers {
			keys := s.loop.Machine.Processing(address)
			for _, k := range keys[:min(len(keys), maxAssignedKeys)] {
				tasks[address] = append(tasks[address], k.String())
			}
		}
	})
	if err != nil {
		return nil
	}
	return tasks
}

// maxAssignedKeys is the number of tasks that Assigned names for each worker.
const maxAssignedKeys = 5

// RecordChange tells the history that somebody has changed the cluster without asking the scheduler.
func (s *Scheduler) RecordChange(e state.Changed) { s.loop.Push(e) }
