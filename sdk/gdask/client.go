package gdask

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// closeTimeout limits how long [Client.Close] takes.
const closeTimeout = 30 * time.Second

// ClientOptions configures a [Client]. The zero value uses the defaults.
type ClientOptions struct {
	// Name is included in the client's ID. It defaults to the name of the executable.
	Name string

	// NotDefault prevents [DefaultClient] from returning this client.
	NotDefault bool

	// Weight is the program's share of the threads relative to other programs whose tasks
	// have the same priority. The default is 1; a program with weight 2 gets twice as much.
	Weight float64

	// Timeout limits how long NewClient waits to connect. The default is 30 seconds.
	Timeout time.Duration

	// ReconnectTimeout is how long the client tries to reconnect to a lost scheduler
	// before failing its futures. The default is 5 minutes if the scheduler has a journal,
	// as `gdask scheduler` does, and otherwise 30 seconds. If negative, futures fail immediately.
	ReconnectTimeout time.Duration

	// DirectToWorkers chooses the route for results, scattered values and actor calls, like
	// Dask's direct_to_workers. With new(false), the client connects only to the scheduler.
	// With new(true), it always dials the workers. If nil, it finds out whether it can reach
	// them, and uses the scheduler while it cannot.
	DirectToWorkers *bool

	// SchedulerFile is the path of a file that contains the scheduler's address, along
	// with the cluster's token and certificates. It is written by a scheduler started
	// with --scheduler-file, or by [Admin.WriteSchedulerFile]. NewClient waits up to
	// Timeout for the file to appear.
	SchedulerFile string

	// LargeGraphBytes is the size at which the client warns that large arguments should
	// be scattered instead. The default is 10,000,000 bytes; a negative value disables
	// the warning. The number of tasks does not count toward the size. No warning is
	// issued if the client and workers share a process, because nothing is encoded.
	LargeGraphBytes int64

	// Executables lists builds of this program for other operating systems or
	// architectures. Workers on those platforms need them to run the program's functions.
	Executables []string

	// Security holds the certificates and token for the cluster. Unset fields are filled
	// in from the cluster that NewClient was given or started, or from the scheduler
	// file. It can be left empty for clusters run by the same user on the same machine,
	// whose credentials NewClient finds automatically.
	//
	// Otherwise, the token defaults to GDASK_TOKEN, GDASK_TOKEN_FILE or the current
	// user's token, and the certificates default to Dask's environment variables:
	// DASK_DISTRIBUTED__COMM__TLS__CA_FILE, and CLIENT__CERT and CLIENT__KEY with the
	// same prefix.
	//
	// With the cluster's [security.ReadOnlyToken], the client can only use the [Admin]
	// methods that report status, history, errors and logs. Everything else fails with an
	// error that matches fs.ErrPermission.
	Security security.Options

	// Transports lists additional comm protocols that the client can use, such as those
	// created by comm.NewTransport. Each replaces any existing transport of the same
	// name. Protocols installed as plugins on this machine need not be listed.
	Transports []comm.Transport

	// Logger receives warnings, for example about a lost connection or a large graph. If
	// nil, warnings are written to stderr.
	Logger hclog.Logger

	// Stdout and Stderr receive the output of [Print] and [Warn] calls in tasks. If nil,
	// os.Stdout and os.Stderr are used; use io.Discard to drop the output.
	//
	// If the cluster is remote and its workers are other programs, Stderr also receives
	// anything else this client's tasks print, for example with fmt.Println. That output
	// is forwarded in whole lines, prefixed with the worker's name, at up to 1 MiB per
	// second per worker. A line that is a JSON object gets a "worker" field instead.
	Stdout, Stderr io.Writer
}

// A Client is a connection to a scheduler, used to submit tasks. It is safe for
// concurrent use by multiple goroutines.
type Client struct {
	client          *client.Client
	ownCluster      ClosableCluster // cluster that Close shuts down, or nil
	cluster         Cluster         // cluster the client was created from, or nil
	parentTask      wire.Key        // task that created the client, or ""
	afterClose      func()          // may be nil
	options         *Options        // set by Annotate and useSetup, or nil
	setup           string          // set by useSetup, or ""
	printing        *printing       // prints task output; nil for clients inside tasks
	largeGraphBytes int64           // see warnIfLarge
	logger          hclog.Logger
	closeOnce       *sync.Once
}

// newClient returns an unconnected client.
func newClient(o ClientOptions) *Client {
	c := &Client{
		largeGraphBytes: cmp.Or(o.LargeGraphBytes, defaultLargeGraph),
		logger:          o.Logger,
		closeOnce:       new(sync.Once),
	}
	if c.logger == nil {
		c.logger = logs.NewOutput(hclog.LoggerOptions{Name: "gdask", Level: hclog.Warn, Output: os.Stderr})
	}
	return c
}

// NewClient connects to a cluster. Its arguments are optional and may appear in any
// order:
//
//   - a string, the scheduler's address, such as "tcp://10.0.0.1:8786"
//   - a [Cluster] to connect to, such as a *cluster.LocalCluster
//   - a [ClusterStarter], such as cluster.LocalOptions or clusterconfig.File("cluster.yaml"),
//     to start a cluster that is closed with the client
//   - [ClientOptions], which may specify a scheduler file instead of an address
//   - the result of [Setup.With], which prepares each worker process for the client's tasks
//
// If the arguments do not identify a cluster, NewClient takes the address from the
// GDASK_SCHEDULER_ADDRESS or DASK_SCHEDULER_ADDRESS environment variable, or from the
// scheduler file named by GDASK_SCHEDULER_FILE. If none of these is set, it starts a
// local cluster that is closed with the client. This requires that main start by calling
// Main from package core/cluster.
//
// The context applies only to starting the cluster and connecting. The client remains
// open until Close is called.
func NewClient(ctx context.Context, args ...any) (*Client, error) {
	if hosting.ProgramHostRequested() {
		return nil, errors.New("gdask: NewClient called before Main in a process that a worker started to run this " +
			"program's functions; call gdask.Main or cluster.Main first in main, and create clients in the " +
			"function passed to it")
	}
	if err := CheckFunctions(); err != nil {
		return nil, err
	}

	target, err := parseTarget(args)
	if err != nil {
		return nil, err
	}

	c := newClient(target.options)
	c.cluster = target.cluster
	c.useSetup(target.setup)

	address := target.address
	if address == "" && target.cluster == nil && target.options.SchedulerFile == "" {
		if target.starter == nil {
			if target.starter, err = localClusters.getStarter(); err != nil {
				return nil, err
			}
		}

		if c.ownCluster, err = target.starter.StartCluster(ctx); err != nil {
			return nil, err
		}
		c.cluster = c.ownCluster
	}

	if c.cluster != nil {
		address = c.cluster.SchedulerAddress()
		if address == "" {
			return nil, fmt.Errorf("gdask: cluster %v is not running; start it first", c.cluster)
		}
	}

	if err := c.dial(ctx, address, target.options); err != nil {
		if c.ownCluster != nil {
			err = errors.Join(err, c.ownCluster.Close())
		}
		return nil, err
	}

	if !target.options.NotDefault {
		openClients.add(c)
	}

	return c, nil
}

func (c *Client) dial(ctx context.Context, address string, o ClientOptions) error {
	transports, err := localClusters.getTransports()
	if err != nil {
		return err
	}

	if cluster, ok := c.cluster.(ClusterWithTransports); ok && cluster.Transports() != nil {
		transports = cluster.Transports()
	}
	if transports, err = transports.With(o.Transports...); err != nil {
		return fmt.Errorf("gdask: ClientOptions.Transports: %w", err)
	}

	if o.Timeout == 0 {
		o.Timeout = 30 * time.Second
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()

	target := cmp.Or(o.SchedulerFile, address)
	stopWarning := logs.WhenSlow(min(3*time.Second, o.Timeout/10), func() {
		c.logger.Warn("still waiting for the scheduler; check that it is running and the address is correct",
			"address", target, "trying-for", o.Timeout)
	})
	defer stopWarning()

	for _, path := range o.Executables {
		if err := program.ProvideOtherBuild(path); err != nil {
			return fmt.Errorf("gdask: ClientOptions.Executables: %w", err)
		}
	}

	for {
		err := c.connect(ctx, transports, address, o)
		if err == nil {
			break
		}
		if !errors.Is(err, schedulerfile.ErrReplaced) {
			return err
		}
	}

	// A read-only client has no tasks whose output it could print.
	if c.isReadOnly() {
		c.client.WatchCluster(ctx)
		return nil
	}

	stdout := cmp.Or(o.Stdout, io.Writer(os.Stdout))
	stderr := cmp.Or(o.Stderr, io.Writer(os.Stderr))
	if err := c.startPrinting(ctx, stdout, stderr); err != nil {
		return errors.Join(err, c.client.Close(ctx))
	}

	c.client.WatchCluster(ctx)
	return nil
}

// connect locates the scheduler and connects to it. It returns schedulerfile.ErrReplaced
// if a new scheduler takes over in the meantime.
func (c *Client) connect(ctx context.Context, transports *comm.Set, address string, o ClientOptions) error {
	scheduler, err := c.findScheduler(ctx, address, o)
	if err != nil {
		return fmt.Errorf("gdask: %w", err)
	}
	if transports, err = transports.WithSecurity(scheduler.Security, security.Client); err != nil {
		return fmt.Errorf("gdask: ClientOptions.Security: %w", err)
	}

	inProcessAddress := ""
	if cluster, ok := c.cluster.(ClusterInProcess); ok {
		inProcessAddress = cluster.InProcessAddress()
	}

	dial := client.Dial
	if transports.Access().ReadOnly() {
		dial = client.DialReadOnly
	}

	dialCtx, stop := scheduler.UntilReplaced(ctx)
	c.client, err = dial(dialCtx, scheduler.Address, client.Settings{
		Transports:       transports,
		InProcessAddress: inProcessAddress,
		Name:             cmp.Or(o.Name, filepath.Base(os.Args[0])),
		ReconnectTimeout: o.ReconnectTimeout,
		SchedulerFile:    o.SchedulerFile,
		Weight:           o.Weight,
		DirectToWorkers:  o.DirectToWorkers,
		Logger:           c.logger,
		Report:           func(text string) { c.logger.Warn(text) },
		CallsRefused:     c.logRefusedCalls,
		Rejected:         c.logRejection,
		ResultReused:     c.logReusedResult,
	})
	stop()

	switch {
	case err == nil:
		return nil
	case errors.Is(context.Cause(dialCtx), schedulerfile.ErrReplaced):
		return schedulerfile.ErrReplaced
	case errors.Is(err, context.DeadlineExceeded):
		return schedulerfile.Unreachable(scheduler.Path, err)
	}

	return err
}

// isReadOnly reports whether the client connected with the read-only token.
func (c *Client) isReadOnly() bool {
	_, readOnly := errors.AsType[*security.ReadOnlyError](c.client.Err())
	return readOnly
}

// connectionTarget holds the parsed arguments of NewClient.
type connectionTarget struct {
	address string
	cluster Cluster
	starter ClusterStarter
	options ClientOptions
	setup   []byte
}

func parseTarget(args []any) (connectionTarget, error) {
	var target connectionTarget
	sources := 0 // arguments that identify a cluster
	for _, arg := range args {
		switch arg := arg.(type) {
		case string:
			target.address = strings.TrimSpace(arg)
			if target.address == "" {
				return target, errors.New("gdask: empty address passed to NewClient; omit it to start a local cluster")
			}
			sources++
		case ClusterStarter:
			target.starter = arg
			sources++
		case ClientOptions:
			target.options = arg
			if !(arg.Weight >= 0) || math.IsInf(arg.Weight, 1) {
				return target, fmt.Errorf("gdask: ClientOptions.Weight is %v: must be a positive, finite number, or 0 "+
					"for the default of 1", arg.Weight)
			}
		case SetupValue:
			if arg.err != nil {
				return target, arg.err
			}
			if target.setup != nil {
				return target, errors.New("gdask: NewClient accepts only one setup; combine the values in a struct")
			}
			target.setup = arg.call
		case Cluster:
			target.cluster = arg
			sources++
		default:
			return target, fmt.Errorf("gdask: invalid NewClient argument of type %T: must be an address, a cluster, "+
				"cluster.LocalOptions or ClientOptions, or come from Setup.With", arg)
		}
	}

	if target.options.SchedulerFile != "" {
		sources++
	}

	if sources > 1 {
		return target, errors.New("gdask: NewClient accepts only one of an address, a cluster, cluster options or " +
			"a scheduler file")
	}

	if sources == 0 {
		target.address, target.options.SchedulerFile = schedulerfile.FromEnvironment(os.Getenv)
	}

	return target, nil
}

// Close closes the client, and also the cluster if NewClient started it. Pending futures
// fail with [ErrClosed]. Closing the client takes at most 30 seconds. The cluster first finishes
// its fire-and-forget tasks and batches; see [FireAndForget]. Subsequent calls do nothing.
//
//nolint:contextcheck,nolintlint // Close has its own timeout; the linter flags it based on its callers
func (c *Client) Close() error {
	var err error
	c.closeOnce.Do(func() {
		openClients.remove(c)

		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()

		err = c.client.Close(ctx)
		c.printing.wait()
		if c.ownCluster != nil {
			err = errors.Join(err, c.ownCluster.Close())
		}

		if c.afterClose != nil {
			c.afterClose()
		}
	})

	return err
}

// ID returns the ID that identifies the client to the scheduler.
func (c *Client) ID() string { return c.client.ID() }

// SchedulerAddress returns the scheduler's address.
func (c *Client) SchedulerAddress() string { return c.client.Address() }

// Cluster returns the cluster that NewClient was given or started, or nil if the client
// was created from an address.
func (c *Client) Cluster() Cluster { return c.cluster }

// DashboardLink returns the URL of the scheduler's dashboard, or "" if it has none.
func (c *Client) DashboardLink() string {
	if l, ok := c.cluster.(interface{ DashboardLink() string }); ok {
		return l.DashboardLink()
	}
	return c.client.Info().DashboardLink
}

// Retry reruns failed tasks, along with any dependencies that caused them to fail.
func (c *Client) Retry(ctx context.Context, fs ...AnyFuture) error {
	return c.client.Retry(ctx, taskKeys(fs))
}

// WaitForWorkers blocks until at least n workers are running.
func (c *Client) WaitForWorkers(ctx context.Context, n int) error {
	return c.client.WaitForWorkers(ctx, n)
}

// String returns a summary such as
//
//	<Client: 'tcp://127.0.0.1:41229' processes=4 threads=4, memory=7.76 GiB>
//
// The numbers may be a few seconds out of date.
func (c *Client) String() string {
	info := c.client.Info()
	text := fmt.Sprintf("<Client: '%s' processes=%d threads=%d", c.client.Address(), info.Workers, info.Threads)
	if info.Memory > 0 {
		text += ", memory=" + units.FormatBytes(info.Memory)
	}
	return text + ">"
}

// openClients holds the candidates for [DefaultClient], oldest first.
var openClients clientList

type clientList struct {
	mu   sync.Mutex
	open []*Client
}

func (cs *clientList) add(c *Client) {
	cs.mu.Lock()
	cs.open = append(cs.open, c)
	cs.mu.Unlock()
}

func (cs *clientList) remove(c *Client) {
	cs.mu.Lock()
	cs.open = slices.DeleteFunc(cs.open, func(o *Client) bool { return o.client == c.client })
	cs.mu.Unlock()
}

// reportRefusedCalls logs any unreported rejected calls. It runs at exit, since the
// program may not have closed its clients.
func (cs *clientList) reportRefusedCalls() {
	cs.mu.Lock()
	clients := slices.Clone(cs.open)
	cs.mu.Unlock()

	for _, c := range clients {
		c.client.ReportRefusedCalls()
	}
}

// defaultSetup returns the setup of the default client, for calls whose client is not known yet.
func (cs *clientList) defaultSetup() string {
	cs.mu.Lock()
	defer cs.mu.Unlock()

	if len(cs.open) == 0 {
		return ""
	}
	return cs.open[len(cs.open)-1].setup
}

// DefaultClient returns the most recently created client that is still open, ignoring
// those with ClientOptions.NotDefault set. It returns an error if there is none.
func DefaultClient() (*Client, error) {
	openClients.mu.Lock()
	defer openClients.mu.Unlock()

	if n := len(openClients.open); n > 0 {
		return openClients.open[n-1], nil
	}
	return nil, errors.New("gdask: no open client; create one with NewClient")
}
