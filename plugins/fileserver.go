package plugins

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
)

// fileServer passes on the plugins and the environment that a job downloads. It has its own port, because
// the worker's does not exist yet. Only jobs have one.
type fileServer struct {
	create sync.Once
	peers  *delivery.Peers

	listen  sync.Once // sets the fields below
	address string    // "" if it does not listen
	stop    func()
}

// peersFor returns the peers of the job that runs the worker described by o, or nil if s is nil.
func (s *fileServer) peersFor(o worker.StartOptions, transports *comm.Set, logger hclog.Logger) *delivery.Peers {
	if s == nil {
		return nil
	}

	address := func(ctx context.Context) string {
		s.listen.Do(func() {
			if err := s.start(ctx, o, transports, logger); err != nil {
				logger.Info("cannot pass downloads on to other hosts", "error", err)
			}
		})
		return s.address
	}

	s.create.Do(func() {
		settings := wire.Settings{WriteTimeout: time.Minute, Access: transports.Access()}
		s.peers = &delivery.Peers{Dial: delivery.DialOnce(transports), Wire: settings, Address: address}
	})
	return s.peers
}

func (s *fileServer) start(ctx context.Context, o worker.StartOptions, transports *comm.Set, logger hclog.Logger) error {
	if slices.Contains(o.BlockedHandlers, delivery.ReadOp) {
		return nil
	}

	address, err := transports.ListenAddressFor(o.Scheduler)
	if err != nil {
		return err
	}

	// Use the worker's interface, but leave its port free.
	scheme, rest := comm.Split(o.ListenAddress, comm.SchemeName(address))
	if host, _, err := net.SplitHostPort(rest); err == nil {
		address = comm.Join(scheme, comm.JoinHostPort(host, 0))
	}

	listener, err := transports.Listen(ctx, address)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	server := &wire.Server{Settings: s.peers.Wire, Logger: logger}
	server.Handle = func(c *wire.Conn, in wire.Incoming) (closeConn bool) {
		return in.Msgs[0].Op() != delivery.ReadOp || c.SendValue(s.peers.Answer(ctx, in.Msgs[0])) != nil
	}

	var serving sync.WaitGroup
	serving.Go(func() { server.Serve(ctx, listener) })

	s.address = listener.ContactAddress()
	s.stop = func() {
		cancel()
		_ = listener.Close() // nothing is written to it
		server.Close()
		serving.Wait()
	}
	return nil
}

func (s *fileServer) close() {
	if s == nil {
		return
	}

	s.listen.Do(func() {}) // it must not start later
	if s.stop != nil {
		s.stop()
	}
}
