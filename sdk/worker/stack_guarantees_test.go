package worker

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/wire"
	workerexec "github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/layer"
)

func TestStack_WrapperMayQuote(t *testing.T) {
	words := []string{"/usr/bin/nice", "touch", "O'Brien.csv", `"a\b" $HOME`, "é\n"}
	single := func(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }

	for _, quote := range []func(string) string{single, strconv.QuoteToASCII} {
		var quoted []string
		for _, word := range words {
			quoted = append(quoted, quote(word))
		}

		s := newStack(nil)
		s.add(&middleware{programCommand: func(cmd *exec.Cmd) error {
			cmd.Path = "/bin/sh"
			cmd.Args = []string{"sh", "-c", strings.Join(quoted, " ")}
			return nil
		}})
		s.add(&middleware{programCommand: func(cmd *exec.Cmd) error {
			cmd.Path = words[0]
			cmd.Args = words
			return nil
		}})

		if err := s.programCommand(&exec.Cmd{Path: words[1], Args: words[1:]}); err != nil {
			t.Error(err)
		}
		if mentionsInOrder(quoted[1:], words) {
			t.Error("the removal of a wrapper went unnoticed")
		}
	}
}

// refusing fails each task that passes its filter.
type refusing struct{}

func (refusing) Filter() TaskFilter { return TaskFilter{Prefixes: []string{"touch"}} }

func (refusing) Execute(_ context.Context, t Task) (Result, error) {
	return Result{}, fmt.Errorf("refused %s", t)
}

func TestFilter_SeesBatchByPlainPrefix(t *testing.T) {
	_, ss := startLayers(t, nil, classWith("policy", refusing{})) // both the engine and the layer apply the filter

	m := commandTask(t, "/bin/sh", "-c", "exit 0")
	m.Key = wire.StrKey("touch#2-1")
	m.Item = &wire.BatchItem{Task: wire.BatchTask{Batch: 2, Index: 1}, Attempt: 1}
	if _, failure := outcomeOf(t, ss, m); failure == "" {
		t.Error("the command ran")
	}
}

// fingerprinting returns a class that fails each task with its fingerprint.
func fingerprinting() *Class {
	return New("cache", func(*struct{ Size int }) (Executor, error) {
		return executeFunc(func(_ context.Context, t Task) (Result, error) {
			fingerprint, err := t.Fingerprint()
			return Result{}, fmt.Errorf("<%s> %s", fingerprint, fmt.Sprint(err))
		}), nil
	})
}

func fingerprintUnder(t *testing.T, c *Class, layers ...Layer) string {
	t.Helper()

	s := newScheduler(t)
	s.start(c, StartOptions{Layers: layers})

	m := commandTask(t, "true")
	m.RunSpec, _ = wire.OpaqueOf(map[string]any{"args": []string{"true"}}) // one key, so that it is always encoded alike
	m.Key = workerexec.PureSpecKey(command.Runtime, m.RunSpec)
	_, failure := outcomeOf(t, s.NextSession(), m)
	if !strings.HasSuffix(failure, "> <nil>") {
		t.Fatal(failure)
	}
	return failure
}

func TestFingerprint_CoversOtherClassesOfList(t *testing.T) {
	own := Layer{Name: "cache", HasEngine: true}
	model := Layer{Name: "model", Version: "1", SettingsHash: "a"}
	first := fingerprintUnder(t, fingerprinting(), own, model)

	for name, layers := range map[string][]Layer{
		"alone":    nil,
		"order":    {model, own},
		"version":  {own, {Name: "model", Version: "2", SettingsHash: "a"}},
		"settings": {own, {Name: "model", Version: "1", SettingsHash: "b"}},
	} {
		if fingerprintUnder(t, fingerprinting(), layers...) == first {
			t.Errorf("%s: the fingerprint is the same", name)
		}
	}

	asLayer := serveLayer(t, func(conn net.Conn) { _ = fingerprinting().serveLayer(context.Background(), conn) }, "cache")
	asLayer.SettingsHash = "its own"
	if got := fingerprintUnder(t, New[struct{}]("engine", nil), asLayer, model); got != first {
		t.Errorf("as a layer, got %s, want %s", got, first)
	}
}

func TestFingerprint_CoversOtherClassesOfChain(t *testing.T) {
	with := func(size, slope int) string {
		chain := Chain("chain", []*Class{fingerprinting(), New[struct{ Slope int }]("model", nil)})
		config, _ := json.Marshal(map[string]map[string]int{"cache": {"Size": size}, "model": {"Slope": slope}})
		if err := chain.Configure(config); err != nil {
			t.Fatal(err)
		}
		return fingerprintUnder(t, chain)
	}

	if first := with(1, 1); first != with(2, 1) || first == with(1, 2) {
		t.Error("the fingerprint must depend only on the configuration of the other class")
	}
}

func TestLayer_IsFrozenOnlyIfItHangs(t *testing.T) {
	for name, c := range map[string]struct {
		replies  int // to that many pings
		call     *layerCall
		wrapping int64
		frozen   bool
	}{
		"hangs":              {replies: 3, call: &layerCall{mayRun: true}, frozen: true},
		"holds a task":       {replies: 1 << 30, call: &layerCall{mayRun: true}},
		"ignores pings":      {call: &layerCall{mayRun: true}},
		"runs a long task":   {replies: 1, call: &layerCall{}},
		"prepares a command": {replies: 1, wrapping: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				near, far := net.Pipe()
				client := &layerClient{name: "audit", conn: layer.NewConn(near), calls: map[uint64]*layerCall{}}
				defer client.close()

				client.wrapping.Store(c.wrapping)
				if c.call != nil {
					client.begin(c.call)
				}
				client.serving.Go(func() { _ = client.conn.Serve(client.handle) })

				peer := layer.NewConn(far)
				defer peer.Close(net.ErrClosed)
				go peer.Serve(func(m *layer.Message) error {
					if m.Request <= uint64(c.replies) {
						peer.Reply(m, nil, fmt.Errorf("unknown request %q", m.Op))
					}
					return nil
				})

				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
				defer cancel()

				err := client.waitFrozen(ctx, Layer{FrozenAfter: 30 * time.Second})
				if got := strings.Contains(fmt.Sprint(err), "worker class audit was frozen"); got != c.frozen {
					t.Errorf("got %v", err)
				}
			})
		})
	}
}
