package gdask_test

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/worker"
)

var joinWords = gdask.Func[string]("joinWords", func(a, b string) string { return a + b })

func temporarySecurity(t *testing.T) security.Options {
	t.Helper()
	o, err := security.Temporary()
	must(t, err)
	return o
}

// Worker processes, program hosts and task clients must all receive their certificates.
func TestEncryption_Clusters(t *testing.T) {
	for _, kind := range []string{"processes", "other program"} {
		t.Run(kind, func(t *testing.T) {
			ctx := testContext(t, 90*time.Second)
			o := clusterKinds[kind]
			o.Security = temporarySecurity(t)

			c := newClient(t, ctx, o)
			for _, w := range c.Cluster().(*cluster.LocalCluster).Workers() {
				if scheme, _ := comm.Split(w.Address, ""); scheme != "tls" || w.Pid == os.Getpid() {
					t.Errorf("worker %s in process %d", w.Address, w.Pid)
				}
			}

			testOneTask(t, ctx, c)
			testTreeOfFutures(t, ctx, c)
			testTasksSubmitTasks(t, ctx, c)
		})
	}
}

// recorder captures all traffic that passes through its proxies.
type recorder struct {
	mu    sync.Mutex
	bytes bytes.Buffer
}

func (r *recorder) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.bytes.Write(b)
}

// listen starts a proxy in front of target and returns the proxy's address.
func (r *recorder) listen(t *testing.T, target string) (string, error) {
	t.Helper()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}

	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { r.forward(near, target) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		wg.Wait()
	})
	return l.Addr().String(), nil
}

func (r *recorder) forward(near net.Conn, target string) {
	defer near.Close()

	far, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer far.Close()

	var wg sync.WaitGroup
	for _, c := range [][2]net.Conn{{near, far}, {far, near}} {
		wg.Go(func() {
			_, _ = io.Copy(io.MultiWriter(r, c[1]), c[0])
			_ = c[1].(*net.TCPConn).CloseWrite()
		})
	}
	wg.Wait()
}

// recorded is a transport whose listeners are reachable only through a recorder.
type recorded struct {
	comm.Transport
	t        *testing.T
	recorder *recorder
}

func (r recorded) Encrypted() bool { return r.Scheme() == "tls" }

func (r recorded) WithTLS(certificates *security.TLS) comm.Transport {
	if secure, ok := r.Transport.(comm.SecureTransport); ok {
		r.Transport = secure.WithTLS(certificates)
	}
	return r
}

func (r recorded) Contact(bound net.Addr) (string, error) {
	address, err := r.Transport.Contact(bound)
	if err != nil {
		return "", err
	}
	return r.recorder.listen(r.t, address)
}

func TestEncryption_NoPlaintext(t *testing.T) {
	for _, c := range []struct {
		name      string
		transport comm.Transport
		security  security.Options
		readable  bool
	}{
		{"tcp", comm.TCP(), security.Options{}, true},
		{"tls", comm.TLS(), temporarySecurity(t), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx := testContext(t, 60*time.Second)
			r := new(recorder)
			set, err := comm.NewSet(recorded{c.transport, t, r})
			must(t, err)

			o := cluster.LocalOptions{WorkerClass: worker.Threadpool, Workers: 2, Threads: 1, Security: c.security}
			o.Scheduler.Transports = set
			o.Plugins.Transports = set
			o.Scheduler.Listen = []string{c.name + "://127.0.0.1:0"}

			client := newClient(t, ctx, o)
			first := joinWords.With(gdask.Options{Key: "key-of-a-task"}).Submit(client, "an-argument-", "of-a-task")
			got, err := joinWords.Submit(client, first, "-with-a-result").Result(ctx)

			must(t, err)
			if got != "an-argument-of-a-task-with-a-result" {
				t.Errorf("result %q", got)
			}

			must(t, client.Close())

			r.mu.Lock()
			defer r.mu.Unlock()

			for _, text := range []string{"joinWords", "key-of-a-task", "an-argument-", "-with-a-result", "update-graph", "compute-task"} {
				if bytes.Contains(r.bytes.Bytes(), []byte(text)) != c.readable {
					t.Errorf("%q can be read: %v, of %d bytes", text, !c.readable, r.bytes.Len())
				}
			}
		})
	}
}
