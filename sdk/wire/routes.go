package wire

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/wait"
)

const (
	// directTimeout is how long a direct connection may take before the link is in doubt. It allows for a lost packet.
	directTimeout = 2 * time.Second

	stallInterval = time.Second // a call that receives nothing for this long has its link probed
	probeInterval = 5 * time.Second
	probeTimeout  = 9 * time.Second // less than a busy worker's handshake may take
	routeLifetime = 5 * time.Minute // after its last use
)

// Relay configures how a [Pool] reaches workers that it cannot connect to directly.
type Relay struct {
	Scheduler string // address of the scheduler that relays
	From      string // address of the worker whose broken links are reported
	Logger    hclog.Logger
}

// router chooses between the direct route and the relay for each of a pool's addresses.
type router struct {
	Relay
	pool *Pool

	mu     sync.Mutex
	routes map[string]*route // links in doubt, each with a goroutine in monitor
}

type route struct {
	relayed bool // new connections prefer the relay
	broken  bool // a probe confirmed that only the relay works
	used    time.Time
}

// UseRelay makes the pool fall back on the scheduler's relay. Calls that stall on a broken link are sent again, except
// with [Pool.CallOnce]. It must be called before the pool is used.
func (p *Pool) UseRelay(r Relay) {
	p.router = &router{Relay: r, pool: p, routes: map[string]*route{}}
}

// Relayed reports whether new connections to address prefer the relay.
func (p *Pool) Relayed(address string) bool {
	return p.isRouted(address) && p.router.use(address).relayed
}

func (p *Pool) isRouted(address string) bool { return p.router != nil && address != p.router.Scheduler }

// connectRouted returns a new connection over a route that works. The caller must close it.
func (p *Pool) connectRouted(ctx context.Context, address string) (*Conn, error) {
	if !p.isRouted(address) {
		return p.connectDirect(ctx, address)
	}

	r := p.router
	direct := func(ctx context.Context) (*Conn, error) { return p.connectDirect(ctx, address) }
	relay := func(ctx context.Context) (*Conn, error) { return r.connectRelay(ctx, address, "") }

	headStart := directTimeout
	if p.Relayed(address) {
		headStart = 0
	}

	c, err := race(ctx, direct, relay, headStart)
	if err != nil {
		return nil, err
	}

	if c.relayed {
		r.suspect(address, true) //nolint:contextcheck // probes outlive the call
	} else if !c.ByReference() && !c.peer.SharesMemory {
		c.progress = &progressReader{Reader: c.reader.src}
		c.reader.src = c.progress
	}
	return c, nil
}

func (p *Pool) connectDirect(ctx context.Context, address string) (*Conn, error) {
	nc, err := p.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return newConn(ctx, nc, p.settings, !p.settings.OnlySchedulers)
}

func (r *router) connectRelay(ctx context.Context, address, from string) (*Conn, error) {
	c, err := r.pool.connectDirect(ctx, r.Scheduler)
	if err != nil {
		return nil, err
	}

	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	err = c.requestRelay(address, from)
	stop()

	err = errors.Join(err, ctx.Err())
	if err != nil {
		r.Logger.Debug("scheduler did not relay a connection", "peer", address, "error", err)
		return nil, errors.Join(err, ignoreClosed(c.Close()))
	}
	return c, nil
}

// race returns the first connection that is established, or else the error of direct. It starts relay after headStart,
// or when direct fails. The relay is no way around a failed security check.
func race(ctx context.Context, direct, relay func(context.Context) (*Conn, error), headStart time.Duration) (*Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	waiting, startRelay := context.WithTimeout(ctx, headStart)
	defer startRelay()

	var relayed *Conn
	var attempt sync.WaitGroup
	attempt.Go(func() {
		<-waiting.Done()
		if ctx.Err() == nil {
			relayed, _ = relay(ctx) // connectRelay logs the error
		}
		if relayed != nil {
			cancel()
		}
	})

	c, err := direct(ctx)
	decided := err == nil || (IsFinal(err) && ctx.Err() == nil)
	if decided {
		cancel()
	}

	// The scheduler keeps dialing a dead worker, which must not hold up the error for long.
	startRelay()
	limit := time.AfterFunc(2*directTimeout, cancel)
	attempt.Wait()
	limit.Stop()

	if relayed != nil && !decided {
		return relayed, nil
	}
	if relayed != nil {
		_ = relayed.Close()
	}
	return c, err
}

// use returns what is known about the link to address, and keeps it from being forgotten.
func (r *router) use(address string) route {
	r.mu.Lock()
	defer r.mu.Unlock()

	known := r.routes[address]
	if known == nil {
		return route{}
	}

	known.used = time.Now()
	return *known
}

// suspect has the link to address monitored.
func (r *router) suspect(address string, relayed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if known := r.routes[address]; known != nil {
		known.relayed = known.relayed || relayed
		return
	}

	added := &route{relayed: relayed, used: time.Now()}
	r.routes[address] = added

	r.pool.mu.Lock()
	defer r.pool.mu.Unlock()

	if !r.pool.closed {
		r.pool.calls.Go(func() { r.monitor(address, added) })
	}
}

// monitor probes a link until the relay is no longer needed.
func (r *router) monitor(address string, link *route) {
	for needed := true; needed; {
		broken, err := r.probe(address)

		r.mu.Lock()
		before := *link
		link.relayed = broken
		link.broken = broken
		interval := max(probeInterval, time.Duration(len(r.routes))*probeInterval/10) // limits the scheduler's load
		r.mu.Unlock()

		if broken || before.relayed {
			r.pool.Forget(address) // idle connections are on the wrong route, or occupy the scheduler
		}
		if err == nil {
			r.report(address, before.broken, broken)
		}
		if err := wait.Sleep(r.pool.ctx, interval); err != nil {
			return
		}

		r.mu.Lock()
		needed = link.relayed && time.Since(link.used) < routeLifetime
		if !needed {
			delete(r.routes, address)
		}
		r.mu.Unlock()
	}
}

// probe reports whether only the relay reaches address. A dead or busy worker responds on neither route, which is an
// error. Since it may recover at any moment, the direct route gets another attempt after the relay has succeeded.
func (r *router) probe(address string) (broken bool, err error) {
	ctx, cancel := context.WithTimeout(r.pool.ctx, probeTimeout)
	defer cancel()

	direct := func(ctx context.Context) (*Conn, error) { return r.pool.connectDirect(ctx, address) }
	relayThenDirect := func(ctx context.Context) (*Conn, error) {
		relayed, err := r.connectRelay(ctx, address, "")
		if err != nil {
			return nil, err
		}
		_ = relayed.Close()

		attempt, cancel := context.WithTimeout(ctx, directTimeout)
		defer cancel()

		c, err := direct(attempt)
		if err == nil || ctx.Err() != nil {
			return c, err
		}
		return relayed, nil
	}

	c, err := race(ctx, direct, relayThenDirect, directTimeout/2)
	if err != nil {
		return false, err
	}

	_ = c.Close()
	return c.relayed, nil
}

// report tells the scheduler the result of a probe. Failures are harmless: reports of a broken link are repeated, and
// expire when they stop.
func (r *router) report(address string, wasBroken, broken bool) {
	ctx, cancel := context.WithTimeout(r.pool.ctx, probeTimeout)
	defer cancel()

	switch {
	case broken:
		if !wasBroken {
			r.Logger.Warn("cannot reach peer directly; relaying through the scheduler", "peer", address)
		}

		c, err := r.connectRelay(ctx, address, r.From)
		if err == nil {
			_ = c.Close()
		}
	case wasBroken:
		r.Logger.Info("peer is reachable again", "peer", address)
		request, _ := NewRequest(LinkHealedOp, "worker", address, "from", r.From) // strings always encode
		_ = r.pool.Call(ctx, r.Scheduler, request, nil)
	}
}
