package scheduler

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/helper/placeholder"
	"github.com/gdask/gdask/sdk/wire"
)

// admitting returns the options of a scheduler with one plugin, named "policy".
func admitting(decide func(*admission.Request) error) func(*Options) {
	plugin := admission.Func(func(_ context.Context, r *admission.Request) error { return decide(r) })
	return func(o *Options) { o.Admission = []admission.Stage{{Name: "policy", Plugin: plugin}} }
}

func graphWith(d wire.TaskDef) *wire.UpdateGraph {
	return &wire.UpdateGraph{Tasks: []wire.TaskDef{d}, Keys: []wire.Key{d.Key}}
}

func wantMention(t *testing.T, s *Scheduler, want, op string, fields ...any) {
	t.Helper()
	if got := fmt.Sprintf("%s", mustRequest(t, s, op, fields...)); !strings.Contains(got, want) {
		t.Errorf("%s = %s, want %q in it", op, got, want)
	}
}

func TestAdmission_SeesRequestsThatAddCode(t *testing.T) {
	s := start(t, admitting(func(r *admission.Request) error {
		return admission.Reject("%s from %s", r.Kind, r.Sender.Claimed.Client)
	}))

	for _, c := range []struct {
		kind   admission.RequestKind
		op     string
		fields []any
	}{
		{admission.Run, "broadcast", []any{"msg", map[string]any{"op": "run"}}},
		{admission.Run, "broadcast", []any{"msg", map[string]any{"op": "handler_of_a_plugin"}}},
		{admission.RegisterPlugin, "proxy", []any{"msg", map[string]any{"op": "plugin-add"}}},
		{admission.Upload, "broadcast", []any{"msg", map[string]any{"op": "upload_file"}}},
		{admission.RunOnScheduler, "run_function", nil},
		{admission.RunOnScheduler, "feed", nil},
		{admission.RunOnScheduler, "workers_to_close", []any{"key", []byte("pickle")}},
		{admission.RegisterPlugin, "register_worker_plugin", []any{"name", "p", "plugin", []byte("pickle")}},
		{admission.RegisterPlugin, "register_nanny_plugin", []any{"name", "p", "plugin", []byte("pickle")}},
		{admission.RegisterPlugin, "register_scheduler_plugin", []any{"name", "p", "plugin", []byte("pickle")}},
		{admission.Program, "program_offer", []any{"program", strings.Repeat("a", 64), "manifest_size", 1}},
		{admission.Scatter, "scatter", []any{"data", map[string]int{"x": 1}}},
		{admission.Scatter, "update_data", []any{"who_has", map[string][]string{"x": {"tcp://127.0.0.1:1"}}, "nbytes", map[string]int{"x": 1}}},
		{admission.Restrict, "set_restrictions", []any{"worker", map[string][]string{"x": {"w"}}}},
	} {
		_, err := request(t, s, c.op, append(c.fields, "client", "ann")...)
		rejection, _ := errors.AsType[*admission.Error](err)
		if rejection == nil || rejection.Plugin != "policy" || !strings.HasPrefix(rejection.Reason, string(c.kind)+" from") {
			t.Errorf("%s %v: got %v, want a rejection of the kind %s", c.op, c.fields, err, c.kind)
		}
	}

	mustRequest(t, s, "broadcast", "msg", map[string]any{"op": "ping"})
	wantMention(t, s, "rejected by admission plugin policy: run-on-scheduler from ann", "history")
}

func TestAdmission_SlowPluginHoldsOnlyItsClient(t *testing.T) {
	asked := make(chan admission.Sender)
	decide := make(chan struct{})
	s := start(t, admitting(func(r *admission.Request) error {
		if r.Kind == admission.Graph && r.Groups[0].Prefix == "slow" {
			asked <- r.Sender
			<-decide
		}
		return nil
	}))

	w := newWorker(t, s, "tcp://127.0.0.1:1", 4)
	newClient(t, s, "ann").send(graphWith(noop("slow-1")), graphWith(noop("second-1")))
	if sender := <-asked; sender.Claimed.Client != "ann" || sender.Authenticated.Method == "" {
		t.Errorf("sender = %+v", sender)
	}

	newClient(t, s, "bob").send(graphWith(noop("other-1")))
	order := []wire.Key{next[*wire.ComputeTask](w).Key}
	close(decide)
	order = append(order, next[*wire.ComputeTask](w).Key, next[*wire.ComputeTask](w).Key)

	if !reflect.DeepEqual(order, keysOf("other-1", "slow-1", "second-1")) {
		t.Error(order)
	}
}

func TestAdmission_RejectedGraphIsExplained(t *testing.T) {
	s := start(t, admitting(func(r *admission.Request) error {
		if r.Groups[0].Prefix == "mine" {
			return admission.Reject("no mining")
		}
		return nil
	}))

	c := newClient(t, s, "ann")
	c.send(graphWith(noop("mine-1")), graphWith(noop("sell-1", "mine-1")))
	for _, key := range keysOf("mine-1", "sell-1") {
		if erred := next[*wire.TaskErred](c); erred.Key != key {
			t.Errorf("got the error of %v, want %v", erred.Key, key)
		}
	}

	for _, subject := range []string{"mine-1", "sell-1", "mine"} {
		wantMention(t, s, "rejected by admission plugin policy: no mining", "explain", "keys", []string{subject})
	}

	_, err := request(t, s, "retry", "keys", []string{"sell-1"})
	if err == nil || !strings.Contains(err.Error(), "no mining") {
		t.Errorf("retry: %v", err)
	}
}

func TestAdmission_ChangesSurviveRestart(t *testing.T) {
	var asked atomic.Int64
	policy := admitting(func(r *admission.Request) error {
		for _, g := range r.Groups {
			asked.Add(1)
			g.Workers = []string{"tcp://127.0.0.1:2"}
			g.TimeLimit = time.Minute
		}
		return nil
	})

	directory := t.TempDir()
	s := start(t, func(o *Options) { policy(o); o.StateDirectory = directory })
	newClient(t, s, "ann").send(graphWith(noop("train-1")))
	eventually(t, s, "the task", func() bool { return len(s.loop.Machine().Keys()) == 1 })
	submitBatch(t, s, arrayOf("sweep", 1))

	same := after(s, directory)
	suspend(t, s)
	s = start(t, func(o *Options) { policy(o); same(o) })

	const note = "admission plugin policy changed workers from any to tcp://127.0.0.1:2, time limit from none to 1m0s"
	wantMention(t, s, note, "explain", "keys", []string{"train-1"})
	wantMention(t, s, note, "explain", "keys", []string{"sweep"})

	var w *peer
	for n := 1; n <= 2; n++ {
		registration := batchWorker(t, n)
		registration.NThreads = 2
		registration.Runtimes = []string{"command", "go"}
		w, _ = register(t, s, registration)
	}
	for range 2 {
		if m := next[*wire.ComputeTask](w); m.Timeout != 60 {
			t.Errorf("%v has the time limit %v", m.Key, m.Timeout)
		}
	}
	if asked.Load() != 2 {
		t.Errorf("the plugin was asked %d times about a graph and a batch", asked.Load())
	}
}

func TestAdmission_SeesBatchCommands(t *testing.T) {
	s := start(t, admitting(func(r *admission.Request) error {
		if r.Groups[0].Priority > 5 {
			return admission.Reject("%s %s: %d × %q", r.Kind, r.Name, r.Count, r.Command)
		}
		return nil
	}))

	item := map[string]any{placeholder.Mark: []any{placeholder.Integer, []any{1, ""}}}
	spec, err := wire.OpaqueOf(map[string]any{"args": []any{"train", item}})
	if err != nil {
		t.Fatal(err)
	}

	const want = `rejected by admission plugin policy: batch sweep: 3 × ["train" "{}"]`
	r := arrayOf("sweep", 3)
	r.Spec = spec.Raw
	r.Options.Priority = 9
	_, err = batchesOf(t, s).Submit(t.Context(), r)
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("submit: %v", err)
	}

	wantMention(t, s, want, "explain", "keys", []string{"sweep"})

	r.Options.Priority = 1
	submitBatch(t, s, r)
	_, err = batchesOf(t, s).Retry(t.Context(), batch.RetryRequest{Batch: "sweep", Options: &batch.Options{Priority: 9}})
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("retry: %v", err)
	}
}

func TestAdmission_RefusesWorker(t *testing.T) {
	s := start(t, admitting(func(r *admission.Request) error {
		return admission.Reject("%s has the classes %q", r.Worker.Name, r.Worker.Classes)
	}))

	registration := batchWorker(t, 1)
	registration.Extra, _ = wire.OpaqueOf(map[string]any{wire.WorkerClass: "audit,subprocess"})
	_, reply := register(t, s, registration)
	if reply["status"] != "error" || !strings.Contains(fmt.Sprint(reply["message"]), `tcp://127.0.0.1:1 has the classes ["audit" "subprocess"]`) {
		t.Error(reply)
	}
}

func TestAdmission_RefusedWorkerEndsStandby(t *testing.T) {
	s := start(t, admitting(func(*admission.Request) error { return admission.Reject("no workers") }))
	nannies := []string{"tcp://127.0.0.1:11", "tcp://127.0.0.1:12"}
	for _, nanny := range nannies {
		mustRequest(t, s, "register_nanny", "address", nanny, wire.WorkerPythonStart, wire.PythonDedicated)
	}

	for i, nanny := range nannies {
		registration := batchWorker(t, 1)
		registration.Nanny = wire.StringOpaque(nanny)
		register(t, s, registration)

		var standby bool
		eventually(t, s, "a turn of the loop", func() bool {
			standby = s.loop.Machine().PythonStandby()
			return true
		})
		if starting := len(nannies) - i - 1; standby != (starting > 0) {
			t.Errorf("standby is %t while %d workers are starting", standby, starting)
		}
	}
}

func TestAdmission_NestedGraphHasItsAncestry(t *testing.T) {
	parents := make(chan *admission.Parent, 1)
	policy := admitting(func(r *admission.Request) error {
		if r.Kind == admission.Graph {
			r.Groups[0].Retries = 1 // the note about this is not passed on
			parents <- r.Parent
		}
		return nil
	})
	submit := func(c *peer, key, parent string, annotations map[string]any) *admission.Parent {
		g := graphWith(noop(key))
		g.SubmittingTask = wire.StrKey(parent)
		g.Tasks[0].Annotations, _ = wire.OpaqueOf(annotations)
		c.send(g)
		return <-parents
	}

	directory := t.TempDir()
	s := start(t, func(o *Options) { policy(o); o.StateDirectory = directory })
	w := newWorker(t, s, "tcp://127.0.0.1:1", 4)
	submit(newClient(t, s, "ann"), "first", "unknown", map[string]any{"project": "a", "stage": "first"})
	next[*wire.ComputeTask](w)
	submit(newClient(t, s, "task"), "child", "first", map[string]any{"stage": "child"})
	next[*wire.ComputeTask](w)

	same := after(s, directory)
	suspend(t, s)
	s = start(t, func(o *Options) { policy(o); same(o) })

	c := newClient(t, s, "task")
	p := submit(c, "grandchild", "child", nil)
	if p == nil || p.Sender.Claimed.Client != "ann" || fmt.Sprint(p.Annotations) != "map[project:a stage:child]" {
		t.Errorf("parent = %+v", p)
	}
	if p := submit(c, "unrelated", "unknown", nil); p != nil {
		t.Errorf("the connection's next graph has the parent %+v", p)
	}
}

func TestAdmission_BatchCannotChooseItsSender(t *testing.T) {
	s := start(t, admitting(func(r *admission.Request) error {
		if r.Parent != nil {
			return admission.Reject("same sender: %t", r.OriginalSender().Authenticated == r.Sender.Authenticated)
		}
		return nil
	}))

	w, _ := register(t, s, batchWorker(t, 1))
	r := arrayOf("sweep", 1)
	r.Options.Lineage = `{"sender": {"Authenticated": {"User": "ann"}}}`
	submitBatch(t, s, r)

	g := graphWith(noop("child"))
	g.SubmittingTask = next[*wire.ComputeTask](w).Key
	c := newClient(t, s, "task")
	c.send(g)
	wantMentions(t, next[*wire.TaskErred](c).ExceptionText, "same sender: true")
}
