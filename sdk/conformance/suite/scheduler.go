package suite

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

// scheduler is the suite's fake scheduler. It only sends workers what a case tells it to,
// and also acts as a peer that holds data.
type scheduler struct {
	set      *comm.Set
	ln       *comm.Listener
	server   *wire.Server
	pool     *wire.Pool
	sessions *record[*session]
	wg       sync.WaitGroup

	program       atomic.Pointer[taskProgram] // nil until a task names it
	programWanted atomic.Bool                 // a worker has requested the program
	withdrawn     atomic.Pointer[string]      // why a worker withdrew its Python runtime

	mu       sync.Mutex
	byAddr   map[string]*session
	data     map[wire.Key]wire.Opaque // values served to workers
	requests map[wire.Key]int         // number of requests for each value
}

// heartbeat is the heartbeat interval sent to workers, in seconds.
const heartbeat = 0.1

// clusterSecurity holds the token of the suite's schedulers and workers on systems that
// cannot identify local users. Elsewhere it is empty, since no token is needed.
var clusterSecurity = sync.OnceValue(func() security.Options {
	if peeruid.IdentifiesTCP() {
		return security.Options{}
	}
	return security.Options{Token: rand.Text()}
})

// newScheduler starts a scheduler that listens on loopback until the case finishes.
func (e *env) newScheduler(ctx context.Context) (*scheduler, error) {
	set, err := comm.NewSet(comm.TCP())
	if err != nil {
		return nil, err
	}

	ln, err := set.Listen(ctx, "tcp://127.0.0.1:0")
	if err != nil {
		return nil, err
	}

	s := &scheduler{
		set:      set,
		ln:       ln,
		sessions: &record[*session]{},
		byAddr:   map[string]*session{},
		data:     map[wire.Key]wire.Opaque{},
		requests: map[wire.Key]int{},
	}

	var settings wire.Settings
	if o := clusterSecurity(); o.Token != "" {
		settings.Access = o.Access()
	}

	dialWorker := func(ctx context.Context, address string) (net.Conn, error) { return set.Dial(ctx, address) }
	s.pool = wire.NewPool(dialWorker, settings, 0)

	s.server = &wire.Server{Settings: settings, Logger: hclog.NewNullLogger(), Handle: s.serveRequest}
	s.wg.Go(func() { s.server.Serve(context.WithoutCancel(ctx), ln) }) // until the listener is closed
	e.addCleanup(s.close)
	return s, nil
}

func (s *scheduler) address() string { return s.ln.ContactAddress() }

func (s *scheduler) close() error {
	_ = s.ln.Close()
	s.server.Close()
	err := s.pool.Close()
	s.wg.Wait()
	return err
}

// serveRequest handles a request. For a worker registration, it serves the worker's
// stream until it closes.
func (s *scheduler) serveRequest(c *wire.Conn, in wire.Incoming) (closeConn bool) {
	if in.Close {
		return true
	}
	if m, ok := in.Msgs[0].(*wire.RegisterWorker); ok {
		s.register(c, m)
		return true
	}

	response := s.respond(in.Msgs[0])
	if !in.Reply {
		return false
	}
	return c.SendValue(response) != nil
}

// respond returns the response to a request.
func (s *scheduler) respond(m wire.Msg) any {
	switch m := m.(type) {
	case *wire.HeartbeatWorker:
		s.mu.Lock()
		w := s.byAddr[m.Address]
		s.mu.Unlock()

		if w == nil {
			return encodeMap(map[string]any{"status": "missing"})
		}

		w.heartbeats.add(m)
		return encodeMap(map[string]any{"status": "OK", "time": now(), "heartbeat-interval": heartbeat})
	case *wire.GetData:
		return s.getData(m)
	}

	switch m.Op() {
	case "retire_workers": // no other worker can take the data
		return encodeMap(map[string]any{})
	case "worker_runtime":
		fields, _ := wire.MapOf(m) // an unreadable request withdraws nothing
		if reason, ok := fields.Field("error"); ok {
			s.withdrawn.Store(new(reason.Text()))
		}
		return encodeMap(map[string]any{"status": "OK"})
	case "program_find", "program_read":
		reply, err := s.deliver(m)
		if err != nil {
			return wire.FailureOf(err)
		}
		return reply
	}

	return wire.FailureOf(fmt.Errorf("the conformance suite's scheduler does not support operation %q", m.Op()))
}

// addData stores a value for workers to fetch.
func (s *scheduler) addData(k wire.Key, v wire.Opaque) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.data[k] = v
}

// requestCount returns the number of times that workers requested a value.
func (s *scheduler) requestCount(k wire.Key) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.requests[k]
}

func (s *scheduler) getData(m *wire.GetData) *wire.GetDataReply {
	s.mu.Lock()
	defer s.mu.Unlock()

	r := &wire.GetDataReply{Status: "OK", Data: wire.DataMap{}}
	for _, k := range m.Keys {
		s.requests[k]++
		if v, ok := s.data[k]; ok {
			r.Data = append(r.Data, wire.DataItem{Key: k, Value: v})
		}
	}
	return r
}

func now() float64 { return float64(time.Now().UnixNano()) / 1e9 }

// encodeMap encodes a map of simple values.
func encodeMap(m map[string]any) any {
	o, err := wire.OpaqueOf(m)
	if err != nil {
		return wire.FailureOf(err)
	}
	return o
}
