//go:build linux

package chaos

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/tcpsocket"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// proxy forwards connections to a scheduler or worker and can cut or stall them.
type proxy struct {
	ln     net.Listener
	target string
	wg     sync.WaitGroup

	mu          sync.Mutex
	connections map[*connection]struct{}
	closed      bool
}

// connection is one connection through the proxy.
type connection struct {
	client, server *net.TCPConn
	stalled        sync.Mutex // held to pause forwarding
}

func newProxy(ctx context.Context, target string) (*proxy, error) {
	ln, err := tcpsocket.Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}

	p := &proxy{ln: ln, target: target, connections: map[*connection]struct{}{}}
	p.wg.Go(p.accept)
	return p, nil
}

// address returns the proxy's contact address.
func (p *proxy) address() string { return "tcp://" + p.ln.Addr().String() }

func (p *proxy) accept() {
	for {
		c, err := p.ln.Accept()
		if err != nil {
			return
		}

		client, ok := c.(*net.TCPConn)
		if !ok {
			_ = c.Close() // unreachable with a TCP listener
			continue
		}
		p.wg.Go(func() { p.serve(client) })
	}
}

func (p *proxy) serve(client *net.TCPConn) {
	d := net.Dialer{Timeout: 5 * time.Second}
	c, err := d.Dial("tcp", p.target)
	server, ok := c.(*net.TCPConn)
	if err != nil || !ok {
		_ = client.Close() // mimic a refused connection
		return
	}

	x := &connection{client: client, server: server}
	if !p.add(x) {
		x.cut()
		return
	}
	defer p.remove(x)

	var wg sync.WaitGroup
	wg.Go(func() { x.copyBytes(client, server) })
	wg.Go(func() { x.copyBytes(server, client) })
	wg.Wait()
}

// copyBytes copies data in one direction until either side closes the connection.
func (x *connection) copyBytes(to, from *net.TCPConn) {
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		x.waitWhileStalled()

		if n > 0 {
			if _, werr := to.Write(buf[:n]); werr != nil {
				break
			}
		}

		if err != nil {
			if errors.Is(err, io.EOF) {
				_ = to.CloseWrite() // the other direction may still have data
				return
			}
			break
		}
	}

	x.cut()
}

// waitWhileStalled blocks while the connection is stalled.
func (x *connection) waitWhileStalled() {
	x.stalled.Lock()
	defer x.stalled.Unlock()
}

// cut resets the connection to simulate a network failure.
func (x *connection) cut() {
	for _, c := range []*net.TCPConn{x.client, x.server} {
		tcpsocket.Warn("SO_LINGER", c.SetLinger(0)) // makes Close reset the connection
		_ = c.Close()
	}
}

func (p *proxy) add(x *connection) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.closed {
		return false
	}
	p.connections[x] = struct{}{}
	return true
}

func (p *proxy) remove(x *connection) {
	x.cut()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.connections, x)
}

// sample returns roughly the given fraction of the connections, and at least one if there
// are any.
func (p *proxy) sample(r *rand.Rand, fraction float64) []*connection {
	p.mu.Lock()
	defer p.mu.Unlock()

	var out []*connection
	var last *connection
	for x := range p.connections {
		last = x
		if r.Float64() < fraction {
			out = append(out, x)
		}
	}

	if len(out) == 0 && last != nil {
		out = append(out, last)
	}
	return out
}

// stall pauses forwarding on the connections for d, or until ctx is done.
func stall(ctx context.Context, connections []*connection, d time.Duration) {
	for _, x := range connections {
		if x.stalled.TryLock() {
			defer x.stalled.Unlock()
		}
	}
	_ = wait.Sleep(ctx, d)
}

// close cuts all connections and waits for the proxy's goroutines.
func (p *proxy) close() error {
	err := p.ln.Close()

	p.mu.Lock()
	p.closed = true
	all := make([]*connection, 0, len(p.connections))
	for x := range p.connections {
		all = append(all, x)
	}
	p.mu.Unlock()

	for _, x := range all {
		x.cut()
	}

	p.wg.Wait()
	return err
}
