package workers

import (
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/wire"
)

func TestHeartbeat_IgnoresInvalidDurations(t *testing.T) {
	good := msgp.AppendFloat64(msgp.AppendString(msgp.AppendMapHeader(nil, 1), "x"), 2.5)
	for name, c := range map[string]struct {
		raw  []byte
		want int
	}{
		"a map":   {good, 1},
		"nothing": {nil, 0},
		"no map":  {msgp.AppendInt(nil, 5), 0},
		"cut off": {good[:len(good)-3], 0},
		"no key":  {append(msgp.AppendMapHeader(nil, 1), 0xc0, 0xc0), 0},
	} {
		if got := readDurations(wire.Opaque{Raw: c.raw}); len(got) != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestPlugins_StoredByName(t *testing.T) {
	var p pluginList
	plugin := func(name, pickle string) *uploads.Upload {
		return &uploads.Upload{ID: p.idOf(name, ""), Plugin: record.Plugin{Plugin: msgp.AppendBytes(nil, []byte(pickle))}}
	}
	if !p.add(plugin("b", "1"), false) || !p.add(plugin("a", "2"), true) {
		t.Error("a new plugin is not sent to the peers")
	}
	if p.add(plugin("a", "3"), true) {
		t.Error("an idempotent plugin that is known is sent again")
	}
	if !p.add(plugin("b", "4"), false) {
		t.Error("a plugin that replaces another is not sent")
	}

	got, err := message.SplitMap(encodePlugins(map[string][]byte{"shuffle": []byte("s")}, p.list(nil)))
	if err != nil || len(got) != 3 || message.Text(got["a"]) != "2" || message.Text(got["b"]) != "4" ||
		message.Text(got["shuffle"]) != "s" {
		t.Errorf("a new worker gets %v", got)
	}
	if !p.remove(p.idOf("a", "")) || p.remove(p.idOf("a", "")) {
		t.Error("a plugin must be removed exactly once")
	}
}

type noLink struct{}

func (noLink) Send(wire.Msg) {}
func (noLink) Close()        {}
func (noLink) Detach(string) {}

type noPlugins struct{ loop.RequestServer }

func (noPlugins) SyncPlugins(*session.Worker, bool) {}

// A retirement may have to wait for others. A worker that reconnects during the wait is
// still retired.
func TestRetire_ReconnectedWorker(t *testing.T) {
	l := loop.New(t.Context(), new(sync.WaitGroup), options.DefaultOptions(),
		logs.New(hclog.NewNullLogger(), "test", 100, nil), func() {})
	l.Attach(noPlugins{}, nil)
	lost := session.NewWorker(time.Now(), &wire.RegisterWorker{Address: "tcp://127.0.0.1:1"}, session.Origin{}, noLink{})
	l.Session().AddWorker(lost)
	l.Session().RemoveWorker(lost, "connection closed")
	back := session.NewWorker(time.Now(), &wire.RegisterWorker{Address: lost.Address}, session.Origin{}, nil)
	if refusal := l.Session().AddWorker(back); refusal != "" {
		t.Fatal(refusal)
	}

	new(retirement).finishWorker(l, lost, state.OperationResult{Status: state.OperationOK})
	if !back.ExpectedExit {
		t.Error("the worker stays")
	}
}

// A worker that starts Python while a client registers a plugin must get it from only one of the two.
func TestPlugins_SetUpOnceWhilePythonStarts(t *testing.T) {
	const address = "tcp://127.0.0.1:1"

	p := newPlugins("add", "remove", false)
	u := new(uploads.Upload)

	for _, c := range []struct {
		recipients map[string]bool
		want       int
	}{{nil, 0}, {map[string]bool{address: true}, 0}, {map[string]bool{}, 1}} {
		p.registering[u] = c.recipients
		if got := p.withoutRegistering([]*uploads.Upload{u}, address); len(got) != c.want {
			t.Errorf("with the recipients %v, the worker gets %d plugins", c.recipients, len(got))
		}
	}
}

// FuzzDurations feeds arbitrary worker input to readDurations.
func FuzzDurations(f *testing.F) {
	f.Add(msgp.AppendFloat64(msgp.AppendString(msgp.AppendMapHeader(nil, 1), "x"), 2.5))
	f.Fuzz(func(_ *testing.T, b []byte) { readDurations(wire.Opaque{Raw: b}) })
}
