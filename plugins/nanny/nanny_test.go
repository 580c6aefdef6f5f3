package nanny

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/tinylib/msgp/msgp"
	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var testTimeout = testprofile.Scale(30 * time.Second)

// recorder is a supervisor that records its calls.
type recorder struct {
	mu      sync.Mutex
	notes   []string
	restart func(ctx context.Context) error // implements Restart; if nil, Restart succeeds
}

func (r *recorder) note(s string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notes = append(r.notes, s)
	return nil
}

func (r *recorder) all() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.notes)
}

func (r *recorder) Kill(_ context.Context, reason string) error { return r.note("kill " + reason) }
func (r *recorder) Restart(ctx context.Context, reason string) error {
	_ = r.note("restart " + reason)
	if r.restart != nil {
		return r.restart(ctx)
	}
	return nil
}
func (r *recorder) AwaitReady(context.Context) error            { return r.note("await") }
func (r *recorder) ExpectExit()                                 { _ = r.note("gracefully") }
func (r *recorder) Stop(_ context.Context, reason string) error { return r.note("stop " + reason) }
func (r *recorder) Worker() string                              { return "tcp://127.0.0.1:1" }
func (r *recorder) Pid() int                                    { return 7 }

func transports(t *testing.T) *comm.Set {
	t.Helper()
	set, err := comm.NewSet(comm.TCP())
	if err != nil {
		t.Fatal(err)
	}
	return set
}

// startNanny starts a nanny that is closed when the test finishes.
func startNanny(t *testing.T, s Settings) *Nanny {
	t.Helper()

	s.Transports = transports(t)
	s.Logger = hclog.NewNullLogger()
	s.Name = "w"
	s.Security.AllowUnauthenticated = !peeruid.IdentifiesTCP() // the tests' peers have no token

	if s.Scheduler == "" {
		s.Scheduler = "tcp://127.0.0.1:1"
	}

	n, err := Start(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n
}

func call(t *testing.T, n *Nanny, op string, fields map[string]any) (any, error) {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	if fields == nil {
		fields = map[string]any{}
	}

	o, err := wire.OpaqueOf(fields)
	if err != nil {
		t.Fatal(err)
	}

	pool := wire.NewPool(n.settings.Transports.Dial, wire.Settings{}, 0)
	defer pool.Close()

	o, err = pool.CallRaw(ctx, n.Address(), &wire.UnknownMsg{Name: op, Map: o})
	if err != nil {
		return nil, err
	}

	v, _, err := msgp.ReadIntfBytes(o.Raw)
	return v, err
}

func TestOperations_ReachSupervisor(t *testing.T) {
	n := startNanny(t, Settings{})
	r := &recorder{}
	if _, err := call(t, n, "kill", nil); err == nil || !strings.Contains(err.Error(), "is still starting") {
		t.Errorf("before there is a process: %v", err)
	}
	n.Supervise(r)

	for op, want := range map[string]any{
		"kill":             nil,
		"restart":          "OK",
		"instantiate":      "running",
		"close_gracefully": nil,
		"terminate":        "OK",
	} {
		if got, err := call(t, n, op, map[string]any{"reason": "test", "timeout": 3}); err != nil || got != want {
			t.Errorf("%s: %v, %v, want %v", op, got, err, want)
		}
	}

	id, err := call(t, n, "identity", nil)
	if m, ok := id.(map[string]any); err != nil || !ok || m["type"] != "Nanny" || m["worker"] != r.Worker() {
		t.Errorf("identity %v, %v", id, err)
	}
	if _, err := call(t, n, "nonsense", nil); err == nil || !strings.Contains(err.Error(), `"nonsense"`) ||
		!strings.Contains(err.Error(), "plugin_add") {
		t.Errorf("unknown: %v", err)
	}

	lines, err := call(t, n, "get_logs", map[string]any{"n": 2})
	if l, ok := lines.([]any); err != nil || !ok || len(l) != 2 {
		t.Errorf("logs %v, %v", lines, err)
	}
	if err := n.Close(); err != nil { // waits for terminate
		t.Error(err)
	}

	got := r.all()
	slices.Sort(got)
	if want := []string{"await", "gracefully", "kill test", "restart test", "stop test"}; !slices.Equal(got, want) {
		t.Errorf("asked for %q, want %q", got, want)
	}
}

func TestRestart_BeforeFirstStartHasReturned(t *testing.T) {
	n := startNanny(t, Settings{})
	n.Environ(t.Context(), nil)
	time.AfterFunc(100*time.Millisecond, func() { n.Supervise(&recorder{}) })

	if got, err := call(t, n, "restart", nil); err != nil || got != "OK" {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestRestart_TimeoutIsNotError(t *testing.T) {
	n := startNanny(t, Settings{})
	n.Supervise(&recorder{restart: func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	}})
	if got, err := call(t, n, "restart", map[string]any{"timeout": "20 ms"}); err != nil || got != "timed out" {
		t.Errorf("got %v, %v", got, err)
	}

	n.Supervise(&recorder{restart: func(context.Context) error { return errors.New("no program") }})
	if _, err := call(t, n, "restart", nil); err == nil || !strings.Contains(err.Error(), "no program") {
		t.Errorf("got %v", err)
	}
}

func TestOperations_Blocked(t *testing.T) {
	n := startNanny(t, Settings{Blocked: []string{"run"}})
	_, err := call(t, n, "run", nil)
	remote, ok := errors.AsType[*wire.RemoteError](err)
	if !ok || !strings.Contains(err.Error(), "'run' handler has been explicitly disallowed in Nanny") {
		t.Fatalf("got %v", err)
	}

	pickle, _, _ := msgp.ReadBytesZC(remote.Exception.Raw)
	if !strings.HasPrefix(string(pickle), "cbuiltins\nValueError\n(VThe 'run' handler") {
		t.Errorf("for Python: %q", pickle)
	}
	if got, err := call(t, n, "ping", nil); err != nil || got != "pong" {
		t.Errorf("others: %v, %v", got, err)
	}
}

// color is a plugin that sets an environment variable.
type color struct{ value string }

func (c *color) Setup(_ context.Context, n hook.Nanny) error {
	n.Setenv("COLOUR", c.value)
	if c.value == "none" {
		return errors.New("no such colour")
	}
	return nil
}

func (c *color) Teardown(_ context.Context, n hook.Nanny) error {
	n.Unsetenv("COLOUR")
	return nil
}
func (c *color) Restart() bool { return true }

func colors(t *testing.T) (*task.Registry, func(string) []byte) {
	t.Helper()

	reg := task.NewRegistry()
	f, err := reg.Add("colour", func(v string) hook.NannyPlugin { return &color{v} })
	if err != nil {
		t.Fatal(err)
	}

	return reg, func(v string) []byte {
		c, err := f.NewCall(v)
		if err != nil {
			t.Fatal(err)
		}

		b, err := c.Pack()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
}

func colorOf(t *testing.T, n *Nanny) string {
	t.Helper()

	for _, kv := range n.Environ(t.Context(), []string{"COLOUR=none"}) {
		if color, ok := strings.CutPrefix(kv, "COLOUR="); ok {
			return color
		}
	}
	return ""
}

func TestPlugins_SetEnvironmentAndRestart(t *testing.T) {
	reg, pack := colors(t)
	n := startNanny(t, Settings{Registry: reg})
	r := &recorder{}
	n.Supervise(r)

	add := func(v string) string {
		got, err := call(t, n, "plugin_add", map[string]any{"name": "p", hook.PluginField: pack(v)})
		m, _ := got.(map[string]any)
		if err != nil || m == nil {
			t.Fatalf("%v, %v", got, err)
		}
		s, _ := m["status"].(string)
		return s
	}
	if s := add("red"); s != "OK" || colorOf(t, n) != "red" {
		t.Errorf("%s, %v", s, n.Environ(t.Context(), nil))
	}
	if s := add("none"); s != "error" {
		t.Errorf("a setup that fails: %s", s)
	}

	if got := r.all(); !slices.Equal(got, []string{"kill nanny-plugin-restart", "await"}) {
		t.Errorf("asked for %q", got)
	}
}

// endless is a plugin whose setup never finishes.
type endless chan struct{}

func (e endless) Setup(ctx context.Context, _ hook.Nanny) error {
	close(e)
	<-ctx.Done()
	return ctx.Err()
}

func (endless) Teardown(context.Context, hook.Nanny) error { return nil }

// Otherwise it would block the setup of every other plugin.
func TestPlugins_SetupCancelledWithClient(t *testing.T) {
	reg, pack := colors(t)
	started := make(endless)
	f, err := reg.Add("endless", func() hook.NannyPlugin { return started })
	if err != nil {
		t.Fatal(err)
	}

	c, err := f.NewCall()
	if err != nil {
		t.Fatal(err)
	}

	constructor, err := c.Pack()
	if err != nil {
		t.Fatal(err)
	}

	n := startNanny(t, Settings{Registry: reg})
	m, err := wire.NewRequest("plugin_add", "name", "endless", hook.PluginField, constructor)
	if err != nil {
		t.Fatal(err)
	}

	pool := wire.NewPool(n.settings.Transports.Dial, wire.Settings{}, 0)
	defer pool.Close()

	ctx, leave := context.WithCancel(t.Context())
	defer leave()

	go func() {
		<-started
		leave()
	}()
	if _, err := pool.CallRaw(ctx, n.Address(), m); !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v", err)
	}
	if _, err := call(t, n, "plugin_add", map[string]any{"name": "p", hook.PluginField: pack("red")}); err != nil ||
		colorOf(t, n) != "red" {
		t.Errorf("the next plugin: %v", err)
	}
}

// fakeScheduler handles one register_nanny request. The channel receives the operation
// and the acknowledgment's status.
func fakeScheduler(t *testing.T, address string, set *comm.Set, plugins wire.Opaque) (contact string, heard chan string) {
	t.Helper()

	l, err := set.Listen(t.Context(), address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })

	heard = make(chan string, 4)
	go func() {
		nc, err := l.Accept()
		if err != nil {
			return
		}

		c, err := wire.NewConn(context.Background(), nc, wire.Settings{})
		if err != nil {
			return
		}
		defer func() { _ = c.Close() }()

		if in, err := c.Recv(); err == nil {
			heard <- in.Msgs[0].Op()
		}

		o, err := wire.OpaqueOf(map[string]any{"status": "OK", "nanny-plugins": plugins, "id": "own"})
		if err != nil || c.SendValue(o) != nil {
			return
		}

		if in, err := c.Recv(); err == nil {
			s, _ := in.Raw.Field("status")
			heard <- s.Text()
		}
	}()

	return l.ContactAddress(), heard
}

func TestTerminate_IgnoresOtherCluster(t *testing.T) {
	for name, c := range map[string]struct {
		sender             string
		isListening, stops bool
	}{
		"own scheduler":     {"own", true, true},
		"another scheduler": {"other", true, false},
		"closed scheduler":  {"own", false, true},
	} {
		t.Run(name, func(t *testing.T) {
			var s Settings
			if c.isListening {
				s.Scheduler, _ = fakeScheduler(t, "tcp://127.0.0.1:0", transports(t), wire.Opaque{Raw: msgp.AppendNil(nil)})
			}

			n := startNanny(t, s)
			r := &recorder{}
			n.Supervise(r)
			_, refusal := call(t, n, "terminate", map[string]any{"gdask_scheduler": c.sender})
			if err := n.Close(); err != nil { // waits for terminate
				t.Error(err)
			}
			if stopped := len(r.all()) > 0; stopped != c.stops || (refusal == nil) != c.stops {
				t.Errorf("asked for %q, and answered %v", r.all(), refusal)
			}
		})
	}
}

func TestRegister_InstallsPlugins(t *testing.T) {
	reg, pack := colors(t)
	set := transports(t)
	free, err := set.Listen(t.Context(), "tcp://127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	address := free.ContactAddress()
	_ = free.Close()
	n := startNanny(t, Settings{Registry: reg, Scheduler: address})
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	joined := make(chan error, 1)
	go func() { // the scheduler is not listening yet
		plugins, err := n.Register(ctx)
		if err == nil {
			n.Install(ctx, plugins)
		}
		joined <- err
	}()

	b := msgp.AppendMapHeader(nil, 1)
	b = msgp.AppendBytes(msgp.AppendString(b, "p"), pack("green"))
	_, heard := fakeScheduler(t, address, set, wire.Opaque{Raw: b})

	if err := <-joined; err != nil {
		t.Fatal(err)
	}
	if op, status := <-heard, <-heard; op != "register_nanny" || status != "ok" {
		t.Errorf("the scheduler heard %q and %q", op, status)
	}
	if colorOf(t, n) != "green" {
		t.Errorf("environment %v", n.Environ(t.Context(), nil))
	}
}

func TestRegister_MalformedAddressNotRetried(t *testing.T) {
	n := startNanny(t, Settings{Scheduler: "localhost"})
	if _, err := n.Register(t.Context()); err == nil || !strings.Contains(err.Error(), "missing port number") {
		t.Errorf("got %v", err)
	}
}
