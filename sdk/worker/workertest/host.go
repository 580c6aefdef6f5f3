package workertest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/actor"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// address is the placeholder for both the worker's and the scheduler's address.
const address = "workertest"

// host is the worker as exposed to the class and to task functions.
type host struct {
	threads    int
	directory  string
	output     *output
	logger     hclog.Logger
	transports *comm.Set
	pool       *wire.Pool
	goroutines sync.WaitGroup
}

var _ hook.Worker = (*host)(nil)

func newHost(threads int, to io.Writer) (*host, error) {
	h := &host{threads: threads, output: &output{to: to}}
	h.logger = logs.NewOutput(hclog.LoggerOptions{Output: h.output, Level: hclog.Debug, DisableTime: true})

	dial := func(context.Context, string) (net.Conn, error) { return nil, errNoCluster }
	h.pool = wire.NewPool(dial, wire.Settings{}, 0)

	var err error
	if h.transports, err = comm.NewSet(); err != nil {
		return nil, err
	}

	h.directory, err = os.MkdirTemp("", "gdask-workertest-")
	return h, err
}

var errNoCluster = errors.New("workertest: no cluster available; " +
	"test this against a cluster, for example with gdask.ClientOptions.Cluster")

func (h *host) close() error {
	h.goroutines.Wait()
	return errors.Join(h.pool.Close(), os.RemoveAll(h.directory))
}

func (h *host) Address() string        { return address }
func (h *host) Name() string           { return address }
func (h *host) Scheduler() string      { return address }
func (h *host) LocalDirectory() string { return h.directory }
func (h *host) NThreads() int          { return h.threads }
func (h *host) Status() string         { return "running" }
func (h *host) Keys() []wire.Key       { return nil }
func (h *host) Logger() hclog.Logger   { return h.logger }
func (h *host) Transports() *comm.Set  { return h.transports }
func (h *host) Actors() *actor.Caller  { return &actor.Caller{Pool: h.pool, Scheduler: address} }

func (h *host) Go(f func()) bool {
	h.goroutines.Go(f)
	return true
}

// LogEvent implements hook.Worker.
func (h *host) LogEvent(topic string, msg any) error {
	o, err := wire.OpaqueOf(msg)
	if err != nil {
		return err
	}
	return h.PublishEvent(o, topic)
}

// PublishEvent writes gdask.Print and gdask.Warn events as a client would, and other
// events prefixed with their topics.
func (h *host) PublishEvent(msg wire.Opaque, topics ...string) error {
	v, err := task.DecodeValue(msg, nil)
	if err != nil {
		return err
	}

	text := fmt.Sprintf("event on %s: %v", strings.Join(topics, ", "), v)
	if m, ok := v.(map[string]any); ok && topics[0] == "print" {
		args, _ := m["args"].([]any)
		text = strings.TrimSuffix(fmt.Sprintln(args...), "\n")
	} else if topics[0] == "warn" {
		text = fmt.Sprint(v)
	}

	_, err = fmt.Fprintln(h.output, text)
	return err
}

// output serializes writes so that lines from different goroutines do not interleave.
type output struct {
	mu sync.Mutex
	to io.Writer
}

// Write implements io.Writer.
func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.to.Write(b)
}
