package programs

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/goleak"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/program/environment"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// cluster simulates a scheduler and its clients.
type cluster struct {
	t         testing.TB
	programs  *Programs
	dir       string // root of all test files
	clients   []*client
	workers   []string // platforms of connected workers that run a different executable
	connected int      // number of other connected workers
	used      []string // argument of the last UsePlatforms call

	noRoom error // result of CheckWorkerRoom
	events []status.Event

	// beforeBroadcast, if non-nil, is called before clients are asked.
	beforeBroadcast func(context.Context) error
	responses       sync.WaitGroup
}

type client struct {
	*delivery.Sender
	frozen  atomic.Bool
	reports []string
	mu      sync.Mutex
}

func newCluster(t testing.TB, o options.Programs) *cluster {
	t.Helper()

	c := &cluster{t: t, dir: t.TempDir()}
	if o.Senders == "" {
		o.Senders = options.Authenticated
	}

	o.Store.Directory = c.path("scheduler")
	c.programs = New(o, c, hclog.NewNullLogger())
	t.Cleanup(func() {
		c.responses.Wait()
		c.programs.Close()
	})
	return c
}

func (c *cluster) path(name string) string { return filepath.Join(c.dir, name) }

// BroadcastToClients implements Cluster.
func (c *cluster) BroadcastToClients(ctx context.Context, m *delivery.Wanted) (ids []string, err error) {
	if c.beforeBroadcast != nil {
		if err := c.beforeBroadcast(ctx); err != nil {
			return nil, err
		}
	}

	for _, client := range c.clients {
		ids = append(ids, client.Client)
		if !client.frozen.Load() {
			c.responses.Go(func() { client.Answer(c.t.Context(), m.Program) })
		}
	}
	return ids, nil
}

// WorkerPlatforms implements Cluster.
func (c *cluster) WorkerPlatforms(context.Context, string) ([]string, int, error) {
	return c.workers, c.connected + len(c.workers), nil
}

// UsePlatforms implements Cluster.
func (c *cluster) UsePlatforms(_ context.Context, _ string, platforms []string) (possible bool, err error) {
	c.used = platforms
	return slices.ContainsFunc(c.workers, func(p string) bool { return slices.Contains(platforms, p) }), nil
}

// CheckWorkerRoom implements Cluster.
func (c *cluster) CheckWorkerRoom(context.Context, []environment.Layer) error { return c.noRoom }

// RecordEvent implements Cluster.
func (c *cluster) RecordEvent(e status.Event) { c.events = append(c.events, e) }

// Address implements Cluster.
func (c *cluster) Record(record.Record) {}

func (c *cluster) Address() string { return "tcp://10.0.0.1:8786" }

// addClient adds a client with its own store.
func (c *cluster) addClient(name string) *client {
	x := new(client)
	x.Sender = &delivery.Sender{
		Call:   c.call,
		Client: name,
		Store:  program.StoreOptions{Directory: c.path("client")},
		Report: func(text string) {
			x.mu.Lock()
			defer x.mu.Unlock()
			x.reports = append(x.reports, text)
		},
	}

	c.clients = append(c.clients, x)
	return x
}

// call dispatches a request to its handler. Errors are converted as if they came from
// another process.
func (c *cluster) call(ctx context.Context, request wire.Msg, reply wire.Body) error {
	var response any
	var err error
	switch m := request.(type) {
	case *delivery.Offer:
		response, err = c.programs.Offer(ctx, "10.0.0.5", m)
	case *delivery.Upload:
		response, err = c.programs.Upload(ctx, m)
	case *delivery.Find:
		response, err = c.programs.Find(ctx, m)
	case *delivery.Read:
		response, err = c.programs.Read(m)
	case *delivery.Have:
		c.programs.Have(m)
		return nil
	}

	if err != nil {
		if ctx.Err() != nil {
			return err
		}
		return &wire.RemoteError{Op: request.Op(), ExceptionText: err.Error()}
	}

	reflect.ValueOf(reply).Elem().Set(reflect.ValueOf(response).Elem())
	return nil
}

// open fetches a program the way a worker with the named store would.
func (c *cluster) open(store, id string) (content string, err error) {
	e, err := c.fetcher(store).Open(c.t.Context(), id)
	if err != nil {
		return "", err
	}
	defer e.Close()
	b, err := io.ReadAll(e.File)
	return string(b), err
}

var lastProgram int

// provide gives the clients an incompressible program of the given size.
func provide(t *testing.T, size int) (content, id string) {
	t.Helper()

	lastProgram++
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(lastProgram)}).Read(b) // never fails
	copy(b, "#!/bin/sh\nexit\n")

	id, err := program.Provide(fmt.Sprintf("program-%d", lastProgram), b)
	if err != nil {
		t.Fatal(err)
	}
	return string(b), id
}

func (c *cluster) fetcher(store string) *delivery.Fetcher {
	return &delivery.Fetcher{
		Call:   c.call,
		Worker: "tcp://worker",
		Store:  program.StoreOptions{Directory: c.path(store)},
		Logger: hclog.NewNullLogger(),
	}
}
