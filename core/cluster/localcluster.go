package cluster

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/acceptedwork"
	"github.com/gdask/gdask/sdk/security"
)

const (
	// closeTimeout is how long the workers and the scheduler have to shut down before
	// they are killed.
	closeTimeout = 30 * time.Second

	// workerLogsTimeout is how long Logs waits for worker logs.
	workerLogsTimeout = 5 * time.Second
)

// LocalCluster is a cluster whose scheduler runs in this process and whose workers run on
// this machine. It is safe for concurrent use. Call Close when done.
type LocalCluster struct{ *agent }

// Local starts a cluster and waits until all workers are ready. It returns an error if
// ctx is done first. If any component fails to start, the others are shut down. Programs
// that use worker processes must call [Main].
//
// If Scheduler.StateDirectory is set, the cluster keeps a journal there. After a crash or
// [LocalCluster.Suspend], Local continues from it, with the same name, port, tasks and
// pool sizes, and adopts the jobs that are still queued or running.
func Local(ctx context.Context, o LocalOptions) (*LocalCluster, error) {
	if err := o.useConfiguration(); err != nil {
		return nil, err
	}
	return LocalWithGroups(ctx, o, nil)
}

// LocalWithGroups is like [Local], but does not consult gdask's configuration. Unless groups is
// nil, they replace the pools in o.
func LocalWithGroups(ctx context.Context, o LocalOptions, groups *Groups) (*LocalCluster, error) {
	return startLocal(ctx, o, groups, workersPython{})
}

// StartCluster allows LocalOptions to be passed to gdask.NewClient. The cluster is closed
// when the client is closed.
func (o LocalOptions) StartCluster(ctx context.Context) (gdask.ClosableCluster, error) {
	c, err := Local(ctx, o)
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return c, nil
}

// Close waits for fire-and-forget tasks and batches, as [gdask.FireAndForget] describes. It
// stops the workers and then the scheduler, and kills anything still running 30 seconds later.
// Close deletes the journal, if there is one. Later calls wait for the first to finish.
func (c LocalCluster) Close() error {
	if err := acceptedwork.Finish(c); err != nil {
		return errors.Join(err, c.agent.Close())
	}
	return c.agent.Close()
}

// Close stops the cluster, whatever it is running.
func (a *agent) Close() error { return a.stop(false) }

// Suspend stops the cluster for a restart. Clients and the jobs of batch systems wait for
// the next cluster with the same state directory, which continues as it does after a
// crash. Workers on this machine exit. Suspend returns an error if the journal could not
// be written.
//
// Without a journal, Suspend is like Close, but does not wait for any task. Only the first
// call to either method takes effect.
func (c LocalCluster) Suspend() error {
	acceptedwork.Disown(c)
	return c.agent.Suspend()
}

// Suspend stops the cluster, and keeps its journal if it has one.
func (a *agent) Suspend() error { return a.stop(a.options.hasJournal()) }

// OnClose registers a function that releases something in the cluster's options, such as a log
// file. A later call of Close or Suspend runs it once the scheduler and workers have stopped.
func (a *agent) OnClose(release func(context.Context) error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.onClose = append(a.onClose, release)
}

// Done returns a channel that is closed when the scheduler stops, whether because of
// Close, a client's request or an idle timeout. The caller must still call Close.
func (a *agent) Done() <-chan struct{} { return a.scheduler.Done() }

// Name returns the cluster's name.
func (a *agent) Name() string { return a.options.Name }

// Status returns "created", "starting", "running", "closing", "closed" or "failed".
func (a *agent) Status() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.status
}

// SchedulerAddress returns the address that clients connect to, or "" if the cluster is closed.
func (a *agent) SchedulerAddress() string {
	if s := a.Status(); s != running && s != starting {
		return ""
	}
	return a.scheduler.Address()
}

// InProcessAddress returns an address at which clients in this process can reach the
// scheduler without a socket.
func (a *agent) InProcessAddress() string { return a.scheduler.InProcessAddress() }

// Security returns the certificates and token that clients need to connect.
func (a *agent) Security() security.Options { return a.options.Security.ForClients() }

// Transports returns the comm protocols available to clients in this program.
func (a *agent) Transports() *comm.Set { return a.options.Scheduler.Transports }

// DashboardLink returns the dashboard URL, or "" if there is no dashboard.
func (a *agent) DashboardLink() string { return a.scheduler.DashboardLink() }

// String returns a summary such as
//
//	LocalCluster(5f1a0c3e, 'tcp://127.0.0.1:41229', workers=4, threads=4, memory=7.76 GiB)
//
// Memory is omitted if it is unlimited.
func (a *agent) String() string {
	address := "<Not Connected>"
	if s := a.Status(); s != created && s != failed {
		address = a.scheduler.Address()
	}
	return describe("LocalCluster", a.options.Name, address, a.Pools(), machine.LocalCapacity().Memory)
}

// Logs returns the most recent lines of each log, newest first. The keys are "Cluster",
// "Scheduler" and the address of each worker that responds.
func (a *agent) Logs() map[string][]string {
	all := map[string][]string{"Cluster": a.log.Lines(), "Scheduler": a.scheduler.Logs()}
	ctx, cancel := context.WithTimeout(a.ctx, workerLogsTimeout)
	defer cancel()
	maps.Copy(all, a.scheduler.WorkerLogs(ctx))
	return all
}
