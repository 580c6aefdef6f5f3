package scheduler

import (
	"context"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

func TestPlugins_InstalledOnConnectedWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		newWorker(t, s, "tcp://127.0.0.1:1001", 1) // Go workers get no Python plugins

		for _, kind := range []string{"worker", "nanny"} {
			fields := []any{"name", "x", "plugin", []byte("pickle"), "idempotent", false}
			if got := mustRequest(t, s, "register_"+kind+"_plugin", fields...).(map[string]any); len(got) != 0 {
				t.Errorf("answers %v", got)
			}

			mustRequest(t, s, "unregister_"+kind+"_plugin", "name", "x")
			if _, err := request(t, s, "unregister_"+kind+"_plugin", "name", "x"); err == nil ||
				!strings.Contains(err.Error(), `"x"`) {
				t.Errorf("unregister twice: %v", err)
			}
			if _, err := request(t, s, "register_"+kind+"_plugin", "name", "y"); err == nil ||
				!strings.Contains(err.Error(), "field") {
				t.Errorf("without a pickle: %v", err)
			}
		}
	})
}

// Plugin setup may install packages or load a model.
func TestPlugins_NoTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 20 * time.Millisecond
		s := start(t, func(o *Options) { o.RequestTimeout = limit })
		l, err := s.options.Transports.Listen(t.Context(), "tcp://127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = l.Close() }()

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

			for {
				if in, err := c.Recv(); err != nil || len(in.Msgs) == 0 {
					return
				}
				_ = wait.Sleep(t.Context(), 5*limit)
				if c.SendValue(map[string]any{"status": "OK"}) != nil {
					return
				}
			}
		}()

		worker := l.ContactAddress()
		register(t, s, &wire.RegisterWorker{Address: worker, Status: "running", NThreads: 1})

		want := map[string]any{worker: map[string]any{"status": "OK"}}
		if got := mustRequest(t, s, "register_worker_plugin", "name", "p", hook.PluginField, []byte("call")); !reflect.DeepEqual(got, want) {
			t.Errorf("its setup: %v", got)
		}
		if got := mustRequest(t, s, "unregister_worker_plugin", "name", "p", "gdask", true); !reflect.DeepEqual(got, want) {
			t.Errorf("its teardown: %v", got)
		}
	})
}

// A nanny also receives plugins added after it registered but before its worker did.
func TestPlugins_StartingNanny(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		var mu sync.Mutex
		var heard []string
		nanny := servePeer(t, s, func(op string) any {
			mu.Lock()
			defer mu.Unlock()
			heard = append(heard, op)
			return map[string]any{"status": "OK"}
		})

		reported := func(what string, want ...string) {
			t.Helper()
			mu.Lock()
			defer mu.Unlock()
			if !slices.Equal(heard, want) {
				t.Errorf("%s it heard %q, want %q", what, heard, want)
			}
		}

		plugin := []any{"name", "p", hook.PluginField, []byte("call")}

		mustRequest(t, s, "register_nanny", "address", nanny)
		mustRequest(t, s, "register_nanny_plugin", plugin...)
		reported("while it starts", "plugin_add")
		register(t, s, &wire.RegisterWorker{
			Address:  "tcp://127.0.0.1:1001",
			Status:   "running",
			NThreads: 1,
			Nanny:    wire.StringOpaque(nanny),
		})
		mustRequest(t, s, "unregister_nanny_plugin", "name", "p", "gdask", true)
		reported("once its worker is there", "plugin_add", "plugin_remove")
	})
}

// A worker that joins later must learn which program contains each plugin.
func TestPlugins_LateWorkersGetPrograms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		mustRequest(t, s, "register_worker_plugin", "name", "p", hook.PluginField, []byte("call"), hook.ProgramField, "id")
		mustRequest(t, s, "register_worker_plugin", "name", "q", hook.PluginField, []byte("call"))
		mustRequest(t, s, "register_worker_plugin", "name", "removed", hook.PluginField, []byte("call"), hook.ProgramField, "id")
		mustRequest(t, s, "unregister_worker_plugin", "name", "removed", "gdask", true)

		_, reply := register(t, s, &wire.RegisterWorker{Address: "tcp://127.0.0.1:1001", Status: "running", NThreads: 1})
		if got := reply["gdask_plugin_programs"]; !reflect.DeepEqual(got, map[string]any{"p": "id"}) {
			t.Errorf("the programs are %v", got)
		}
	})
}

// preparedReader is a graph reader that counts calls to Prepare.
type preparedReader struct {
	readerFunc
	prepared atomic.Int64
}

func (r *preparedReader) Prepare() { r.prepared.Add(1) }

// pythonHandshake is the first message a Dask peer sends.
const pythonHandshake = "\x3a\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x2a\x00\x00\x00\x00\x00\x00\x00" +
	"\x83\xabcompression\xc0\xa6python\x93\x03\x0b\x02\xafpickle-protocol\x05"

// pythonClient is the registration message of a Dask client.
const pythonClient = "\x2d\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x1d\x00\x00\x00\x00\x00\x00\x00" +
	"\x82\xa2op\xafregister-client\xa6client\xa1c"

func TestGraphReader_PreparedForFirstPythonClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &preparedReader{}
		s := start(t, func(set *Options) { set.GraphReader = r })

		mustRequest(t, s, "identity")
		if n := r.prepared.Load(); n != 0 {
			t.Fatalf("prepared %d times for a gdask peer", n)
		}

		nc, err := s.options.Transports.Dial(t.Context(), s.Address())
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = nc.Close() }()

		if _, err := io.WriteString(nc, pythonHandshake+pythonClient); err != nil {
			t.Fatal(err)
		}
		eventually(t, s, "a Python client prepares the reader", func() bool { return r.prepared.Load() == 1 })
	})
}

// downscaler is a scheduler plugin that agrees to close every worker, once the channel is closed.
type downscaler chan struct{}

func (downscaler) Start(context.Context, hook.Scheduler) error { return nil }

func (d downscaler) ValidWorkersDownscaling(workers []string) []string {
	<-d
	return workers
}

func TestScaleDown_SilentPluginApprovesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		register(t, s, &wire.RegisterWorker{Address: "tcp://127.0.0.1:1", Status: "running", NThreads: 1})

		answer := make(downscaler)
		if err := s.loop.AddSchedulerPlugin(t.Context(), "slow", answer, nil); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(mustRequest(t, s, "workers_to_close", "n", 1)); got != "[]" {
			t.Errorf("without an answer, the workers to close are %s", got)
		}

		close(answer)
		if got := fmt.Sprint(mustRequest(t, s, "workers_to_close", "n", 1)); got != "[tcp://127.0.0.1:1]" {
			t.Errorf("with an answer, the workers to close are %s", got)
		}
	})
}
