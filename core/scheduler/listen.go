package scheduler

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/httpserver"
	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

// serveConn serves nc in a new goroutine, or closes it if the scheduler has stopped listening.
func (s *Scheduler) serveConn(nc net.Conn) {
	s.mu.Lock()
	if s.state == unreachable {
		s.mu.Unlock()
		_ = nc.Close()
		return
	}

	s.conns[nc] = struct{}{}
	s.wg.Add(1) // must hold the lock: Close changes the state before waiting on the group
	s.mu.Unlock()

	go func() {
		defer s.wg.Done()
		s.requests.ServeConn(nc)
		s.mu.Lock()
		delete(s.conns, nc)
		s.mu.Unlock()
	}()
}

// NeedsToken reports whether a scheduler address is reachable from other hosts and
// requires them to authenticate with the token. That is the case if no certificates are
// configured or the protocol does not verify them.
func NeedsToken(protocols *comm.Set, s security.Options, address string) bool {
	if s.AllowUnauthenticated || comm.IsLoopback(address) {
		return false
	}
	return !s.HasCertificates() || protocols.IsReadable(address)
}

// prepareToken creates the token file where even the user's own programs need it, so that
// the scheduler file that is published for them has the token.
func (s *Scheduler) prepareToken() {
	if o := s.options.Security; !peeruid.IdentifiesTCP() && !o.AllowUnauthenticated {
		if _, err := o.ReadOrCreateToken(); err != nil {
			s.log.Error("failed to set up cluster token; other processes cannot connect without a certificate",
				"error", err)
		}
	}
}

// logNetworkExposure logs, once at startup, how the scheduler is exposed to the network and
// how remote peers authenticate.
func (s *Scheduler) logNetworkExposure() {
	protocols := s.options.Transports
	o := s.options.Security
	needsToken := func(address string) bool { return NeedsToken(protocols, o, address) }

	// The user already knows an explicitly configured token.
	if o.Token == "" && slices.ContainsFunc(s.Addresses(), needsToken) {
		_, err := o.ReadOrCreateToken()
		path, pathErr := o.TokenPath()
		if err = errors.Join(err, pathErr); err != nil {
			s.log.Error("failed to set up cluster token; remote hosts cannot connect", "error", err)
		} else {
			s.log.Warn("other hosts and users need the cluster token to connect; set "+security.TokenEnv+
				" in their environment to the contents of the token file", "file", path)
		}
	}

	if !slices.ContainsFunc(s.Addresses(), protocols.IsReadable) {
		return
	}

	s.log.Warn("connections are not encrypted: data and programs can be read or modified in transit; " +
		"use a private network or TLS")
	if s.options.Security.AllowUnauthenticated {
		s.log.Warn("unauthenticated connections are allowed: anyone who can connect can run code as this user")
	}
}

func (s *Scheduler) listen(ctx context.Context) error {
	for _, a := range s.options.Listen {
		if err := s.listenAfterPrevious(ctx, a); err != nil {
			return field.Errorf("scheduler: %s: %w", field.Name("Listen"), err)
		}
	}

	if !slices.Contains(s.options.Transports.Schemes(), "inproc") {
		return nil
	}

	l, err := s.listenOn(ctx, "inproc://")
	if err != nil {
		return fmt.Errorf("scheduler: listen for in-process clients: %w", err)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.inProcess = l
	return nil
}

func (s *Scheduler) listenOn(ctx context.Context, address string) (*comm.Listener, error) {
	l, err := s.options.Transports.Listen(ctx, address)
	if err != nil {
		return nil, err
	}

	if plugin, ok := l.Listener.(interface{ OnRestart(f func()) }); ok {
		plugin.OnRestart(func() { s.loop.Post(s.loop.Session().CommPluginExited) })
	}

	s.mu.Lock()
	s.listeners = append(s.listeners, l)
	s.mu.Unlock()
	return l, nil
}

// accept starts accepting connections on all listeners.
func (s *Scheduler) accept() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.listeners {
		s.wg.Go(func() { wire.Accept(s.ctx, l, s.log, s.serveConn) })
	}
}

// pageListeners returns the listeners that can also serve the dashboard.
func (s *Scheduler) pageListeners() []httpserver.PageListener {
	s.mu.Lock()
	defer s.mu.Unlock()

	var found []httpserver.PageListener
	for _, l := range s.listeners {
		if p, ok := l.Listener.(httpserver.PageListener); ok {
			found = append(found, p)
		}
	}
	return found
}
