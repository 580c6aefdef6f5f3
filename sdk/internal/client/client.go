// Package client implements the client side of the wire protocol. It submits tasks,
// tracks the state of their keys, and fetches results from the workers that hold them.
//
// It treats calls and results as opaque bytes and knows nothing about Go functions or
// types. A [Client] is safe for concurrent use by multiple goroutines.
package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/actor"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/acceptedwork"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/internal/lease"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/route"
)

// Settings configures a Client. Only Transports is required.
type Settings struct {
	// Transports holds the comm protocols that the client may dial, along with its
	// certificates and token.
	Transports *comm.Set

	// InProcessAddress, if not empty, reaches the same scheduler without a socket because
	// it runs in this process. Values are still encoded, since its workers may run
	// elsewhere.
	InProcessAddress string

	// Name, if not empty, is included in the client's ID.
	Name string

	// Worker is the address of the worker whose task created the client, or "" outside
	// tasks. The scheduler closes the client's session if that worker is lost.
	Worker string

	// Task is the task that created the client, if any. It holds the locks whose context has no task.
	Task lease.Task

	// Locate, if not nil, returns the scheduler's current address. It takes the place of a scheduler file in tasks.
	Locate func() string

	// Weight is the client's share of the threads relative to other clients. Zero means 1.
	Weight float64

	// Logger receives warnings about the connection. If nil, they are discarded.
	Logger hclog.Logger

	// Wire holds the connection limits.
	Wire wire.Settings

	// Heartbeat is the heartbeat interval until the scheduler requests a different one.
	// The default is 5 seconds.
	Heartbeat time.Duration

	// MissedHeartbeats is the number of unanswered heartbeats that the client tolerates
	// before closing the connection. The default is 4.
	MissedHeartbeats int

	// ReconnectTimeout is how long the client tries to reconnect to a lost scheduler
	// before failing its futures. The default is 5 minutes if the scheduler has a journal
	// or announced a restart, and otherwise 30 seconds. A negative value disables reconnecting.
	ReconnectTimeout time.Duration

	// FetchCheckInterval is how often a client that is waiting for data from a worker
	// checks with the scheduler that the worker still has it. The default is 2 seconds.
	FetchCheckInterval time.Duration

	// SchedulerFile is the scheduler file that the address came from, if any. The client
	// reads it again when it reconnects.
	SchedulerFile string

	// Report receives user-facing messages about program uploads. If nil, they are discarded.
	Report func(text string)

	// CallsRefused, if not nil, is called for calls to a function that the client
	// rejected without sending, unless the program retrieves their errors promptly. The
	// reason is the first call's error.
	CallsRefused func(function string, calls int, reason error)

	// Rejected, if not nil, is called once for each distinct rejection of tasks or values by an admission plugin.
	Rejected func(key wire.Key, reason error)

	// ResultReused, if not nil, is called when a submission first reuses an outcome that the program has
	// already received. It must not call the client.
	ResultReused func(key wire.Key)

	// ConnectionLimit is the maximum number of open connections to workers. The default is 512.
	ConnectionLimit int

	// DirectToWorkers fixes the route to workers. If nil, the client finds out which one works.
	DirectToWorkers *bool
}

func (s Settings) withDefaults() Settings {
	if s.Logger == nil {
		s.Logger = hclog.NewNullLogger()
	}
	if s.Heartbeat <= 0 {
		s.Heartbeat = 5 * time.Second
	}
	if s.MissedHeartbeats <= 0 {
		s.MissedHeartbeats = 4
	}
	if s.FetchCheckInterval <= 0 {
		s.FetchCheckInterval = 2 * time.Second
	}
	if s.Report == nil {
		s.Report = func(string) {}
	}

	s.Wire.Access = s.Transports.Access()
	return s
}

// A Client submits tasks to one scheduler.
type Client struct {
	id       string
	address  string // scheduler address that was passed to Dial
	dialled  string // the scheduler's name in pool; see dial
	settings Settings
	pool     *wire.Pool
	routes   *route.Chooser
	actors   *actor.Caller
	programs *delivery.Sender

	// relocated is the address that the scheduler file had at the last reconnect, if any.
	relocated atomic.Pointer[string]

	// byReference is set if values are passed without encoding.
	byReference bool

	ctx        context.Context // cancelled when the client closes
	cancel     context.CancelFunc
	background sync.WaitGroup // goroutines that Close waits for
	callbacks  callbacks
	refused    refusedCalls
	lanes      lanes
	takes      atomic.Int64 // gets that are being settled
	lease      renewal
	runtimes   atomic.Pointer[runtimeTable] // nil until first needed

	mu          sync.Mutex // guards the fields below
	err         error      // why the client is unusable; nil while it is usable
	link        schedulerLink
	keys        keyStates
	generations generations
	topics      map[string][]*Subscription
	cluster     clusterInfo
	rejections  map[wire.AdmissionError]bool // those that reportRejections has reported

	usedPrograms     []string // non-empty program IDs used by submitted tasks
	hasDetachedTasks bool     // whether some tasks may be needed after the client closes
}

// Dial connects to the scheduler at address. The context applies only to connecting; the
// client remains open until Close is called.
func Dial(ctx context.Context, address string, s Settings) (*Client, error) {
	if s.Transports == nil {
		return nil, errors.New("client: Settings.Transports is required")
	}

	c := &Client{
		address:  address,
		dialled:  cmp.Or(s.InProcessAddress, address),
		id:       newID(s.Name),
		settings: s.withDefaults(),
		link:     schedulerLink{newInterval: make(chan float64, 1), sessions: 1, markers: map[string]wire.Msg{}},
		keys:     newKeyStates(),
		cluster:  clusterInfo{file: s.SchedulerFile},
		refused:  refusedCalls{report: s.CallsRefused},
	}

	conn, err := c.connect(ctx)

	// If the scheduler exits during the handshake, dialing again waits for its successor. A program may have the address
	// of another service, and so gives up soon. A task has its worker's scheduler, and tries until ctx is done.
	for retries := 0; retries < 2 || s.Worker != ""; retries++ {
		if !isLost(err) || isNotSent(err) {
			break
		}
		if wait.Sleep(ctx, 50*time.Millisecond) != nil {
			break
		}
		conn, err = c.connect(ctx)
	}

	if err != nil {
		// Unwrap a handshake error, whose message would repeat the address.
		if h, ok := errors.AsType[*wire.HandshakeError](err); ok {
			err = h.Err
		}
		return nil, fmt.Errorf("cannot connect to the scheduler at %s: %w", address, err)
	}

	c.ctx, c.cancel = context.WithCancel(context.WithoutCancel(ctx))
	c.pool = wire.NewPool(c.dial, c.settings.Wire, c.settings.ConnectionLimit)
	c.setUpRoutes(conn.conn)
	c.programs = c.newProgramSender()

	c.link.current = conn
	c.link.latest = conn
	c.lease.Renew(conn.lastAnswered, conn.leaseDuration())
	c.link.capabilities = conn.capabilities
	c.link.epoch = conn.epoch
	c.byReference = conn.conn.ByReference() && c.settings.InProcessAddress == ""

	if conn.confirms {
		c.link.outbox.mode = undecided
		conn.stream.Send(&wire.ResumeClient{})
	}

	c.background.Go(func() { c.run(conn) }) //nolint:contextcheck // the client outlives ctx
	c.background.Go(c.heartbeats)
	c.background.Go(c.sendReleases)
	c.background.Go(c.collectDropped)
	return c, nil
}

// setUpRoutes prepares the requests to workers, given a connection to the scheduler.
func (c *Client) setUpRoutes(conn *wire.Conn) {
	// A tunnel can forward a port or a socket file, but not the local socket that stands in for a port.
	sameHost := conn.ByReference() || (conn.CanShareMemory() && !strings.HasPrefix(c.address, "unix://"))

	c.routes = &route.Chooser{
		Pool:      c.pool,
		Scheduler: c.dialled,
		Fixed:     c.settings.DirectToWorkers,
		InCluster: sameHost || c.settings.Worker != "",
		Lossy:     !conn.Peer().GDask,
		Go:        c.Go,
	}
	c.actors = &actor.Caller{Pool: c.pool, Scheduler: c.dialled, WatchInterval: c.settings.FetchCheckInterval, Router: c.routes}
}

func newID(name string) string {
	if name != "" {
		name += "-"
	}
	return "Client-" + name + strings.ToLower(rand.Text())
}

// ID returns the ID that identifies the client to the scheduler.
func (c *Client) ID() string { return c.id }

// Address returns the scheduler's address. It changes if the client reconnects to another
// one that it read from its scheduler file.
func (c *Client) Address() string {
	if relocated := c.relocated.Load(); relocated != nil {
		return *relocated
	}
	return c.address
}

// ByReference reports whether the whole cluster runs in this process, in which case
// values are passed by reference instead of being encoded.
func (c *Client) ByReference() bool { return c.byReference }

// Actors returns the Caller that makes actor calls on behalf of this client.
func (c *Client) Actors() *actor.Caller { return c.actors }

// Go runs f in a goroutine that Close waits for. If the client is closed, it returns
// false without running f.
func (c *Client) Go(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if errors.Is(c.err, ErrClosed) {
		return false
	}
	c.background.Go(f)
	return true
}

// Err returns the reason the client is no longer usable, or nil.
func (c *Client) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Close closes the client. Pending futures fail with [ErrClosed], and the scheduler
// releases the keys that only this client wanted. Close first waits until the scheduler has
// confirmed the changes that outlive the client, such as fire-and-forget tasks. The context
// limits the wait. Subsequent calls do nothing.
func (c *Client) Close(ctx context.Context) error {
	c.ReportRefusedCalls()
	takesErr := c.waitForTakes(ctx)
	leaveErr := c.waitForDurable(ctx)
	if leaveErr == nil {
		leaveErr = c.uploadDetachedPrograms(ctx)
	}

	c.mu.Lock()
	if errors.Is(c.err, ErrClosed) {
		c.mu.Unlock()
		return nil
	}

	conn := c.link.current
	c.failLocked(ErrClosed)
	c.mu.Unlock()

	err := errors.Join(takesErr, leaveErr)
	if conn != nil {
		conn.stream.Send(&wire.CloseClient{})
		err = errors.Join(err, conn.stream.Close(ctx, true))
	}

	c.cancel()
	err = errors.Join(err, c.pool.Close())
	c.background.Wait()
	c.closeLostSession(ctx, conn != nil)
	c.callbacks.close(ctx)

	if err != nil {
		return fmt.Errorf("client: close session with scheduler %s: %w", c.Address(), err)
	}

	return nil
}

// failLocked fails the client and all of its pending futures with err. The caller must
// hold c.mu.
func (c *Client) failLocked(err error) {
	acceptedwork.RemoveSender(c)
	c.lease.EndAll(err)
	c.err = err
	c.link.current = nil
	c.link.outbox = outbox{}
	c.link.confirmed.Notify()
	c.link.changed.Notify()

	for s := range c.keys.all() {
		if !s.status.done() {
			c.complete(s, Erred, err)
		}
	}

	for _, subs := range c.topics {
		for _, s := range subs {
			signal(s.wake)
		}
	}
}
