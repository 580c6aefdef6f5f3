package gdask_test

import (
	"crypto/rand"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

// runs counts the calls to countRun for each argument.
var runs sync.Map

var countRun = gdask.Func[int]("test.countRun", func(x int) int {
	n, _ := runs.LoadOrStore(x, new(atomic.Int32))
	n.(*atomic.Int32).Add(1)
	return x
})

// The connection breaks with messages in flight. No task may be lost or run twice.
func TestReconnect_ClientResumes(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	o := clusterKinds["threads"]
	o.Scheduler.Listen = []string{"tcp://127.0.0.1:0"}

	lc, err := cluster.Local(ctx, withProfile(o))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = lc.Close() }()

	p := newLossProxy(t, lc.SchedulerAddress())
	c, err := gdask.NewClient(ctx, p.address(), gdask.ClientOptions{NotDefault: true})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()

	runs.Clear()

	const n, rounds = 300, 6
	var fs []*gdask.Future[int]
	for round := range rounds {
		if round == rounds/2 {
			p.dropRequests() // nothing reaches the scheduler from now on
		}

		xs := make([]int, n)
		for i := range xs {
			xs[i] = round*n + i
		}
		fs = append(fs, countRun.Map(c, xs)...)
	}

	p.cut()
	got, err := gdask.Gather(ctx, fs)
	checkSequence(t, got, err)

	for x := range n * rounds {
		if k, ok := runs.Load(x); !ok || k.(*atomic.Int32).Load() != 1 {
			t.Fatalf("task %d did not run exactly once", x)
		}
	}
}

func TestReconnect_FailureFailsFutures(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	said, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	if err != nil {
		t.Fatal(err)
	}

	stderr := os.Stderr
	os.Stderr = said
	defer func() {
		os.Stderr = stderr
		_ = said.Close()
	}()

	o := clusterKinds["threads"]
	o.Scheduler.Listen = []string{"tcp://127.0.0.1:0"}

	lc, err := cluster.Local(ctx, withProfile(o))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = lc.Close() }()

	p := newLossProxy(t, lc.SchedulerAddress())
	c, err := gdask.NewClient(ctx, p.address(), gdask.ClientOptions{NotDefault: true, ReconnectTimeout: 100 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()

	p.dropRequests()
	f := inc.Submit(c, 1)
	_ = p.l.Close()
	p.cut()

	var ce *gdask.ConnectionError
	if _, err := f.Result(ctx); !errors.As(err, &ce) {
		t.Errorf("it ends with %v", err)
	}
	if text, err := os.ReadFile(said.Name()); err != nil || !strings.Contains(string(text), "lost connection to the scheduler") {
		t.Errorf("the program says nothing while it waits: %q, %v", text, err)
	}
}

var nonce = gdask.Func[string]("test.nonce", func(int) string { return rand.Text() })

// The worker's connection to the scheduler breaks three times, but its results are not
// recomputed.
func TestReconnect_WorkerKeepsResults(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	o := clusterKinds["processes"]
	o.Workers = cluster.NoWorkers
	c := newClient(t, ctx, o)
	p := newLossProxy(t, c.SchedulerAddress())
	startWorker(t, ctx, plugins.Settings{}, worker.StartOptions{Scheduler: p.address(), Name: "far"})

	fs := nonce.With(gdask.Options{Impure: true}).Map(c, repeat(0, 20))
	first, err := gdask.Gather(ctx, fs)
	if err != nil {
		t.Fatal(err)
	}

	for range 3 {
		p.cut()
		if _, err := inc.With(gdask.Options{Impure: true}).Submit(c, 1).Result(ctx); err != nil { // wait for the worker to rejoin
			t.Fatal(err)
		}
	}

	second, err := gdask.Gather(ctx, fs)
	if err != nil || !slices.Equal(first, second) {
		t.Errorf("results were computed again: %v", err)
	}
}

// lossProxy forwards connections to a scheduler, and can drop data or break the
// connections on demand.
type lossProxy struct {
	l      net.Listener
	target string
	wg     sync.WaitGroup
	mu     sync.Mutex
	conns  []net.Conn
	drop   bool // whether to drop data sent by clients and workers
}

func newLossProxy(t *testing.T, scheduler string) *lossProxy {
	t.Helper()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	p := &lossProxy{l: l, target: strings.TrimPrefix(scheduler, "tcp://")}
	p.wg.Go(p.accept)
	t.Cleanup(func() {
		_ = l.Close()
		p.cut()
		p.wg.Wait()
	})
	return p
}

func (p *lossProxy) address() string { return "tcp://" + p.l.Addr().String() }

func (p *lossProxy) accept() {
	for {
		in, err := p.l.Accept()
		if err != nil {
			return
		}

		out, err := net.Dial("tcp", p.target)
		if err != nil {
			_ = in.Close()
			continue
		}

		p.mu.Lock()
		p.conns = append(p.conns, in, out)
		p.mu.Unlock()

		p.wg.Go(func() { p.forward(out, in, true) })
		p.wg.Go(func() { p.forward(in, out, false) })
	}
}

// forward copies data until one side closes.
func (p *lossProxy) forward(to, from net.Conn, toScheduler bool) {
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)

		p.mu.Lock()
		lost := toScheduler && p.drop
		p.mu.Unlock()

		if n > 0 && !lost {
			if _, err := to.Write(buf[:n]); err != nil {
				break
			}
		}

		if err != nil {
			break
		}
	}

	_, _ = to.Close(), from.Close()
}

// dropRequests drops all data sent to the scheduler until cut is called.
func (p *lossProxy) dropRequests() {
	p.mu.Lock()
	p.drop = true
	p.mu.Unlock()
}

// cut closes all existing connections. New connections work normally.
func (p *lossProxy) cut() {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, c := range p.conns { // close first, so that data still in flight is dropped
		_ = c.Close()
	}
	p.conns = nil
	p.drop = false
}
