package operators

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/tinylib/msgp/msgp"
	"go.uber.org/goleak"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A second dump waits for the first, unless its caller disconnects.
func TestDump_OneAtATime(t *testing.T) {
	d := &dumps{lock: make(chan struct{}, 1)}
	unlock, err := d.wait(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := d.wait(gone); !errors.Is(err, context.Canceled) {
		t.Errorf("another dump: %v", err)
	}

	unlock()
	if unlock, err = d.wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	unlock()
}

// Dump readers accept only string map keys.
func TestDump_StringMapKeys(t *testing.T) {
	digests, err := wire.AppendValue(nil,
		message.OrderedMap{{"digests", message.KeyMap{{wire.TupleKey(wire.StrKey("execute"), wire.StrKey("x")), 1.5}}}})
	if err != nil {
		t.Fatal(err)
	}

	raw, err := wire.AppendValue(nil, readableValue(digests))
	if _, _, strict := msgp.ReadMapStrIntfBytes(raw, nil); err != nil || strict != nil {
		t.Errorf("%q, %v, %v", raw, err, strict)
	}
}

// A sampler that runs for days keeps its first and last samples.
func TestMemorySampler_Bounded(t *testing.T) {
	m := &memorySampler{interval: 1}
	for i := range 3 * maxMemorySamples {
		m.add(memorySample{at: float64(i)})
	}
	if n := len(m.samples); n > maxMemorySamples || m.samples[0].at != 0 ||
		m.samples[n-1].at != 3*maxMemorySamples-1 || m.interval < 4 {
		t.Errorf("%d samples, the latest at %v, every %v", n, m.samples[n-1].at, m.interval)
	}
}

func TestMemorySampler_StopsWithClient(t *testing.T) {
	var background sync.WaitGroup
	l := loop.New(t.Context(), &background, options.DefaultOptions(),
		logs.New(hclog.NewNullLogger(), "test", 100, nil), func() {})
	go l.Run()
	defer func() {
		l.Close()
		_ = l.Wait(context.Background())
	}()

	l.Post(func() { l.Session().AddClient(&wire.RegisterClient{Client: "c"}, session.Origin{}, nil) })
	m, err := wire.NewRequest("memory_sampler_start", "client", "c", "measure", "process", "interval", 0.001)
	if err != nil {
		t.Fatal(err)
	}

	s := &request.Scheduler{Loop: l, Lifetime: t.Context(), Background: &background}
	c := s.NewCall(t.Context())
	if err := c.Parse(m); err != nil {
		t.Fatal(err)
	}

	samplers := &memorySamplers{running: map[string]*memorySampler{}}
	if _, err := samplers.start(c); err != nil {
		t.Fatal(err)
	}
	if n := len(samplers.running); n != 1 {
		t.Fatalf("%d samplers run", n)
	}

	l.Post(func() { l.Session().ClientDisconnected(l.Session().Client("c"), nil, true) })
	background.Wait()
	if n := len(samplers.running); n != 0 {
		t.Errorf("%d samplers run without their clients", n)
	}
}
