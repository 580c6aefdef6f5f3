package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/nanny"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/websocket"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
)

// remoteTCP is TCP with every peer appearing to be remote, so the kernel cannot authenticate
// any of them.
type remoteTCP struct{ comm.Transport }

func (t remoteTCP) Listen(ctx context.Context, address string) (net.Listener, error) {
	l, err := t.Transport.Listen(ctx, address)
	return remoteListener{l}, err
}

type remoteListener struct{ net.Listener }

func (l remoteListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return remoteConn{c}, err
}

type remoteConn struct{ net.Conn }

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }

var (
	increment = gdask.Func[int]("increment", func(x int) int { return x + 1 })

	// incrementElsewhere connects from a worker to the scheduler, and to other workers to
	// fetch the result.
	incrementElsewhere = gdask.Func[int]("increment-elsewhere", func(ctx context.Context, x int) (int, error) {
		c, err := gdask.TaskClient(ctx)
		if err != nil {
			return 0, err
		}
		y, err := increment.Submit(c, x).Result(ctx)
		return y, errors.Join(err, c.Close())
	})
)

// openFiles returns the number of open file descriptors, or 0 if unavailable.
func openFiles() int {
	files, _ := os.ReadDir("/proc/self/fd")
	return len(files)
}

// heapBytes returns the live heap size after a garbage collection.
func heapBytes() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// attackedCluster starts a cluster that treats all peers as remote, and a client that has
// its token.
func attackedCluster(t *testing.T, token security.Options) (*LocalCluster, *gdask.Client) {
	t.Helper()
	far, err := comm.NewSet(remoteTCP{comm.TCP()})
	if err != nil {
		t.Fatal(err)
	}
	return clusterWithClient(t, "tcp", far, token)
}

// clusterWithClient starts a cluster with the given protocol, and a client. transports
// may be nil.
func clusterWithClient(t *testing.T, protocol string, transports *comm.Set, s security.Options) (*LocalCluster, *gdask.Client) {
	t.Helper()

	c, err := Local(t.Context(), withProfile(LocalOptions{
		Workers:     2,
		Threads:     1,
		WorkerClass: worker.Threadpool,
		Security:    s,
		Scheduler: scheduler.Options{
			Transports:       transports,
			Listen:           []string{protocol + "://127.0.0.1:0"},
			DashboardAddress: "none",
		},
		Plugins: plugins.Settings{Transports: transports},
	}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})

	client, err := gdask.NewClient(t.Context(), c, gdask.ClientOptions{NotDefault: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := client.Close(); err != nil {
			t.Error(err)
		}
	})
	return c, client
}

// untrustedPeers describes unauthenticated peers and how they connect.
type untrustedPeers struct {
	dial    func(address string) (net.Conn, error)
	refusal string // expected in responses to their requests
	attacks map[string]func(*attacker) error
}

var (
	dialTCP = func(address string) (net.Conn, error) { return net.Dial("tcp", address) }

	// dialTLS connects without a certificate.
	dialTLS = func(address string) (net.Conn, error) {
		return tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true})
	}

	// dialProxy connects over WebSocket like a proxy, which the kernel cannot authenticate.
	dialProxy = func(address string) (net.Conn, error) {
		proxy := websocket.WS().(comm.HeaderTransport).WithHeaders(map[string]string{"X-Forwarded-For": "192.0.2.1"})
		return proxy.Dial(context.Background(), address)
	}
)

// noToken is part of the refusal on every system.
const noToken = "import gdask_token"

func TestAttacks_TCP(t *testing.T) {
	token := security.Options{Token: strings.Repeat("t", 20)}
	c, client := attackedCluster(t, token)
	survive(t, c, client, token, untrustedPeers{dialTCP, noToken, attacks()})
}

func TestAttacks_WebSocket(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	token := security.Options{Token: strings.Repeat("t", 20)}
	c, client := clusterWithClient(t, "ws", nil, token)
	survive(t, c, client, token, untrustedPeers{dialProxy, noToken, attacks()}, untrustedPeers{dialTCP, "", floods(heldFlood)})
}

func TestAttacks_TLS(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}

	certificates, err := security.Temporary()
	if err != nil {
		t.Fatal(err)
	}

	c, client := clusterWithClient(t, "tls", nil, certificates)
	requests := map[string]func(*attacker) error{
		"function":      request("run", "function", []byte("x")),
		"many requests": many(500, greeting()),
	}
	survive(t, c, client, certificates, untrustedPeers{dialTLS, "", requests}, untrustedPeers{dialTCP, "", floods(rejectedFlood)})
}

// survive runs the attacks against the scheduler and a worker. Both must keep serving the
// client throughout, and must not leak memory or file descriptors.
func survive(t *testing.T, c *LocalCluster, client *gdask.Client, token security.Options, all ...untrustedPeers) {
	t.Helper()

	works := func(x int) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), testprofile.WaitTimeout())
		defer cancel()
		if y, err := incrementElsewhere.Submit(client, x).Result(ctx); err != nil || y != x+1 {
			t.Fatalf("the client gets %d, %v", y, err)
		}
	}
	works(0)
	goroutines := runtime.NumGoroutine()
	files := openFiles()

	memory := heapBytes()
	servers := map[string]string{"scheduler": c.SchedulerAddress(), "worker": c.Workers()[0].Address}
	n := 0
	attackBy := func(s untrustedPeers, name string, attack func(*attacker) error) {
		for server, address := range servers {
			if strings.HasPrefix(name, "replayed") && (server == "worker" || s.refusal == "") {
				continue // no registration to replay
			}

			_, address, _ = strings.Cut(address, "://")
			a := &attacker{dial: func() (net.Conn, error) { return s.dial(address) }, token: token, refusal: s.refusal}
			if err := attack(a); err != nil {
				t.Errorf("%s against the %s: %v", name, server, err)
			}

			n++
			works(n)
			if now := heapBytes(); now > memory+128<<20 {
				t.Errorf("%s against the %s: %d bytes are in use, before it were %d", name, server, now, memory)
			}

			for _, c := range a.open {
				_ = c.Close()
			}
		}
	}

	for _, s := range all {
		for name, attack := range s.attacks {
			attackBy(s, name, attack)
		}
	}

	const pooled = 40 // the client's tasks keep a few connections open; the attacks opened thousands
	deadline := time.After(testprofile.WaitTimeout())
	for again := time.Tick(10 * time.Millisecond); runtime.NumGoroutine() > goroutines+pooled || openFiles() > files+pooled; {
		select {
		case <-again:
		case <-deadline:
			t.Fatalf("%d goroutines and %d files are left, before the attacks were %d and %d",
				runtime.NumGoroutine(), openFiles(), goroutines, files)
		}
	}

	if now := heapBytes(); now > memory+32<<20 {
		t.Errorf("%d bytes are in use, before the attacks were %d", now, memory)
	}
	works(1000)
}

// Retrying would not help, and would hide the cause for minutes.
func TestToken_MismatchStopsWorkersAndNannies(t *testing.T) {
	c, _ := attackedCluster(t, security.Options{Token: strings.Repeat("t", 20)})
	far, err := comm.NewSet(remoteTCP{comm.TCP()})
	if err != nil {
		t.Fatal(err)
	}

	classes, err := NewHost(plugins.Settings{Transports: far})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = classes.Close(context.WithoutCancel(t.Context())) }()

	o := worker.StartOptions{Scheduler: c.SchedulerAddress(), NThreads: 1}
	o.Security.Token = strings.Repeat("x", 20)
	if w, err := classes.StartWorker(t.Context(), worker.Threadpool, true, o); err == nil ||
		!strings.Contains(err.Error(), "a different token") {
		t.Errorf("the worker %v: %v", w, err)
	}

	n, err := nanny.Start(t.Context(), nanny.Settings{
		Scheduler:  c.SchedulerAddress(),
		Transports: far,
		Security:   o.Security,
		Logger:     hclog.NewNullLogger(),
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.Register(t.Context()); !wire.IsFinal(err) {
		t.Errorf("the nanny: %v", err)
	}
	if err := n.Close(); err != nil {
		t.Error(err)
	}
}
