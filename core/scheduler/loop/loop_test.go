package loop

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Callers clean up when Do returns an error, so the function must not run afterward.
func TestDo_SkipsFunctionAfterFailure(t *testing.T) {
	l, _ := runLoop(t, options.Options{})
	gate := make(chan struct{})
	ran := false
	l.Post(func() { <-gate })
	gone, cancel := context.WithCancel(t.Context())

	cancel()
	if err := l.Do(gone, func() { ran = true }); !errors.Is(err, context.Canceled) {
		t.Errorf("given up with %v", err)
	}

	close(gate)
	if err := l.Do(t.Context(), func() {}); err != nil || ran {
		t.Errorf("ran: %v, %v", ran, err)
	}
}

// Once the function has started, Do waits for it even if its context is cancelled.
func TestDo_WaitsForStartedFunction(t *testing.T) {
	l, _ := runLoop(t, options.Options{})
	ctx, cancel := context.WithCancel(t.Context())
	ran := false
	err := l.Do(ctx, func() {
		cancel()
		<-time.After(time.Millisecond) // give Do a chance to return early
		ran = true
	})
	if err != nil || !ran {
		t.Errorf("ran: %v, %v", ran, err)
	}
}

// closable is a scheduler plugin that signals when it is closed.
type closable struct{ closed chan struct{} }

func (closable) Start(context.Context, hook.Scheduler) error { return nil }

func (c closable) Close(context.Context) error {
	close(c.closed)
	return nil
}

// If two plugins with the same name are registered concurrently, one is kept and the
// other is closed.
func TestPlugins_LastRegistrationWins(t *testing.T) {
	l, _ := runLoop(t, options.Options{})
	first := closable{make(chan struct{})}
	second := closable{make(chan struct{})}
	for _, p := range []closable{first, second} {
		if err := l.AddSchedulerPlugin(t.Context(), "p", p, nil); err != nil {
			t.Fatal(err)
		}
	}
	<-first.closed

	onLoop(t, l, func() {
		if rs := l.pluginRunners; len(rs) != 1 || rs[0].plugin != second {
			t.Errorf("plugins %v", rs)
		}
	})

	l.plugins.Close(t.Context())
	<-second.closed
	if err := l.AddSchedulerPlugin(t.Context(), "late", closable{}, nil); !errors.Is(err, ErrClosed) {
		t.Errorf("a scheduler that ends took a plugin: %v", err)
	}
}

// A client's messages may still be processed after it is removed.
func TestSubscribe_RemovedClient(t *testing.T) {
	l, _ := runLoop(t, options.Options{})
	r := &clientReader{l: l, id: "gone"}
	r.handle(&wire.SubscribeTopic{Topic: "x"})
	r.push()

	err := l.Do(t.Context(), func() {
		if n := len(l.topics.subscribers); n > 0 {
			t.Errorf("%d topics have subscribers", n)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestLoop_ShortLivedPeersLeakLittle(t *testing.T) {
	l, _ := runLoop(t, options.Options{})
	onLoop(t, l, func() {
		for i := range 5 * maxTopics {
			l.topics.peerLeft(fmt.Sprint("client ", i), l.session.Now())
		}
		if n := len(l.topics.departures); n > 2*maxTopics {
			t.Errorf("%d departures are remembered", n)
		}
	})
}

// duringRegistration calls do while a worker is waiting for its registration reply.
type duringRegistration struct {
	noRequests
	do func()
}

func (d duringRegistration) AssignPlugins(*session.Worker, *wire.RegisterWorkerReply) { d.do() }

// Otherwise it would register again.
func TestRetire_WhileJoining(t *testing.T) {
	const address = "tcp://127.0.0.1:1001"
	l, _ := runLoop(t, options.Options{})
	l.requests = duringRegistration{do: func() { l.CloseWorker(l.session.Worker(address), true, true) }} // runs on the loop

	worker := serve(t, func(c *wire.Conn) {
		l.ServeWorker(c, &wire.RegisterWorker{Address: address, Status: "running", NThreads: 1})
	})

	in, err := worker.Recv()
	if err != nil || len(in.Msgs) != 1 || in.Msgs[0].Op() != "close" {
		t.Errorf("got %+v, %v", in.Msgs, err)
	}

	onLoop(t, l, func() {
		if l.session.NumWorkers() > 0 {
			t.Error("the worker is still there")
		}
	})
}

// Events must not pile up for a client that has stopped reading.
func TestSubscribe_SlowClientMissesEvents(t *testing.T) {
	l, _ := runLoop(t, options.Options{})
	serve(t, func(c *wire.Conn) { l.ServeClient(c, &wire.RegisterClient{Client: "frozen"}) })
	onLoop(t, l, func() { l.topics.subscribe("x", "frozen") })

	for range 20 {
		onLoop(t, l, func() {
			for range maxQueuedEvents / 4 {
				l.RecordEvent("x", wire.StringOpaque("y"))
			}
			if n := clientConnOf(l.session.Client("frozen")).out.waiting(); n > maxQueuedEvents {
				t.Errorf("%d messages wait", n)
			}
		})
	}

	onLoop(t, l, func() {
		if !clientConnOf(l.session.Client("frozen")).droppingEvents {
			t.Error("the client is not known to miss events")
		}
	})
}

// Dask clients do not support "close-stream". When their connection closes, they try to
// reconnect and then cancel their futures.
func TestClose_MessagePerClientType(t *testing.T) {
	l, _ := runLoop(t, options.Options{})
	peers := map[string]*wire.Conn{}
	for _, id := range []string{"dask", "gdask"} {
		peers[id] = serve(t, func(c *wire.Conn) { l.ServeClient(c, &wire.RegisterClient{Client: id}) })
	}
	onLoop(t, l, func() { l.session.Client("dask").GDask = false })

	var closing sync.WaitGroup
	defer closing.Wait()

	closing.Go(func() { l.FlushAndClose(context.Background()) })
	in, err := peers["gdask"].Recv()
	if err != nil || len(in.Msgs) != 1 || in.Msgs[0].Op() != "close-stream" {
		t.Errorf("a gdask client got %+v, %v", in.Msgs, err)
	}
	if in, err := peers["dask"].Recv(); err == nil {
		t.Errorf("a client of Dask got %+v, want the end of its connection", in.Msgs)
	}
}

// stuck is a plugin whose first call blocks until the test releases it.
type stuck struct {
	entered, open chan struct{}
	heard         int
}

func (p *stuck) Start(context.Context, hook.Scheduler) error { return nil }
func (p *stuck) AddClient(string) {
	p.heard++
	if p.heard == 1 {
		close(p.entered)
	}
	<-p.open
}

// The plugin's queue is bounded, and dropped calls are logged once.
func TestPlugins_HangDoesNotBlock(t *testing.T) {
	l, _ := runLoop(t, options.Options{})
	p := &stuck{entered: make(chan struct{}), open: make(chan struct{})}
	if err := l.AddSchedulerPlugin(t.Context(), "stuck", p, nil); err != nil {
		t.Fatal(err)
	}

	onLoop(t, l, func() { NotifyPlugins(l, "add_client", func(p hook.ClientAdder) { p.AddClient("first") }) })
	<-p.entered

	onLoop(t, l, func() {
		for range maxPluginCalls + 100 {
			NotifyPlugins(l, "add_client", func(p hook.ClientAdder) { p.AddClient("again") })
		}
	})

	lines := 0
	for _, line := range l.log.Newest(0) {
		if strings.Contains(line.Text, "too slow") {
			lines++
		}
	}
	if lines != 1 {
		t.Errorf("%d lines about a plugin that hangs", lines)
	}

	close(p.open)
	for r := l.plugins.Get("stuck"); len(r.queue) > 0; {
		onLoop(t, l, func() {})
	}

	l.plugins.Close(t.Context())
	if p.heard != maxPluginCalls+1 {
		t.Errorf("it heard %d calls, want %d: those that waited, and the first", p.heard, maxPluginCalls+1)
	}
}

// A request that is pending when the loop panics gets an error.
func TestLoop_PanicFailsPendingRequests(t *testing.T) {
	l, closed := runLoop(t, options.Options{})
	started := make(chan struct{})
	l.Post(func() {
		close(started)
		for waits := false; !waits; {
			l.inbox.mu.Lock()
			waits = len(l.inbox.items) > 0
			l.inbox.mu.Unlock()
		}
		panic("odd")
	})

	<-started
	if err := l.Do(t.Context(), func() {}); !errors.Is(err, ErrClosed) {
		t.Errorf("the request got the error %v, want %v", err, ErrClosed)
	}

	<-closed
	if err := l.Wait(t.Context()); err == nil || !strings.Contains(err.Error(), "odd") {
		t.Errorf("the loop ended with the error %v", err)
	}
}

// An invariant violation is reported with the task's transitions, using Dask's field
// names. The loop keeps running.
func TestLoop_ReportsBrokenInvariants(t *testing.T) {
	l, _ := runLoop(t, options.Options{})
	story := []state.Transition{{Key: wire.StrKey("x"), From: state.Waiting, To: state.Processing, Stimulus: "why"}}
	onLoop(t, l, func() {
		l.deliver(&state.Output{Errors: []state.Defect{
			{
				What:     "impossible transition",
				Key:      wire.StrKey("x"),
				From:     state.Processing,
				To:       state.Queued,
				Stimulus: "why",
				Story:    story,
			},
			{What: "wrong sums"},
		}})
	})

	events := l.topics.Events(transitionsTopic)[transitionsTopic]
	if len(events) != 2 {
		t.Fatalf("%d events", len(events))
	}

	for i, want := range []map[string]string{
		{"action": "scheduler-transition-failed", "key": "x", "start": "processing", "finish": "queued", "stimulus_id": "why"},
		{"action": "scheduler-invariant-failed", "problem": "wrong sums"},
	} {
		fields, err := message.SplitMap(events[i].Message)
		if err != nil {
			t.Fatal(err)
		}

		for name, text := range want {
			if got := message.Text(fields[name]); got != text {
				t.Errorf("%s is %q, want %q", name, got, text)
			}
		}
		if rows, err := message.Elements(fields["transition_log"]); err != nil || len(rows) != 1-i {
			t.Errorf("%d transitions, %v", len(rows), err)
		}
	}

	for i, line := range l.log.Newest(2) {
		if line.Level != "ERROR" || !strings.HasPrefix(line.Text, MachineDefect) {
			t.Errorf("line %d: %v", i, line)
		}
	}
}

func TestInbox_PerSenderOrder(t *testing.T) {
	b := newInbox()
	const pushers, each = 4, 1000
	var got [pushers][]int
	var wg sync.WaitGroup
	for p := range pushers {
		wg.Go(func() {
			for i := range each {
				b.push(item{fn: func() { got[p] = append(got[p], i) }})
			}
		})
	}

	go func() {
		wg.Wait()
		b.close()
	}()

	var spare []item
	for {
		items, ok := b.take(spare)
		if !ok {
			break
		}

		for _, it := range items {
			it.fn()
		}
		spare = items
	}

	for p := range pushers {
		if len(got[p]) != each {
			t.Fatalf("pusher %d: %d items", p, len(got[p]))
		}

		for i, n := range got[p] {
			if n != i {
				t.Fatalf("pusher %d: item %d came at %d", p, n, i)
			}
		}
	}

	if b.push(item{}) {
		t.Error("a closed inbox takes items")
	}
}
