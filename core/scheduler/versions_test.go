package scheduler

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/wire"
)

// versionedReader is a graph reader that reports dask 2026.1.0 and Python 3.12.
type versionedReader struct{ requested [][]string }

func (*versionedReader) Read(context.Context, *wire.UpdateGraph) ([]wire.TaskDef, error) {
	return nil, nil
}

func (r *versionedReader) PackageVersions(_ context.Context, names []string) (map[string]string, error) {
	r.requested = append(r.requested, names)
	return map[string]string{"distributed": "2026.1.0", "lz4": "", "python": "3.12"}, nil
}

// packages builds the versions field of a Python client or worker.
func packages(t *testing.T, distributed, python string) wire.Opaque {
	t.Helper()

	b, err := wire.AppendValue(nil, message.OrderedMap{{"host", message.OrderedMap{}}, {"packages", message.OrderedMap{
		{"distributed", distributed}, {"lz4", nil}, {"python", python},
	}}})
	if err != nil {
		t.Fatal(err)
	}
	return wire.Opaque{Raw: b}
}

// greet registers a Python client and returns the scheduler's first message.
func greet(t *testing.T, s *Scheduler, id string, versions wire.Opaque) *wire.StreamStart {
	t.Helper()

	c := dial(t, s)
	if err := c.Send(&wire.RegisterClient{Client: id, Versions: versions}); err != nil {
		t.Fatal(err)
	}

	in, err := c.Recv()
	if err != nil {
		t.Fatal(err)
	}
	return in.Msgs[0].(*wire.StreamStart)
}

func TestVersions_RejectOldPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		old := packages(t, "2024.12.1", "3.12")
		response := greet(t, s, "old", old).Error
		_, reply := register(t, s, &wire.RegisterWorker{Address: "tcp://127.0.0.1:1", Versions: old})
		for who, text := range map[string]string{"client": response, "worker": fmt.Sprint(reply["message"])} {
			for _, part := range []string{"this " + who, "2024.12.1", wire.OldestDask, "pip install"} {
				if !strings.Contains(text, part) {
					t.Errorf("%s: %q lacks %q", who, text, part)
				}
			}
		}

		if reply["status"] != "error" {
			t.Errorf("%v", reply)
		}

		refusals := 0
		for _, line := range s.log.Newest(0) {
			if strings.Contains(line.Text, "rejected") && strings.Contains(line.Text, "2024.12.1") {
				refusals++
			}
		}
		if refusals != 2 {
			t.Errorf("%d lines of the log say so", refusals)
		}
		eventually(t, s, "nobody joined", func() bool { return s.loop.Session().NumClients()+s.loop.Session().NumWorkers() == 0 })
	})
}

func TestVersions_MismatchWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader := &versionedReader{}
		s := start(t, func(o *Options) { o.GraphReader = reader })
		same := packages(t, "2026.1.0", "3.12")
		other := packages(t, "2031.5.0", "3.12")
		if got := greet(t, s, "alone", same); *got != (wire.StreamStart{Epoch: got.Epoch, LockGrace: got.LockGrace, Generations: true}) {
			t.Errorf("the same versions: %+v", got)
		}

		if _, reply := register(t, s, &wire.RegisterWorker{Address: "tcp://127.0.0.1:1", Status: "running", NThreads: 1, Versions: other}); reply["status"] != "OK" {
			t.Fatal(reply)
		}

		got := greet(t, s, "other", same)
		if !strings.Contains(got.Warning, "| distributed | 2026.1.0 | 2026.1.0  | 2031.5.0 |") ||
			strings.Contains(got.Warning, "lz4") || strings.Contains(got.Warning, "python ") {
			t.Errorf("another version on a worker: %s", got.Warning)
		}
		if !strings.HasPrefix(got.Warning, "Mismatched versions found: this client has distributed 2026.1.0, but the workers have 2031.5.0; older Dask versions") {
			t.Errorf("the warning does not begin with what the difference does: %s", got.Warning)
		}
		if !slices.EqualFunc(reader.requested, [][]string{{"distributed", "lz4", "python"}}, slices.Equal) {
			t.Errorf("the reader was asked for %v", reader.requested)
		}

		newer := greet(t, s, "newer", packages(t, "2026.1.0", "3.13")).Warning
		if !strings.Contains(newer, "this client has Python 3.13, but the workers have 3.12; functions") {
			t.Errorf("another Python: %s", newer)
		}
		if other := greet(t, s, "old", packages(t, "2031.5.0", "3.12")).Warning; !strings.Contains(other,
			"2031.5.0, but the scheduler's graph reader has 2026.1.0; older") {
			t.Errorf("another version at the scheduler: %s", other)
		}
	})
}

// heldReader is a versionedReader that reports its versions once release is closed.
type heldReader struct {
	versionedReader
	release chan struct{}
}

func (r *heldReader) PackageVersions(ctx context.Context, names []string) (map[string]string, error) {
	select {
	case <-r.release:
		return r.versionedReader.PackageVersions(ctx, names)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func TestVersions_SlowPythonDelaysOnlyTheWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader := &heldReader{release: make(chan struct{})}
		s := start(t, func(o *Options) {
			o.GraphReader = reader
			o.ConnectTimeout = 200 * time.Millisecond
		})

		c := dial(t, s)
		began := time.Now()
		if err := c.Send(&wire.RegisterClient{Client: "other", Versions: packages(t, "2031.5.0", "3.12")}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Recv(); err != nil {
			t.Fatal(err)
		}
		if waited := time.Since(began); waited >= s.options.ConnectTimeout {
			t.Fatalf("the client waited for %v, but gives up after %v", waited, s.options.ConnectTimeout)
		}

		close(reader.release)
		in, err := c.Recv()
		if err != nil {
			t.Fatal(err)
		}
		event, ok := in.Msgs[0].(*wire.Event)
		if !ok || event.Topic != "warn" || !strings.Contains(string(event.Event.Raw), "the scheduler's graph reader has 2026.1.0") {
			t.Errorf("got %+v, want a warning about the graph reader's version", in.Msgs[0])
		}
	})
}

func TestVersions_SentEnvironmentsAreNotCompared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		ours := packages(t, "2026.1.0", "3.12")
		other := packages(t, "2031.5.0", "3.13")
		environment := strings.Repeat("a", 64)

		register(t, s, &wire.RegisterWorker{Address: "tcp://127.0.0.1:1", Status: "running", NThreads: 1, Versions: other,
			Runtimes: []string{"python"}, Environments: true, Binding: environment})
		if got := greet(t, s, "plain", ours).Warning; got != "" {
			t.Errorf("a worker of another environment: %s", got)
		}
		if got := mustRequest(t, s, "identity").(map[string]any)["gdask_python"]; len(got.([]any)) > 0 {
			t.Errorf("the identity has the Python versions %v", got)
		}

		register(t, s, &wire.RegisterWorker{Address: "tcp://127.0.0.1:2", Status: "running", NThreads: 1, Versions: other})
		if got := greet(t, s, "later", ours).Warning; !strings.Contains(got, `send="environment"`) {
			t.Errorf("a worker with its own Python: %q", got)
		}

		c := dial(t, s)
		if err := c.Send(&wire.RegisterClient{Client: "sender", Versions: ours, Environment: environment}); err != nil {
			t.Fatal(err)
		}

		in, err := c.Recv()
		if err != nil {
			t.Fatal(err)
		}
		if got := in.Msgs[0].(*wire.StreamStart); got.Warning != "" || got.Error != "" {
			t.Errorf("a client that sends its environment: %+v", got)
		}
	})
}

func TestVersions_PythonClientWithGoWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader := &versionedReader{}
		s := start(t, func(o *Options) { o.GraphReader = reader })
		own, err := wire.OpaqueOf(message.OrderedMap{{"packages", message.OrderedMap{{"gdask", "1"}, {"go", "1.26"}}}})
		if err != nil {
			t.Fatal(err)
		}

		if _, reply := register(t, s, &wire.RegisterWorker{Address: "tcp://127.0.0.1:1", Status: "running", NThreads: 1,
			Versions: own, Runtimes: []string{"go"}}); reply["status"] != "OK" {
			t.Fatal(reply)
		}
		if got := greet(t, s, "other", packages(t, "2026.1.0", "3.12")); got.Warning != "" {
			t.Errorf("Go workers have no Python packages that could differ: %s", got.Warning)
		}
		if !slices.EqualFunc(reader.requested, [][]string{{"distributed", "lz4", "python"}}, slices.Equal) {
			t.Errorf("the reader was asked for %v", reader.requested)
		}

		c := newClient(t, s, "c")
		for _, key := range keysOf("x", "y") {
			c.send(&wire.UpdateGraph{
				Keys:  []wire.Key{key},
				Tasks: []wire.TaskDef{{Key: key, RunSpec: wire.StringOpaque("pickle")}},
			})
			eventually(t, s, "the task waits", func() bool {
				_, known := s.loop.Machine().State(key)
				return known
			})
		}

		c.send(&wire.HeartbeatClient{})
		var warnings []string
		for m := next[wire.Msg](c); m.Op() != (&wire.AdjustHeartbeatInterval{}).Op(); m = next[wire.Msg](c) {
			if e, ok := m.(*wire.Event); ok && e.Topic == "warn" {
				warnings = append(warnings, string(e.Event.Raw))
			}
		}

		if len(warnings) != 1 || !strings.Contains(warnings[0], "support the runtime python") {
			t.Errorf("the client was warned %d times that nobody can run its tasks: %q", len(warnings), warnings)
		}
	})
}
