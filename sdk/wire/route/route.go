// Package route decides whether a client sends its requests to workers directly or through
// the scheduler. It needs only Dask's operations, so it works with any scheduler.
package route

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	stallTime     = 2 * time.Second  // how long a direct request runs before its route is probed
	probeInterval = 15 * time.Second // between probes of a route that is not in use

	// maxUnprobedBytes is the total that passes through the scheduler to avoid waiting for the first probe.
	maxUnprobedBytes = 32 << 20
)

// Patient is a size for which Direct always waits for the first probe.
const Patient = maxUnprobedBytes + 1

// ErrBroken means that the scheduler reaches a worker, but this process does not.
var ErrBroken = errors.New("the worker can be reached only through the scheduler")

// A Chooser remembers which route works. Set its fields before the first use.
type Chooser struct {
	Pool      *wire.Pool
	Scheduler string

	// Fixed, if not nil, says whether all requests are direct. Nothing is probed.
	Fixed *bool

	// InCluster assumes that workers are reachable until a request shows otherwise.
	InCluster bool

	// Lossy says that the scheduler may change values, so every request waits for the first probe.
	Lossy bool

	// Go runs a probe in the background, or returns false if the owner is closed.
	Go func(func()) bool

	mu       sync.Mutex
	loopback network // apart, because these addresses mean something else on another host
	remote   network
	broken   map[string]bool // by worker address
}

// A network is a set of addresses that are assumed to be equally reachable.
type network struct {
	known     bool
	direct    bool
	failures  int   // workers found to be unreachable since one was reachable
	unprobed  int64 // bytes requested while the route was not known
	nextProbe time.Time
	probed    chan struct{} // closed when the background probe finishes; nil if none is running
}

func (c *Chooser) networkOf(address string) *network {
	if comm.IsLoopback(address) {
		return &c.loopback
	}
	return &c.remote
}

// Direct reports whether to transfer nbytes directly to or from a worker. If not, it may
// start a probe. Only small transfers proceed while the first probe is running.
func (c *Chooser) Direct(ctx context.Context, address string, nbytes int64) bool {
	if c.Fixed != nil {
		return *c.Fixed
	}

	direct, firstProbe := c.choose(ctx, address, nbytes)
	if firstProbe == nil {
		return direct
	}

	select {
	case <-firstProbe:
	case <-ctx.Done():
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	// A busy worker does not need a detour, but a loopback address must be verified.
	n := c.networkOf(address)
	return (n.direct && !c.broken[address]) || (!n.known && n == &c.remote)
}

// choose returns the route, or a channel to wait for.
func (c *Chooser) choose(ctx context.Context, address string, nbytes int64) (direct bool, firstProbe <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()

	n := c.networkOf(address)
	if c.isDirect(n) && !c.broken[address] {
		return true, nil
	}

	if n.probed == nil && (!n.known || time.Now().After(n.nextProbe)) {
		c.startProbe(context.WithoutCancel(ctx), n, address)
	}
	if n.known {
		return false, nil
	}

	n.unprobed += nbytes
	if n.unprobed <= maxUnprobedBytes && !c.Lossy {
		return false, nil
	}
	return false, n.probed
}

func (c *Chooser) isDirect(n *network) bool { return n.direct || (c.InCluster && !n.known) }

// startProbe must be called with c.mu held.
func (c *Chooser) startProbe(ctx context.Context, n *network, address string) {
	started := c.Go(func() {
		c.check(ctx, address)

		c.mu.Lock()
		defer c.mu.Unlock()

		close(n.probed)
		n.probed = nil
		n.nextProbe = time.Now().Add(probeInterval)
	})
	if started {
		n.probed = make(chan struct{})
	}
}

// Watch runs a direct request. If it stalls or fails because the route is broken, Watch
// cancels it and adds ErrBroken to its error.
func (c *Chooser) Watch(ctx context.Context, address string, request func(context.Context) error) error {
	if c.Fixed != nil {
		return request(ctx)
	}

	requestCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	timer := time.AfterFunc(stallTime, func() {
		for requestCtx.Err() == nil {
			if found := c.check(requestCtx, address); found == broken {
				cancel(ErrBroken)
			}
			_ = wait.Sleep(requestCtx, stallTime)
		}
	})
	err := request(requestCtx)
	timer.Stop()

	_, responded := errors.AsType[*wire.RemoteError](err)
	if err == nil || responded || ctx.Err() != nil {
		return err
	}

	isBroken := requestCtx.Err() != nil || c.check(ctx, address) == broken
	if isBroken {
		return errors.Join(err, ErrBroken)
	}
	return err
}

// check probes a worker and records the outcome.
func (c *Chooser) check(ctx context.Context, address string) outcome {
	found := c.probe(ctx, address)
	if found == unknown {
		return found
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	n := c.networkOf(address)
	if found == reachable {
		n.direct = true
		n.failures = 0
		delete(c.broken, address)
	}

	if found == broken && !c.broken[address] {
		if c.broken == nil {
			c.broken = map[string]bool{}
		}
		c.broken[address] = true
		n.failures++
	}

	n.direct = c.isDirect(n) && n.failures < 2 // one cut link says nothing about the others
	n.known = true
	return found
}

// Field returns a field of a worker's response, which may have been passed by reference.
func Field(reply wire.Opaque, name string) wire.Opaque {
	if inner, ok := reply.Ref.(wire.Opaque); ok {
		return Field(inner, name)
	}

	field, _ := reply.Field(name)
	return field
}

// Proxy returns a request for the scheduler to forward m to a worker.
func Proxy(address string, m *wire.UnknownMsg) *wire.UnknownMsg {
	proxy, _ := wire.NewRequest("proxy", "worker", address, "msg", m.Map) // m is already encoded
	return proxy
}
