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
	probeTimeout  = 3 * time.Second  // for each of the two routes
	probeInterval = 15 * time.Second // between probes of a route that is not in use

	// detourPerByte is a lower bound on the time that passing through the scheduler costs.
	detourPerByte = 2 * time.Nanosecond
)

// Patient is a size for which Direct waits as long as it ever does.
const Patient = int64(time.Second / detourPerByte)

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

	// Go runs a probe in the background, or returns false if the owner is closed.
	Go func(func()) bool

	mu       sync.Mutex
	loopback network // apart, because these addresses mean something else on another host
	remote   network
	broken   map[string]bool // by worker address
}

// A network is a set of addresses that share the outcome of their latest probe.
type network struct {
	known     bool
	direct    bool
	nextProbe time.Time
	probed    chan struct{} // closed when the latest background probe has finished
}

func (c *Chooser) networkOf(address string) *network {
	if comm.IsLoopback(address) {
		return &c.loopback
	}
	return &c.remote
}

// Direct reports whether to transfer nbytes directly to or from a worker. If not, it may
// start a probe. It waits for the first probe only as long as the detour would take.
func (c *Chooser) Direct(ctx context.Context, address string, nbytes int64) bool {
	if c.Fixed != nil {
		return *c.Fixed
	}

	direct, firstProbe := c.choose(ctx, address)
	patience := time.Duration(min(nbytes, Patient)) * detourPerByte
	if firstProbe == nil || patience < time.Millisecond {
		return direct
	}

	select {
	case <-firstProbe:
	case <-time.After(patience):
	case <-ctx.Done():
	}

	direct, _ = c.choose(ctx, address)
	return direct
}

func (c *Chooser) choose(ctx context.Context, address string) (direct bool, firstProbe <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()

	n := c.networkOf(address)
	if (n.direct && !c.broken[address]) || (c.InCluster && !n.known) {
		return true, nil
	}

	if time.Now().After(n.nextProbe) {
		probed := make(chan struct{})
		n.probed = probed
		n.nextProbe = time.Now().Add(probeInterval)
		c.Go(func() {
			defer close(probed)
			c.probe(context.WithoutCancel(ctx), address)
		})
	}

	if n.known {
		return false, nil
	}
	return false, n.probed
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
			if broken := c.probe(requestCtx, address); broken {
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

	broken := requestCtx.Err() != nil || c.probe(ctx, address)
	if broken {
		return errors.Join(err, ErrBroken)
	}
	return err
}

// probe compares the worker's ID on both routes, since an unrelated server may have its
// address here. A worker that responds on neither says nothing about the route.
func (c *Chooser) probe(ctx context.Context, address string) (broken bool) {
	identity, _ := wire.NewRequest("identity") // has no field that could fail
	want := c.fetchID(ctx, c.Scheduler, Proxy(address, identity))
	if want == "" && (c.InCluster || comm.IsLoopback(address)) {
		return false
	}

	got := c.fetchID(ctx, address, identity)
	if ctx.Err() != nil || (want == "" && got == "") {
		return false
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	n := c.networkOf(address)
	n.known = true
	n.direct = want == "" || got == want
	if n.direct {
		delete(c.broken, address)
		return false
	}

	if c.broken == nil {
		c.broken = map[string]bool{}
	}
	c.broken[address] = true
	return true
}

// fetchID returns the id field of the response to m, or "" if there is none in time.
func (c *Chooser) fetchID(ctx context.Context, address string, m wire.Msg) string {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	reply, err := c.Pool.CallRaw(ctx, address, m)
	if err != nil {
		return ""
	}
	return Field(reply, "id").Text()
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
