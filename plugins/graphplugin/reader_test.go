package graphplugin

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	goplugin "github.com/hashicorp/go-plugin"
	"github.com/tinylib/msgp/msgp"
	"go.uber.org/goleak"
	"google.golang.org/grpc"

	sdkgraph "github.com/gdask/gdask/sdk/graph"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	graphv1 "github.com/gdask/gdask/sdk/proto/gdask/graph/v1"
	"github.com/gdask/gdask/sdk/wire"
)

// TestMain is also the plugin's entry point, since the tests re-execute this binary.
func TestMain(m *testing.M) {
	if os.Getenv(pluginhandshake.CookieEnv) == pluginhandshake.KindGraph {
		servePlugin()
		return
	}
	goleak.VerifyTestMain(m)
}

func servePlugin() {
	goplugin.Serve(&goplugin.ServeConfig{
		HandshakeConfig:  pluginhandshake.Config(pluginhandshake.KindGraph),
		VersionedPlugins: map[int]goplugin.PluginSet{pluginhandshake.Bootstrap: {"graph": &fakePlugin{}}},
		GRPCServer:       goplugin.DefaultGRPCServer,
	})
}

type fakePlugin struct {
	goplugin.NetRPCUnsupportedPlugin
}

func (*fakePlugin) GRPCServer(_ *goplugin.GRPCBroker, s *grpc.Server) error {
	graphv1.RegisterLargeGraphServer(s, fakeReader{})
	graphv1.RegisterSchedulerServer(s, &fakeScheduler{blocked: make(chan struct{})})
	return nil
}

func (*fakePlugin) GRPCClient(context.Context, *goplugin.GRPCBroker, *grpc.ClientConn) (any, error) {
	return nil, errors.New("not used")
}

// fakeReader treats each graph as a string command.
type fakeReader struct {
	graphv1.UnimplementedLargeGraphServer
}

func (fakeReader) Read(s grpc.BidiStreamingServer[graphv1.ReadRequest, graphv1.ReadResponse]) error {
	var request joiner
	for {
		part, err := s.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil {
			err = request.add(part.Frames, part.Rest)
		}
		if err != nil {
			return err
		}
	}

	response, err := replyWithGraph(request.frames)
	if err == nil {
		err = s.Send(response)
	}
	if err != nil || expression(request.frames[0]) != "large" {
		return err
	}

	// Echo the large frame as a second task.
	t := &graphv1.Task{Key: key("large")}
	for part, rest := range cut(request.frames[1:]) {
		t.RunSpec = part
		if err := s.Send(&graphv1.ReadResponse{Tasks: []*graphv1.Task{t}, Rest: rest}); err != nil {
			return err
		}
		t = &graphv1.Task{}
	}

	return nil
}

func replyWithGraph(frames [][]byte) (*graphv1.ReadResponse, error) {
	switch order := expression(frames[0]); {
	case order == "refuse":
		return &graphv1.ReadResponse{Error: &graphv1.ReadError{Text: "KeyError: 'x'", Exception: []byte("pickle")}}, nil
	case order == "die":
		os.Exit(7)
	case strings.HasPrefix(order, "die once "):
		// The next process finds the file and does not exit.
		if f, err := os.OpenFile(order[len("die once "):], os.O_CREATE|os.O_EXCL, 0o600); err == nil {
			_ = f.Close()
			os.Exit(7)
		}
	case order == "freeze":
		_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
		select {} // signal delivery may take a moment
	case order == "bad key":
		return &graphv1.ReadResponse{Tasks: []*graphv1.Task{{Key: []byte{0xc1}}}}, nil
	}

	return &graphv1.ReadResponse{Tasks: []*graphv1.Task{
		{
			Key:               key("a"),
			RunSpec:           [][]byte{[]byte("header"), []byte("buffer")},
			Order:             1,
			Priority:          2.5,
			Retries:           3,
			Workers:           []string{"w"},
			AllowOtherWorkers: true,
			Resources:         map[string]float64{"GPU": 1},
			Actor:             true,
			Annotations:       [][]byte{{0x80}},
		},
		{Key: key("b"), Dependencies: [][]byte{key("a"), key("elsewhere")}},
	}}, nil
}

func key(s string) []byte { return []byte(wire.StrKey(s)) }

// expression returns the expr_ser field of the first frame.
func expression(first []byte) string {
	n, b, _ := msgp.ReadMapHeaderBytes(first)
	for range n {
		var k, v string
		k, b, _ = msgp.ReadStringBytes(b)
		if k == "expr_ser" {
			v, _, _ = msgp.ReadStringBytes(b)
			return v
		}
		b, _ = msgp.Skip(b)
	}
	return ""
}

// shortDir returns a directory with a path short enough for sockets.
func shortDir(t *testing.T) string {
	t.Helper()

	dir, err := os.MkdirTemp("/tmp", "gg")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return filepath.Join(dir, "r")
}

// newReader returns a reader whose plugin is this test binary, and a function that counts
// the processes started so far.
func newReader(t *testing.T, s Settings) (r *Reader, starts func() int) {
	t.Helper()

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	n := 0
	mu := sync.Mutex{}
	s.RunDirs = []string{shortDir(t)}
	s.Env = os.Environ()

	s.Script = func(context.Context, string, []string) (string, []string, error) {
		mu.Lock()
		defer mu.Unlock()
		n++
		return self, nil, nil
	}

	r = New(s)
	t.Cleanup(func() {
		if err := r.Close(context.Background()); err != nil {
			t.Error(err)
		}
		if left, _ := os.ReadDir(s.RunDirs[0]); len(left) != 0 {
			t.Errorf("left behind: %v", left)
		}
	})

	return r, func() int {
		mu.Lock()
		defer mu.Unlock()
		return n
	}
}

func order(text string) *wire.UpdateGraph {
	return &wire.UpdateGraph{ExprSer: wire.StringOpaque(text), Keys: wire.KeySet{wire.StrKey("a")}}
}

func TestRead_ConvertsAllFields(t *testing.T) {
	r, starts := newReader(t, Settings{})
	if starts() != 0 {
		t.Error("a process runs before the first graph came")
	}

	got, err := r.Read(t.Context(), order("read"))
	if err != nil || len(got) != 2 {
		t.Fatalf("got %d tasks, %v", len(got), err)
	}

	a, b := got[0], got[1]
	if a.Key != wire.StrKey("a") || a.Runtime != "python" || a.Order != 1 || a.Priority != 2.5 || a.Retries != 3 ||
		len(a.Workers) != 1 || !a.AllowOther || a.Resources["GPU"] != 1 || !a.Actor || len(a.Annotations.Raw) != 1 {
		t.Errorf("task a: %+v", a)
	}
	if len(a.RunSpec.Frames) != 2 || string(a.RunSpec.Frames[1]) != "buffer" ||
		!strings.Contains(string(a.RunSpec.Raw), "__Pickled__") {
		t.Errorf("run spec of a: %+v", a.RunSpec)
	}
	if len(b.Dependencies) != 2 || b.Dependencies[1] != wire.StrKey("elsewhere") || !b.RunSpec.IsNil() {
		t.Errorf("task b: %+v", b)
	}
}

func TestProcess_Reused(t *testing.T) {
	r, starts := newReader(t, Settings{})
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			if _, err := r.Read(t.Context(), order("read")); err != nil {
				t.Error(err)
			}
		})
	}

	wg.Wait()
	if starts() != 1 {
		t.Errorf("%d processes were started for 8 calls", starts())
	}
}

func TestPrepare_StartsOnce(t *testing.T) {
	r, starts := newReader(t, Settings{})
	r.Prepare()

	r.background.Wait()
	if starts() != 1 {
		t.Fatalf("%d processes after Prepare", starts())
	}

	r.Prepare()
	if _, err := r.Read(t.Context(), order("read")); err != nil || starts() != 1 {
		t.Errorf("the first graph: %v, %d processes", err, starts())
	}
}

func TestPrepare_InterruptedByClose(t *testing.T) {
	started := make(chan struct{})
	r := New(Settings{
		RunDirs: []string{shortDir(t)},
		Script: func(ctx context.Context, _ string, _ []string) (string, []string, error) {
			close(started)
			<-ctx.Done()
			return "", nil, ctx.Err()
		},
	})
	r.Prepare()

	<-started
	if err := r.Close(t.Context()); err != nil {
		t.Error(err)
	}

	r.Prepare() // a second start would panic
	r.background.Wait()
}

func TestRead_GraphError(t *testing.T) {
	r, starts := newReader(t, Settings{})
	_, err := r.Read(t.Context(), order("refuse"))
	var refused *sdkgraph.Error
	if !errors.As(err, &refused) || string(refused.Exception) != "pickle" || !strings.Contains(err.Error(), "KeyError") {
		t.Errorf("got %v", err)
	}
	if _, err := r.Read(t.Context(), order("read")); err != nil || starts() != 1 {
		t.Errorf("afterwards: %v, %d processes", err, starts())
	}
}

func TestProcess_ReplacedOnceAfterCrash(t *testing.T) {
	r, starts := newReader(t, Settings{})
	if _, err := r.Read(t.Context(), order("die once "+filepath.Join(t.TempDir(), "x"))); err != nil || starts() != 2 {
		t.Errorf("died once: %v after %d starts", err, starts())
	}
	if _, err := r.Read(t.Context(), order("die")); err == nil || starts() != 3 {
		t.Errorf("dies always: %v after %d starts", err, starts())
	}
	if _, err := r.Read(t.Context(), order("read")); err != nil {
		t.Errorf("afterwards: %v", err)
	}
}

func TestProcess_KilledWhenFrozen(t *testing.T) {
	r, _ := newReader(t, Settings{FrozenAfter: 100 * time.Millisecond})
	if _, err := r.Read(t.Context(), order("freeze")); err == nil {
		t.Error("a frozen process read a graph")
	}
	if _, err := r.Read(t.Context(), order("read")); err != nil {
		t.Errorf("afterwards: %v", err)
	}
}

func TestRead_Multipart(t *testing.T) {
	r, _ := newReader(t, Settings{})
	large := make([]byte, 3*partBytes+5)
	for i := range large {
		large[i] = byte(i / 1000)
	}

	g := order("large")
	g.ExprSer.Frames = [][]byte{large, []byte("small")}

	got, err := r.Read(t.Context(), g)
	if err != nil || len(got) != 3 {
		t.Fatalf("%d tasks, %v", len(got), err)
	}
	if frames := got[2].RunSpec.Frames; len(frames) != 2 || !bytes.Equal(frames[0], large) ||
		string(frames[1]) != "small" || got[2].Key != wire.StrKey("large") {
		t.Errorf("a frame of %d bytes came back as %d frames", len(large), len(frames))
	}
}

func TestRead_InvalidResponses(t *testing.T) {
	r, _ := newReader(t, Settings{})
	if _, err := r.Read(t.Context(), order("bad key")); err == nil || !strings.Contains(err.Error(), "key c1") {
		t.Errorf("got %v", err)
	}
}

func TestRead_ClosedOrCancelled(t *testing.T) {
	r, starts := newReader(t, Settings{})
	ctx, cancel := context.WithCancel(t.Context())

	cancel()
	if _, err := r.Read(ctx, order("read")); err == nil {
		t.Error("a cancelled read succeeded")
	}

	before := starts()
	if err := r.Close(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := r.Read(t.Context(), order("read")); !errors.Is(err, errClosed) || starts() != before {
		t.Errorf("after Close: %v", err)
	}
}

func TestProcess_CommandFailure(t *testing.T) {
	missing := errors.New("no python")
	r := New(Settings{RunDirs: []string{shortDir(t)}, Script: func(context.Context, string, []string) (string, []string, error) {
		return "", nil, missing
	}})
	for range 2 {
		if _, err := r.Read(t.Context(), order("read")); !errors.Is(err, missing) {
			t.Errorf("got %v", err)
		}
	}

	if err := r.Close(t.Context()); err != nil {
		t.Error(err)
	}
}
