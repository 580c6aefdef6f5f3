// Package testgate blocks tasks, in any process, until a test releases them. This keeps
// work in progress for as long as the test needs, regardless of the machine's speed.
package testgate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

// Gate blocks tasks until it is opened.
type Gate struct {
	listener net.Listener
	reached  chan struct{} // receives one value per arriving task

	mu      sync.Mutex
	isOpen  bool
	waiting []net.Conn
}

// New returns a closed gate. It is opened when the test finishes.
func New(t *testing.T) *Gate {
	t.Helper()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	g := &Gate{listener: l, reached: make(chan struct{}, 10_000)}
	var accepting sync.WaitGroup
	accepting.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			g.add(c)
			g.reached <- struct{}{}
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		accepting.Wait()
		g.Open()
	})
	return g
}

// Address returns the address that tasks pass to [Wait].
func (g *Gate) Address() string { return g.listener.Addr().String() }

func (g *Gate) add(c net.Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.isOpen {
		_ = c.Close()
		return
	}
	g.waiting = append(g.waiting, c)
}

// Open releases all waiting and future tasks.
func (g *Gate) Open() {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.isOpen = true
	for _, c := range g.waiting {
		_ = c.Close()
	}
	g.waiting = nil
}

// Await blocks until one more task has reached the gate.
func (g *Gate) Await(t *testing.T) {
	t.Helper()
	select {
	case <-g.reached:
	case <-time.After(testprofile.WaitTimeout()):
		t.Fatal("timed out waiting for a task to reach the gate")
	}
}

// Wait blocks a task until the gate at address is open or ctx is done.
func Wait(ctx context.Context, address string) error {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return fmt.Errorf("connect to gate at %s: %w", address, err)
	}
	defer func() { _ = c.Close() }()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()

	if _, err = c.Read(make([]byte, 1)); errors.Is(err, io.EOF) {
		return nil
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return fmt.Errorf("wait for gate at %s: %w", address, err)
}
