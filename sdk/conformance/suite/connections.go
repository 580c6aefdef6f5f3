package suite

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	commv1 "github.com/gdask/gdask/sdk/proto/gdask/comm/v1"
)

// connectionRules returns the rules for a comm plugin's connections: the general
// transport rules, checked through the plugin's socket, and the rules for its process.
func connectionRules() []rule {
	all := []rule{
		{
			name:   "connections/socket",
			check:  with((*env).startConfigured, checkPrivateSocket),
			reason: "the socket that hands out connections must only be accessible to the plugin's user (mode 0600)",
			hint:   "set the mode before accepting the first connection (sdk.Serve does this)",
		},
		{
			name:  "connections/used-by-others",
			check: with((*env).startConfigured, checkSharedUse),
			reason: "processes on one machine share the plugin, so after its host exits it must keep running while it " +
				"is in use, and then exit",
			hint: "count the socket's connections and the relayed connections; exit once there are none and " +
				"the lifeline is closed",
		},
	}

	for _, r := range transportRules {
		all = append(all, rule{
			name:   "connections/" + r.Name,
			reason: r.Why,
			hint:   "fix Listen, Dial or the connections that they return",
			check: with((*env).startConfigured, func(ctx context.Context, e *env, p *plugin) error {
				if err := p.serve(ctx, e); err != nil {
					return err
				}
				return checkWith(ctx, func(t TransportT) { r.Check(t, p.transport, p.listenAddress()) })
			}),
		})
	}

	return all
}

// listenAddress returns an address on which a comm plugin can open several listeners
// concurrently.
func (p *plugin) listenAddress() string {
	if p.transport.OwnAddresses() {
		return ""
	}
	return "127.0.0.1:0"
}

// serve asks a comm plugin to create its socket, unless it already has.
func (p *plugin) serve(ctx context.Context, e *env) error {
	if p.transport != nil {
		return nil
	}

	d, err := p.description(ctx)
	if err != nil {
		return err
	}

	call, cancel := withTimeout(ctx, "Serve")
	defer cancel()

	socket := filepath.Join(e.sockets(), "comm")
	if _, err := commv1.NewCommClient(p.conn).Serve(call, &commv1.ServeRequest{Socket: socket}); err != nil {
		return fmt.Errorf("calling Serve: %w", err)
	}

	p.transport = pluginsocket.NewTransport(d.Name, func(ctx context.Context) (*net.UnixConn, error) {
		return pluginsocket.DialSocket(ctx, socket)
	})
	return nil
}

// connect opens a connection through a comm plugin and sends one byte over it.
func (p *plugin) connect(ctx context.Context, e *env) error {
	if err := p.serve(ctx, e); err != nil {
		return err
	}

	return checkWith(ctx, func(t TransportT) {
		near, far, stop := ConnectTransport(t, p.transport, p.listenAddress())
		defer stop()

		_ = far.SetReadDeadline(time.Now().Add(transportTimeout))
		if _, err := near.Write([]byte("x")); err != nil {
			t.Fatalf("Write: %v", err)
		}

		if _, err := far.Read(make([]byte, 1)); err != nil {
			t.Fatalf("Read: %v", err)
		}
	})
}

func checkPrivateSocket(ctx context.Context, e *env, p *plugin) error {
	if err := p.serve(ctx, e); err != nil {
		return err
	}

	st, err := os.Stat(filepath.Join(e.sockets(), "comm"))
	if err != nil {
		return err
	}
	if st.Mode().Perm()&0o077 != 0 {
		return fmt.Errorf("socket has mode %04o", st.Mode().Perm())
	}
	return nil
}

func checkSharedUse(ctx context.Context, e *env, p *plugin) error {
	if err := p.serve(ctx, e); err != nil {
		return err
	}

	return checkWith(ctx, func(t TransportT) {
		ln, err := p.transport.Listen(ctx, p.listenAddress())
		if err != nil {
			t.Fatalf("Listen: %v", err)
		}

		p.hangUp()
		s := newTransportTest(t, p.transport, "")
		near, far := s.connect(ln) // the process must still serve its listener
		closeAll(near, far, ln)

		if err := p.waitForExit(ctx, "the process to exit once it is unused"); err != nil {
			t.Errorf("%v", err)
		}
	})
}

// checkWith calls check and returns the failures that it reports as an error.
func checkWith(ctx context.Context, check func(t TransportT)) error {
	t := &collectingT{ctx: ctx}
	done := make(chan struct{})
	go func() { // Fatalf only exits this goroutine
		defer close(done)
		defer t.cleanUp()
		check(t)
	}()

	<-done
	return errors.Join(t.errors...)
}

// collectingT implements TransportT for use outside go test.
type collectingT struct {
	ctx     context.Context
	cleanup []func()

	mu     sync.Mutex
	errors []error
}

func (t *collectingT) cleanUp() {
	for _, f := range slices.Backward(t.cleanup) {
		f()
	}
}

func (*collectingT) Helper()                    {}
func (t *collectingT) Context() context.Context { return t.ctx }
func (t *collectingT) Cleanup(f func())         { t.cleanup = append(t.cleanup, f) }
func (*collectingT) Logf(string, ...any)        {}

func (t *collectingT) Errorf(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.errors = append(t.errors, fmt.Errorf(format, args...))
}

func (t *collectingT) Fatalf(format string, args ...any) {
	t.Errorf(format, args...)
	runtime.Goexit()
}

// connectionBenchRules report connection performance.
var connectionBenchRules = []rule{
	{name: "bench/start", measures: true, check: benchStart},
	{name: "bench/connect", measures: true, check: with((*env).startConfigured, benchConnect)},
	{name: "bench/bytes", measures: true, check: with((*env).startConfigured, benchBytes)},
}

func benchConnect(ctx context.Context, e *env, p *plugin) error {
	if err := p.serve(ctx, e); err != nil {
		return err
	}

	const connections = 100
	return checkWith(ctx, func(t TransportT) {
		s := newTransportTest(t, p.transport, p.listenAddress())
		ln := s.listen()
		start := time.Now()
		for range connections {
			closeAll(s.connect(ln))
		}
		e.logf("time per connection: %v", (time.Since(start) / connections).Round(time.Microsecond))
	})
}

func benchBytes(ctx context.Context, e *env, p *plugin) error {
	if err := p.serve(ctx, e); err != nil {
		return err
	}

	const size = 1 << 28
	return checkWith(ctx, func(t TransportT) {
		near, far, stop := ConnectTransport(t, p.transport, p.listenAddress())
		defer stop()

		start := time.Now()
		go func() {
			block := make([]byte, 1<<20)
			for range size / len(block) {
				if _, err := near.Write(block); err != nil {
					break
				}
			}
			_ = near.Close()
		}()

		// The wrappers hide ReadFrom and WriteTo, which would bypass the buffer.
		n, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{far}, make([]byte, 1<<20))
		if err != nil || n != size {
			t.Fatalf("received %d of %d bytes: %v", n, size, err)
		}
		e.logf("loopback throughput: %.0f MB/s", size/1e6/time.Since(start).Seconds())
	})
}
