package gdask_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testoutput"
)

// countingPlugin is the name of a copy of this test binary that acts as a comm plugin.
const countingPlugin = "gdask-plugin-comm-counting"

// counting is a third-party protocol: TCP that counts received bytes and writes the total
// to a file on close.
type counting struct {
	File string `json:"file"`

	bytes atomic.Int64
}

func (p *counting) Listen(_ context.Context, address string) (net.Listener, error) {
	_, _ = fmt.Fprintln(os.Stderr, "counts bytes") // should appear in the cluster's output
	ln, err := net.Listen("tcp", address)
	return countingListener{ln, p}, err
}

func (p *counting) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	return countingConn{c, p}, err
}

func (p *counting) Close() error {
	return os.WriteFile(p.File, []byte(strconv.FormatInt(p.bytes.Load(), 10)), 0o600)
}

type countingListener struct {
	net.Listener
	protocol *counting
}

func (l countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return countingConn{c, l.protocol}, err
}

type countingConn struct {
	net.Conn
	protocol *counting
}

func (c countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.protocol.bytes.Add(int64(n))
	return n, err
}

// serveCountingProtocol is the plugin's main function. It does nothing in other processes.
func serveCountingProtocol() {
	if filepath.Base(os.Args[0]) == countingPlugin {
		sdk.Serve(comm.New("counting", func(cfg *counting) (comm.Protocol, error) { return cfg, nil }))
	}
}

// Every component uses the protocol: the scheduler, workers of a third-party class, the
// program hosts and the client.
func TestCommPlugin_Cluster(t *testing.T) {
	ctx := testContext(t, 90*time.Second)
	file := filepath.Join(t.TempDir(), "bytes")
	var output testoutput.Buffer // output of the workers and the protocol
	c, err := gdask.NewClient(ctx, withProfile(cluster.LocalOptions{
		Workers:     2,
		Threads:     1,
		WorkerClass: "strict",
		Scheduler:   scheduler.Options{Listen: []string{"counting://127.0.0.1:0"}, DashboardAddress: "none"},
		Plugins: plugins.Settings{
			Output:  &output,
			Classes: map[string]plugins.ClassSettings{"strict": {Command: copyOfThisProgram(t, strictPlugin)}},
			Protocols: map[string]plugins.ProtocolSettings{"counting": {ClassSettings: plugins.ClassSettings{
				Command: copyOfThisProgram(t, countingPlugin),
				Config:  map[string]any{"file": file},
			}}},
		},
	}))

	must(t, err)
	defer func() { _ = c.Close() }()

	const size = 8 << 20
	total := 0
	for _, w := range c.Cluster().(*cluster.LocalCluster).Workers() {
		if !strings.HasPrefix(w.Address, "counting://127.0.0.1:") {
			t.Errorf("a worker is at %s", w.Address)
		}
		data, err := blob.With(gdask.Options{Workers: []string{w.Address}}).Submit(c, size, byte(total)).Result(ctx)
		must(t, err)
		total += len(data)
	}

	must(t, c.Close())
	if text := output.String(); !strings.Contains(text, "protocol counting: ") || !strings.Contains(text, "counts bytes") {
		t.Errorf("the output of the plugin is missing in %q", text)
	}

	b, err := os.ReadFile(file)
	must(t, err)
	if n, err := strconv.Atoi(string(b)); err != nil || total != 2*size || n < total {
		t.Errorf("the protocol has seen %q bytes of %d: %v", b, total, err)
	}
}
