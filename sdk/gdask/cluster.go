package gdask

import (
	"context"
	"errors"
	"os"
	"sync"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/transports"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// A Cluster is a cluster that clients can connect to, such as a LocalCluster from package
// core/cluster.
type Cluster interface {
	// SchedulerAddress returns the address that clients connect to, or "" if the cluster
	// is not running.
	SchedulerAddress() string
}

// A SecureCluster is a Cluster that supplies credentials to its clients.
type SecureCluster interface {
	Cluster

	// Security returns the certificates and token that clients should use.
	Security() security.Options
}

// A ClusterWithTransports is a Cluster that supplies its own comm protocols, such as
// those provided by plugins, which may not be available to the program's other clients.
type ClusterWithTransports interface {
	Cluster
	Transports() *comm.Set
}

// A ClusterInProcess is a Cluster whose scheduler runs in the current process, so clients
// can reach it without a socket.
type ClusterInProcess interface {
	Cluster

	// InProcessAddress returns the address for clients in this process, or "" if they
	// should use the regular address.
	InProcessAddress() string
}

// A ClosableCluster is a Cluster that [Client.Close] can shut down.
type ClosableCluster interface {
	Cluster
	Close() error
}

// A ClusterStarter starts a cluster for a single client. It is implemented by
// LocalOptions in package core/cluster.
type ClusterStarter interface {
	// StartCluster starts the cluster and blocks until it is ready.
	StartCluster(ctx context.Context) (ClosableCluster, error)
}

// localClusters holds the arguments passed to [UseLocalClusters].
var localClusters localClusterSupport

type localClusterSupport struct {
	mu         sync.Mutex
	starter    ClusterStarter
	transports *comm.Set
}

// UseLocalClusters sets the starter that [NewClient] uses when given no address, and the
// transports that clients connect with. It is called by Main in package core/cluster;
// without that call, a program does not link in the scheduler.
func UseLocalClusters(starter ClusterStarter, transports *comm.Set) {
	localClusters.mu.Lock()
	defer localClusters.mu.Unlock()
	localClusters.starter = starter
	localClusters.transports = transports
}

func (l *localClusterSupport) getStarter() (ClusterStarter, error) {
	if hosting.IsProgramHost() {
		return nil, errors.New("gdask: NewClient called without an address, but a function running on a worker cannot " +
			"start a cluster; use TaskClient with the function's context, or pass a scheduler address")
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	if l.starter == nil {
		return nil, errors.New("gdask: NewClient called without an address; pass a scheduler address, set " +
			"GDASK_SCHEDULER_ADDRESS, or call cluster.Main (package core/cluster) first in main to enable local " +
			"clusters; in tests, use func TestMain(m *testing.M) { cluster.RunTests(m) }")
	}
	return l.starter, nil
}

func (l *localClusterSupport) getTransports() (*comm.Set, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.transports == nil {
		var err error
		if l.transports, err = transports.Default(); err != nil {
			return nil, err
		}
	}
	return l.transports, nil
}

// FindScheduler returns the scheduler's address. If file is not empty, FindScheduler
// waits until that scheduler file exists and is complete, then reads the address from it.
// Otherwise it uses getenv to look up GDASK_SCHEDULER_ADDRESS, DASK_SCHEDULER_ADDRESS, or
// the scheduler file named by GDASK_SCHEDULER_FILE, and returns "" if none of them is
// set.
func FindScheduler(ctx context.Context, file string, getenv func(name string) string) (string, error) {
	f, err := schedulerfile.Locate(ctx, "", file, getenv)
	if err != nil {
		return "", err
	}
	return f.Address, nil
}

// findScheduler returns the scheduler's address and the credentials needed to connect to it.
func (c *Client) findScheduler(ctx context.Context, address string, o ClientOptions) (*schedulerfile.File, error) {
	if secure, ok := c.cluster.(SecureCluster); ok {
		return &schedulerfile.File{Address: address, Security: o.Security.WithDefaults(secure.Security())}, nil
	}

	f, err := schedulerfile.Locate(ctx, address, o.SchedulerFile, os.Getenv)
	if err != nil {
		return nil, err
	}

	environment := security.Options{}.WithEnvironment(os.Getenv).WithClientCertificate(os.Getenv)
	f.Security = o.Security.WithDefaults(f.ForClient(environment))
	return f, nil
}
