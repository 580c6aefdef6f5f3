package wire

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/security"
)

// farConn is a connection whose peer appears to be on another host.
type farConn struct{ net.Conn }

func (farConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 7} }

// certifiedConn is a connection whose transport authenticates the peer.
type certifiedConn struct {
	net.Conn
	authenticated bool
}

func (c certifiedConn) PeerAuthenticated() bool { return c.authenticated }

// recordingConn records everything written to it.
type recordingConn struct {
	net.Conn
	mu      sync.Mutex
	written bytes.Buffer
}

func (c *recordingConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	c.written.Write(b)
	c.mu.Unlock()
	return c.Conn.Write(b)
}

// accept connects to a server and makes a request. wrap is applied to the server's end of
// the connection.
func accept(t *testing.T, wrap func(net.Conn) net.Conn, client net.Conn, server net.Conn, ofServer, ofClient security.Options) (serverErr, clientErr error) {
	t.Helper()

	var served sync.WaitGroup
	served.Go(func() {
		var c *Conn
		if c, serverErr = AcceptConn(t.Context(), wrap(server), Settings{Access: ofServer.Access()}); serverErr != nil {
			return
		}
		defer func() { _ = c.Close() }()

		if _, serverErr = c.WaitForRequest(c.Recv); serverErr == nil {
			serverErr = c.SendValue("pong")
		}
	})

	c, clientErr := NewConn(t.Context(), client, Settings{Access: ofClient.Access()})
	if clientErr == nil {
		_, clientErr = c.CallRaw(&UnknownMsg{Name: "ping"})
		_ = c.Close()
	}

	served.Wait()
	return serverErr, clientErr
}

func connectTCP(t *testing.T) (client, server net.Conn) {
	t.Helper()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	if client, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if server, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return client, server
}

func TestAuth_AccessRules(t *testing.T) {
	far := func(c net.Conn) net.Conn { return farConn{c} }
	near := func(c net.Conn) net.Conn { return c }
	token := security.Options{Token: strings.Repeat("a", 20)}
	other := security.Options{Token: strings.Repeat("b", 20)}
	none := security.Options{TokenFile: "/no/such/file"}

	// Where users are not identified, a client needs the token, and must trust a server that does not prove it.
	ownUser, trusting := "", none
	if !peeruid.IdentifiesTCP() {
		ownUser = "set GDASK_TOKEN"
		trusting.AllowUnauthenticated = true
	}

	for name, k := range map[string]struct {
		wrap             func(net.Conn) net.Conn
		ofServer, client security.Options
		refused          string // substring of the client's error; "" if accepted
	}{
		"same user on this machine":            {near, token, none, ownUser},
		"far with the token":                   {far, token, token, ""},
		"far with another token":               {far, token, other, "this program uses a different token; set GDASK_TOKEN"},
		"far without a token":                  {far, token, none, "/no/such/file: no such file or directory; set GDASK_TOKEN"},
		"far, and everybody may connect":       {far, security.Options{AllowUnauthenticated: true}, trusting, ""},
		"certificate":                          {func(c net.Conn) net.Conn { return certifiedConn{c, true} }, token, trusting, ""},
		"proxy of this user without the token": {func(c net.Conn) net.Conn { return certifiedConn{c, false} }, token, none, "set GDASK_TOKEN"},
		"proxy of this user with the token":    {func(c net.Conn) net.Conn { return certifiedConn{c, false} }, token, token, ""},
		"server without a token":               {far, security.Options{TokenFile: "/dev/null/token"}, token, "the server cannot verify tokens"},
	} {
		t.Run(name, func(t *testing.T) {
			client, server := connectTCP(t)
			serverErr, clientErr := accept(t, k.wrap, client, server, k.ofServer, k.client)
			var refused *UnauthenticatedError
			if (k.refused == "") != (serverErr == nil) || (serverErr != nil && !errors.As(serverErr, &refused)) {
				t.Errorf("the server's error is %v", serverErr)
			}

			if (k.refused == "" && clientErr != nil) ||
				(k.refused != "" && (clientErr == nil || !IsFinal(clientErr) ||
					!strings.Contains(clientErr.Error(), k.refused))) {
				t.Errorf("the client's error is %v, want %q", clientErr, k.refused)
			}
		})
	}
}

// unknownServer is a connection to a server whose user the kernel cannot identify.
type unknownServer struct{ net.Conn }

func (unknownServer) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }

// Another user may be listening on the address where this user's scheduler used to be.
func TestAuth_RejectsForeignServers(t *testing.T) {
	far := func(c net.Conn) net.Conn { return farConn{c} }
	known := func(c net.Conn) net.Conn { return certifiedConn{c, true} }
	token := security.Options{Token: strings.Repeat("a", 20)}
	other := security.Options{Token: strings.Repeat("b", 20)}
	everybody := security.Options{AllowUnauthenticated: true}
	for name, k := range map[string]struct {
		wrap             func(net.Conn) net.Conn
		ofServer, client security.Options
		refused          bool
	}{
		"one that asks for no token": {known, token, token, peeruid.IdentifiesTCP()}, // otherwise the client asks for a proof
		"one that cannot prove it":   {known, other, token, true},
		"one that accepts everybody": {far, everybody, token, true},
		"one that this side trusts":  {far, everybody, everybody, false},
		"one with the token":         {far, token, token, false},
		"one with another token":     {far, other, token, true},
	} {
		t.Run(name, func(t *testing.T) {
			client, server := connectTCP(t)
			_, err := accept(t, k.wrap, unknownServer{client}, server, k.ofServer, k.client)
			if k.refused != (err != nil) || (err != nil && !IsFinal(err)) {
				t.Errorf("the client's error is %v", err)
			}
		})
	}

	t.Run("one that accepts every proof", func(t *testing.T) {
		client, server := connectTCP(t)
		var served sync.WaitGroup
		defer served.Wait()

		served.Go(func() {
			s := NewPlainConn(server, Settings{})
			_ = s.exchangeHandshakes(security.NewChallenge())
			_, _ = s.next()
			_ = s.SendValue(map[string]any{verdictField: "", macField: make([]byte, 32)})
		})

		_, err := NewConn(t.Context(), unknownServer{client}, Settings{Access: token.Access()})
		if _, refused := errors.AsType[*security.OtherUserError](err); !refused {
			t.Errorf("the client's error is %v", err)
		}
	})
}

// Each kind of peer must receive the reason in a field that Dask displays to the user.
func TestAuth_ExplainsRejectionToDask(t *testing.T) {
	for name, k := range map[string]struct {
		request Msg
		reason  func(Incoming) string
	}{
		"client": {&RegisterClient{Client: "c"}, func(in Incoming) string { return in.Msgs[0].(*StreamStart).Error }},
		"worker": {&RegisterWorker{Address: "w"}, func(in Incoming) string {
			reply := new(RegisterWorkerReply)
			if err := DecodeBody(in.Raw, reply); err != nil || reply.Status != "error" {
				t.Errorf("%+v, %v", reply, err)
			}
			return reply.Message
		}},
		"request": {&UnknownMsg{Name: "identity"}, func(in Incoming) string {
			failure := new(Failure)
			if err := DecodeBody(in.Raw, failure); err != nil ||
				!strings.HasPrefix(failure.Exception.Text(), "cbuiltins\nPermissionError\n") {
				t.Errorf("%+v, %v", failure, err)
			}
			return failure.ExceptionText
		}},
	} {
		t.Run(name, func(t *testing.T) {
			client, server := connectTCP(t)
			var served sync.WaitGroup
			served.Go(func() {
				_, _ = AcceptConn(t.Context(), farConn{server}, Settings{Access: security.Options{}.Access()})
			})
			defer served.Wait()

			c := NewPlainConn(client, Settings{})
			if err := errors.Join(c.exchangeHandshakes(nil), c.Send(k.request)); err != nil {
				t.Fatal(err)
			}

			in, err := c.Recv()
			if err != nil || k.reason(in) != daskRefusal() {
				t.Errorf("%+v, %v", in, err)
			}
		})
	}
}

// Python workers challenge unknown peers if their scheduler does. A worker on the
// scheduler's host is never challenged itself, so it needs the handshake to find out.
func TestAuth_AdvertisesChallengePolicy(t *testing.T) {
	for _, everybody := range []bool{false, true} {
		client, server := connectTCP(t)
		recorded := &recordingConn{Conn: server}
		o := security.Options{Token: strings.Repeat("a", 20), AllowUnauthenticated: everybody}
		known := func(c net.Conn) net.Conn { return certifiedConn{c, true} }
		if serverErr, clientErr := accept(t, known, known(client), recorded, o, o); serverErr != nil || clientErr != nil {
			t.Fatal(serverErr, clientErr)
		}

		if reported := bytes.Contains(recorded.written.Bytes(), []byte(requiresProofField)); reported == everybody {
			t.Errorf("everybody may connect: %v, and the handshake says that others are asked: %v", everybody, reported)
		}
	}
}

// A recorded connection cannot be replayed and does not reveal the token.
func TestAuth_RejectsReplay(t *testing.T) {
	token := security.Options{Token: strings.Repeat("a", 20)}
	far := func(c net.Conn) net.Conn { return farConn{c} }
	client, server := connectTCP(t)
	recorded := &recordingConn{Conn: client}
	if serverErr, clientErr := accept(t, far, recorded, server, token, token); serverErr != nil || clientErr != nil {
		t.Fatal(serverErr, clientErr)
	}
	if bytes.Contains(recorded.written.Bytes(), []byte(token.Token)) {
		t.Error("the token was sent")
	}

	client, server = connectTCP(t)
	var response []byte
	var replayed sync.WaitGroup
	replayed.Go(func() {
		_, _ = client.Write(recorded.written.Bytes())
		response, _ = io.ReadAll(client)
	})

	_, err := AcceptConn(t.Context(), farConn{server}, Settings{Access: token.Access()})
	replayed.Wait()
	if !errors.Is(err, security.ErrOtherToken) || bytes.Contains(response, []byte("pong")) {
		t.Errorf("the server's error is %v, its answer %q", err, response)
	}
}

func TestAccept_EvictsLongestIdle(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	s := &Server{
		Settings: Settings{Connections: NewConnections(4, 3)},
		Logger:   hclog.NewNullLogger(),
		Handle:   func(c *Conn, _ Incoming) bool { return c.SendValue("pong") != nil },
	}

	var served sync.WaitGroup
	served.Go(func() { s.Serve(t.Context(), l) })
	defer served.Wait()
	defer s.Close()
	defer l.Close()

	dialled := 0
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		dialled++
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}

	pools := make([]*Pool, 10)
	for i := range pools {
		pools[i] = NewPool(dial, Settings{}, 0)
		defer pools[i].Close()
	}

	for round := range 3 { // each pool reuses its connection or opens a new one
		for i, p := range pools {
			if _, err := p.CallRaw(t.Context(), l.Addr().String(), &UnknownMsg{Name: "ping"}); err != nil {
				t.Fatalf("round %d, pool %d: %v", round, i, err)
			}
		}
	}

	if dialled <= len(pools) {
		t.Errorf("%d connections were enough for %d pools, though the server keeps 3", dialled, len(pools))
	}
}

// deadlineConn signals when the read deadline is cleared.
type deadlineConn struct {
	net.Conn
	unbounded chan struct{}
}

func (c *deadlineConn) SetReadDeadline(t time.Time) error {
	if t.IsZero() {
		c.unbounded <- struct{}{}
	}
	return c.Conn.SetReadDeadline(t)
}

// Reading a large value may take longer than the timeout for starting the first request.
func TestAccept_SlowFirstRequest(t *testing.T) {
	near, far := net.Pipe()
	server := &deadlineConn{far, make(chan struct{}, 1)}
	accepted := make(chan *Conn, 1)
	go func() {
		c, err := AcceptConn(context.Background(), server, Settings{Connections: NewConnections(1, 1)})
		if err != nil {
			t.Error(err)
		}
		accepted <- c
	}()

	client, err := NewConn(t.Context(), near, Settings{})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	c := <-accepted
	defer c.Close()

	received := make(chan error, 1)
	go func() {
		_, err := c.WaitForRequest(c.Recv)
		received <- err
	}()

	message := append(frameHeader(1), 0xc0)
	if _, err := near.Write(message[:20]); err != nil {
		t.Fatal(err)
	}

	select {
	case <-server.unbounded:
	case <-time.After(30 * time.Second):
		t.Fatal("the rest of the request has a deadline")
	}
	if other := c.connections.idle.queue.Len(); other != 0 {
		t.Error("a connection counts as idle while a request arrives")
	}
	if _, err := near.Write(message[20:]); err != nil {
		t.Fatal(err)
	}
	if err := <-received; err != nil {
		t.Fatal(err)
	}
}

// These cases run as on macOS and Windows, except that the server may see what one on Linux would.
func TestAuth_UnidentifiedLocalPeers(t *testing.T) {
	defer peeruid.DisableTCP()()

	token := security.Options{Token: strings.Repeat("a", 20)}
	other := security.Options{Token: strings.Repeat("b", 20)}
	none := security.Options{TokenFile: "/no/such/file"}
	open := security.Options{AllowUnauthenticated: true}
	for name, k := range map[string]struct {
		server, client                    security.Options
		tunnel, worker, isDask, wasProven bool
		refused                           string // substring of the client's error; "" if accepted
	}{
		"token":                         {server: token, client: token},
		"no token":                      {server: token, client: none, refused: "requires the cluster token"},
		"another token":                 {server: token, client: other, refused: "different token"},
		"worker, another token":         {server: token, client: other, worker: true, refused: "different token"},
		"scheduler that proves nothing": {server: open, client: token, refused: "did not prove that it knows your token"},
		"open scheduler, open client":   {server: open, client: open},
		"tunnel":                        {server: token, client: token, tunnel: true},
		"tunnel, another token":         {server: token, client: other, tunnel: true, refused: "different token"},
		"worker that proves nothing":    {server: open, client: token, worker: true, refused: "did not prove"},
		"worker behind a tunnel":        {server: token, client: token, worker: true, tunnel: true},
		"Dask's worker":                 {isDask: true, client: token, worker: true},
		"another server on a proven one's port": {
			isDask:    true,
			client:    token,
			worker:    true,
			wasProven: true,
			refused:   "did not prove",
		},
	} {
		t.Run(name, func(t *testing.T) {
			provenServers.Clear()
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()

			connect := func(server security.Options, isDask bool) error {
				var served sync.WaitGroup
				defer served.Wait()

				client, err := net.Dial("tcp", l.Addr().String())
				if err != nil {
					return err
				}
				defer client.Close()

				nc, err := l.Accept()
				if err != nil {
					return err
				}

				if k.tunnel {
					nc = certifiedConn{nc, true}
				}

				served.Go(func() {
					defer nc.Close()
					if isDask {
						_ = NewPlainConn(nc, Settings{}).SendValue(map[string]any{"compression": nil})
					} else {
						_, _ = AcceptConn(t.Context(), nc, Settings{Access: server.Access(), AdmitsReaders: !k.worker})
					}
					_, _ = io.Copy(io.Discard, nc)
				})

				_, err = newConn(t.Context(), client, Settings{Access: k.client.Access()}, k.worker)
				return err
			}

			if k.wasProven {
				if err := connect(token, false); err != nil {
					t.Fatal(err)
				}
			}
			if err := connect(k.server, k.isDask); (err == nil) != (k.refused == "") ||
				(err != nil && (!IsFinal(err) || !strings.Contains(err.Error(), k.refused))) {
				t.Errorf("got %v, want %q", err, k.refused)
			}
		})
	}
}
