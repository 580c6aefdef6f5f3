package child

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/actor"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// counter is an actor.
type counter struct {
	N      int
	closed chan struct{}
}

func (c *counter) Add(n int) int {
	c.N += n
	return c.N
}
func (c *counter) Close() error {
	close(c.closed)
	return nil
}

func TestRequests_Actors(t *testing.T) {
	closed := make(chan struct{})
	w := startProgramHost(t, map[string]any{
		"counter": func(n int) *counter { return &counter{n, closed} },
		"use":     func(r actor.Ref) string { return r.Address },
	})

	create := w.run("counter", 5)
	create.Actor = true
	if r := w.result(create); !r.Kept || r.Type != "*child.counter" {
		t.Fatalf("got %+v", r)
	}

	add, err := wire.OpaqueOf(map[string]any{
		"actor":    create.Key,
		"function": "Add",
		"args":     []any{2},
		"kwargs":   map[string]any{},
	})
	if err != nil {
		t.Fatal(err)
	}

	response, err := w.request(programhost.OpActorExecute, add)
	if n, _ := response.Field("result"); err != nil || decode[int](t, n) != 7 {
		t.Errorf("got %s and %v", response.Raw, err)
	}

	read, err := wire.OpaqueOf(map[string]any{"actor": create.Key, "attribute": "N"})
	if err != nil {
		t.Fatal(err)
	}

	response, err = w.request(programhost.OpActorAttribute, read)
	if n, _ := response.Field("result"); err != nil || decode[int](t, n) != 7 {
		t.Errorf("got %s and %v", response.Raw, err)
	}

	use := w.run("use", result{create.Key})
	use.Inputs = []programhost.Input{{Key: create.Key, Handle: create.ID}}
	if r := w.result(use); r.Outcome != "" || decode[string](t, r.Value) != "tcp://127.0.0.1:1" {
		t.Errorf("got %+v, want the address of the worker", r)
	}

	w.send(w.work, &programhost.ToHost{Release: []uint64{create.ID}})
	<-closed
	if response, err = w.request(programhost.OpActorAttribute, read); err != nil ||
		!strings.Contains(string(response.Raw), " released") {
		t.Errorf("got %s and %v for an actor that was released", response.Raw, err)
	}
}

// packedCall encodes a call the way clients do outside of tasks.
func (w *fakeWorker) packedCall(name string, args ...any) []byte {
	w.t.Helper()

	call, err := w.registry.Lookup(name).NewCall(args...)
	if err != nil {
		w.t.Fatal(err)
	}

	packed, err := call.Pack()
	if err != nil {
		w.t.Fatal(err)
	}
	return packed
}

func TestRequests_RunSeesWorker(t *testing.T) {
	w := startProgramHost(t, map[string]any{"where": func(ctx context.Context) (string, error) {
		worker := hook.HostFrom[hook.Worker](ctx)
		if worker == nil {
			return "", errors.New("no worker")
		}

		worker.Logger().With("a", 1).Warn("hello", "b", 2)
		worker.Logger().Trace("more than the worker wants")
		worker.Logger().Debug("detail")
		return worker.Name() + " " + worker.Address() + " " + worker.Scheduler() + " " + worker.LocalDirectory(), nil
	}})

	body, err := wire.OpaqueOf(map[string]any{hook.CallField: w.packedCall("where")})
	if err != nil {
		t.Fatal(err)
	}

	response, err := w.request(programhost.OpRun, body)
	text, _ := response.Field("result")
	if err != nil || text.Text() != "w1 tcp://127.0.0.1:1 tcp://127.0.0.1:2 /tmp/w1" {
		t.Errorf("got %s and %v", response.Raw, err)
	}

	line := w.nextRequest(programhost.OpLog)
	level, _ := line.Body.Field("level")
	if message, _ := line.Body.Field("text"); line.ID != 0 || level.Text() != "warn" || message.Text() != "hello a=1 b=2" {
		t.Errorf("the log line is %s", line.Body.Raw)
	}

	line = w.nextRequest(programhost.OpLog)
	if message, _ := line.Body.Field("text"); message.Text() != "detail" {
		t.Errorf("the next log line is %s", line.Body.Raw)
	}
}

// Queries about the worker are forwarded to it.
func TestRequests_FromFunctions(t *testing.T) {
	w := startProgramHost(t, map[string]any{"ask": func(ctx context.Context) (string, error) {
		worker := hook.HostFrom[hook.Worker](ctx)
		keys := worker.Keys()
		if len(keys) != 1 {
			return "", errors.New("want one key")
		}
		return worker.Status() + " " + keys[0].String(), worker.LogEvent("news", "text")
	}})

	run := w.run("ask")
	w.send(w.work, &programhost.ToHost{Runs: []programhost.Run{run}})

	response := func(op string, body any, problem string) *programhost.Request {
		r := w.nextRequest(op)
		o, err := wire.OpaqueOf(body)
		if err != nil {
			t.Fatal(err)
		}
		w.send(w.control, &programhost.ToHost{Answer: &programhost.Answer{ID: r.ID, Body: o, Error: problem}})
		return r
	}
	response(programhost.OpKeys, []wire.Key{wire.StrKey("x")}, "")
	response(programhost.OpIdentity, map[string]any{"status": "paused"}, "")

	event := response(programhost.OpLogEvent, nil, "no scheduler")
	if topic, _ := event.Body.Field("topic"); topic.Text() != "news" {
		t.Errorf("the event is %s", event.Body.Raw)
	}
	if r := w.finalResults(1)[run.ID]; r.Outcome != programhost.Failed || !strings.Contains(r.Failure.Text, "no scheduler") {
		t.Errorf("got %+v, want the worker's error", r)
	}
}

// follower is a plugin.
type follower struct {
	calls chan string
}

func (f *follower) Setup(context.Context, hook.Worker) error {
	f.calls <- "setup"
	return nil
}
func (f *follower) Teardown(context.Context, hook.Worker) error {
	f.calls <- "teardown"
	return nil
}
func (f *follower) Transition(key wire.Key, from, to string) {
	f.calls <- key.String() + " " + from + " " + to
}

func TestRequests_Plugins(t *testing.T) {
	calls := make(chan string, 10)
	w := startProgramHost(t, map[string]any{"follower": func() hook.WorkerPlugin { return &follower{calls} }})
	add, err := wire.OpaqueOf(map[string]any{"name": "f", hook.PluginField: w.packedCall("follower")})
	if err != nil {
		t.Fatal(err)
	}

	response, err := w.request(programhost.OpPluginAdd, add)
	if follows, _ := response.Field("transitions"); err != nil || !decode[bool](t, follows) {
		t.Errorf("got %s and %v, want transitions", response.Raw, err)
	}

	want := []string{"setup"}
	for i := range 20 { // requests without an ID get no response and are handled in order
		key := wire.StrKey(fmt.Sprint("x", i))
		changes, err := wire.OpaqueOf([]any{[]any{key, "ready", "executing"}, []any{key, "executing", "memory"}})
		if err != nil {
			t.Fatal(err)
		}
		w.send(w.control, &programhost.ToHost{Request: &programhost.Request{Op: programhost.OpTransitions, Body: changes}})
		want = append(want, key.String()+" ready executing", key.String()+" executing memory")
	}

	for _, want := range want {
		if got := <-calls; got != want {
			t.Fatalf("got the call %q, want %q", got, want)
		}
	}

	remove, err := wire.OpaqueOf(map[string]any{"name": "f"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.request(programhost.OpPluginRemove, remove); err != nil {
		t.Error(err)
	}
	if got := <-calls; got != "teardown" {
		t.Errorf("got the call %q, want the plugin's end", got)
	}
}

func TestCallStacks(t *testing.T) {
	started := make(chan struct{})
	goOn := make(chan struct{})
	w := startProgramHost(t, map[string]any{"block": func() {
		close(started)
		<-goOn
	}})

	run := w.run("block")
	w.send(w.work, &programhost.ToHost{Runs: []programhost.Run{run}})
	<-started

	response, err := w.request(programhost.OpCallStack, wire.Opaque{})
	if err != nil || !strings.Contains(string(response.Raw), "TestCallStacks") ||
		!strings.HasPrefix(string(response.Raw[1:]), string(run.Key)) {
		t.Errorf("got %q and %v", response.Raw, err)
	}

	other, err := wire.OpaqueOf(map[string]any{"keys": []wire.Key{wire.StrKey("other")}})
	if err != nil {
		t.Fatal(err)
	}
	if response, err = w.request(programhost.OpCallStack, other); err != nil || len(response.Raw) != 1 {
		t.Errorf("got %q and %v for another task", response.Raw, err)
	}

	close(goOn)
	w.finalResults(1)
}

// A task in a program host can read its key, priority and annotations.
func TestRuns_CurrentTask(t *testing.T) {
	w := startProgramHost(t, map[string]any{"self": func(ctx context.Context) (string, error) {
		run := exec.FromContext(ctx)
		notes, err := task.DecodeValue(run.Annotations(), reflect.TypeFor[map[string]any]())
		if err != nil {
			return "", err
		}
		return run.Key().String() + " " + notes.(map[string]any)["note"].(string), nil
	}})

	run := w.run("self")
	var err error
	if run.Annotations, err = task.EncodeValue(map[string]any{"note": "fine"}); err != nil {
		t.Fatal(err)
	}
	if r := w.result(run); r.Outcome != "" || decode[string](t, r.Value) != run.Key.String()+" fine" {
		t.Errorf("got %+v", r)
	}
}

// Goroutines left behind by functions exit when the program host stops.
func TestServe_ExitStopsGoroutines(t *testing.T) {
	var done atomic.Bool
	w := startProgramHost(t, map[string]any{"leave": func(ctx context.Context) bool {
		worker, ok := exec.FromContext(ctx).Worker().(*Worker)
		return ok && worker.Go(func() {
			_, _ = worker.link.Request(time.Hour, "unanswered", wire.Opaque{})
			done.Store(true)
		})
	}})
	if r := w.result(w.run("leave")); !decode[bool](t, r.Value) {
		t.Errorf("got %+v", r)
	}

	w.send(w.control, &programhost.ToHost{Stop: &programhost.Stop{Patience: 30}})
	if err := w.wait(); err != nil || !done.Load() {
		t.Errorf("the program host ended with %v, and the goroutine had ended: %v", err, done.Load())
	}
}
