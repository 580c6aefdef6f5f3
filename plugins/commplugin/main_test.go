//go:build unix

package commplugin

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/goleak"

	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/helper/testing/testsignals"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// limit is the timeout for every wait in these tests.
var limit = testprofile.WaitTimeout()

// programEnv makes the test binary act as another program using the plugin in the given
// directory.
const programEnv = "GDASK_TEST_COMM_PROGRAM"

// TestMain is also the entry point for the plugin and the other programs, since the tests
// re-execute this binary.
func TestMain(m *testing.M) {
	switch {
	case os.Getenv(pluginhandshake.CookieEnv) == pluginhandshake.KindComm:
		sdk.Serve(comm.New("mine", func(cfg *protocol) (comm.Protocol, error) { return cfg, nil }))
	case os.Getenv(programEnv) != "":
		runProgram(os.Getenv(programEnv))
	default:
		goleak.VerifyTestMain(m)
	}
}

// protocol is TCP. The plugin hands connections over, or relays them if Relay is set.
type protocol struct {
	Relay bool `json:"relay"`
}

func (p *protocol) Listen(ctx context.Context, address string) (net.Listener, error) {
	ln, err := comm.TCP().Listen(ctx, address)
	return listener{ln, p}, err
}

func (p *protocol) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := comm.TCP().Dial(ctx, address)
	return p.wrap(c), err
}

func (p *protocol) wrap(c net.Conn) net.Conn {
	if c != nil && p.Relay {
		return struct{ net.Conn }{c}
	}
	return c
}

type listener struct {
	net.Listener
	protocol *protocol
}

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return l.protocol.wrap(c), err
}

// testBinary returns the path of this executable, which also acts as the plugin and as other programs.
func testBinary() string {
	path, err := os.Executable()
	if err != nil {
		panic(err)
	}
	return path
}

// newPlugin returns one program's handle to the plugin. Programs with the same directory
// share a process.
func newPlugin(dir string, config map[string]any) *Plugin {
	logger := hclog.NewNullLogger()
	env := process.Environment(os.Environ(), nil, nil)
	return New(Settings{
		Name:   "mine",
		Socket: pluginsocket.SocketPath(dir, "mine", []byte{1, 2, 3, 4}),
		Spec: launch.Spec{
			Kind:   pluginhandshake.KindComm,
			Name:   "mine",
			Path:   testBinary(),
			Env:    env,
			Logger: logger,
			Dirs:   []string{dir},
			Config: config,
		},
		Policy:      supervise.Policy{FirstDelay: 10 * time.Millisecond},
		Logger:      logger,
		FrozenAfter: 300 * time.Millisecond,
	})
}

// runProgram starts or joins the plugin, prints the plugin's process ID, and waits to be killed.
func runProgram(dir string) {
	p := newPlugin(dir, nil)
	info, err := pluginsocket.NewTransport("mine", p.Connect).Info(context.Background())
	if err != nil {
		panic(err) // visible to the test
	}
	fmt.Println(info.Pid) // read by the test
	select {}
}

// otherProgram starts another program and returns its process and its plugin's process ID.
func otherProgram(t *testing.T, dir string) (program *os.Process, plugin int) {
	t.Helper()

	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()

	program, err = os.StartProcess(testBinary(), []string{"program"}, &os.ProcAttr{
		Env:   append(os.Environ(), programEnv+"="+dir),
		Files: []*os.File{nil, w, os.Stderr},
	})

	_ = w.Close()
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { kill(program) })

	if _, err := fmt.Fscan(bufio.NewReader(r), &plugin); err != nil {
		t.Fatal(err)
	}
	return program, plugin
}

func kill(p *os.Process) {
	_ = p.Kill()
	_, _ = p.Wait()
}

// freeze suspends a process and waits until all its threads have stopped, since a running
// thread could still respond.
func freeze(t *testing.T, pid int) {
	t.Helper()

	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}

	testprofile.Eventually(t, "the stop of the process", func() bool { return testsignals.IsStopped(t, pid) })
}

// userDir returns a private directory with a short path. It must be empty when the test
// finishes.
func userDir(t *testing.T) string {
	t.Helper()

	dir, err := os.MkdirTemp("/tmp", "gc") //nolint:usetesting // socket paths must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		testprofile.Eventually(t, "the end of everything in "+dir, func() bool {
			_ = os.Remove(filepath.Join(dir, "comm"))
			return os.Remove(dir) == nil
		})
	})
	return dir
}
