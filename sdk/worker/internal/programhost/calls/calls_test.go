package calls

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
	"github.com/gdask/gdask/sdk/worker/internal/spill"
	"github.com/gdask/gdask/sdk/worker/state"
)

// fakeProgramHost is a program host with a single connection. It handles each message
// with do; by default, each run returns its key.
type fakeProgramHost struct {
	do func(runs []programhost.Run, report func([]programhost.Result)) error

	mu       sync.Mutex
	lastID   uint64
	messages [][]programhost.Run
	canceled []programhost.Cancel
	returned int
	onCancel chan struct{}
	starting bool
	stored   []*fakeValue
	killed   chan struct{} // closed by Kill; nil if the program host runs functions concurrently
}

func (h *fakeProgramHost) NewID() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lastID++
	return h.lastID
}

func (h *fakeProgramHost) Input(key wire.Key, value any) (programhost.Input, error) {
	if v, ok := value.(*fakeValue); ok && v.lost != nil {
		return programhost.Input{}, v.lost
	}
	o, err := task.EncodeValue(value)
	return programhost.Input{Key: key, Value: o}, err
}

func (h *fakeProgramHost) Run(runs []programhost.Run, report func([]programhost.Result)) error {
	h.mu.Lock()
	h.messages = append(h.messages, slices.Clone(runs))
	h.mu.Unlock()

	if h.do != nil {
		return h.do(runs, report)
	}

	results := make([]programhost.Result, len(runs))
	for i := range runs {
		results[i] = success(&runs[i])
	}

	report(results)
	return nil
}

func success(r *programhost.Run) programhost.Result {
	return programhost.Result{
		Run:    r.ID,
		Type:   "string",
		Nbytes: 5,
		Kept:   true,
		Start:  1e9,
		Stop:   2e9,
		Value:  wire.StringOpaque(r.Key.String()),
	}
}

func (h *fakeProgramHost) Cancel(run uint64, cause string) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.canceled = append(h.canceled, programhost.Cancel{Run: run, Cause: cause})
	if h.onCancel != nil {
		close(h.onCancel)
		h.onCancel = nil
	}
}

func (h *fakeProgramHost) IsStarting() bool { return h.starting }

func (h *fakeProgramHost) Kill(error) bool {
	if h.killed != nil {
		close(h.killed)
	}
	return h.killed != nil
}

func (h *fakeProgramHost) Stored(r *programhost.Result) any {
	v := &fakeValue{name: r.Value}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stored = append(h.stored, v)
	return v
}

func (h *fakeProgramHost) Return() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.returned++
}

// fakeValue is a value in the fake program host.
type fakeValue struct {
	name  wire.Opaque
	mu    sync.Mutex
	users int // references beyond the first
	lost  error
}

func (v *fakeValue) As(t reflect.Type) (any, error)    { return task.DecodeValue(v.name, t) }
func (v *fakeValue) Encode() (wire.Opaque, error)      { return v.name, v.lost }
func (v *fakeValue) EncodeExact() (wire.Opaque, error) { return v.Encode() }
func (v *fakeValue) Lost() error                       { return v.lost }
func (v *fakeValue) Retain()                           { v.add(1) }
func (v *fakeValue) Release()                          { v.add(-1) }

func (v *fakeValue) add(n int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.users += n
}

func (v *fakeValue) freed() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.users < 0
}

// fixture is an executor with a fake program host. It exposes the posted events to the test.
type fixture struct {
	*exec.Executor
	sender      *Sender
	programHost *fakeProgramHost
	events      chan []state.Event // one element per Post call
}

func newFixture(t testing.TB, s Settings, execute func(context.Context, *exec.Run) (any, error)) *fixture {
	t.Helper()
	return newFixtureWithSlots(t, 1, s, execute)
}

func newFixtureWithSlots(t testing.TB, slots int, s Settings, execute func(context.Context, *exec.Run) (any, error)) *fixture {
	t.Helper()

	f := &fixture{programHost: &fakeProgramHost{}, events: make(chan []state.Event, 1000)}
	s.Program = func() string { return "own" }
	if s.Borrow == nil {
		s.Borrow = func(context.Context, string, *parent.Value) (Connection, error) { return f.programHost, nil }
	}

	post := func(e state.Event) {
		if list, ok := e.([]state.Event); ok {
			f.events <- list
			return
		}
		f.events <- []state.Event{e}
	}

	f.Executor = exec.New(exec.Settings{
		Slots:    slots,
		Registry: task.NewRegistry(),
		Execute:  execute,
		Post:     post,
		Spiller:  spill.New(spill.Settings{}),
	})

	f.sender = New(f.Executor, s)
	t.Cleanup(func() { <-f.Close(context.Canceled) })
	return f
}

// submit submits tasks of another program as a single batch.
func (f *fixture) submit(keys ...string) []*exec.Run {
	runs := make([]*exec.Run, len(keys))
	for i, k := range keys {
		runs[i] = f.NewRun(&state.Task{Key: wire.StrKey(k), Msg: &wire.ComputeTask{Runtime: exec.RuntimeGo, Program: "other"}})
	}
	f.Submit(runs)
	return runs
}

func keys(n int) (ks []string) {
	for i := range n {
		ks = append(ks, fmt.Sprint("k", i))
	}
	return ks
}

// next returns the next batch of posted events.
func (f *fixture) next(t *testing.T) []state.Event {
	t.Helper()

	select {
	case e := <-f.events:
		return e
	case <-time.After(20 * time.Second):
		t.Fatal("nothing is posted")
		return nil
	}
}

// collect returns the next n events.
func (f *fixture) collect(t *testing.T, n int) (all []state.Event) {
	t.Helper()
	for len(all) < n {
		all = append(all, f.next(t)...)
	}
	return all
}

func TestCalls_GroupedByProgram(t *testing.T) {
	f := newFixture(t, Settings{}, nil)
	f.submit(keys(50)...)

	for i, e := range f.next(t) {
		d, ok := e.(*state.Done)
		if !ok || d.Key != wire.StrKey(fmt.Sprint("k", i)) || !d.Hosted || d.Type != "string" || d.Nbytes != 5 ||
			d.Start != 1 || d.Stop != 2 {
			t.Fatalf("%d: %+v", i, e)
		}
	}

	if n := len(f.programHost.messages); n != 1 || len(f.programHost.messages[0]) != 50 {
		t.Errorf("%d messages", n)
	}
	if finished, failed := f.Counts(); finished != 50 || failed != 0 {
		t.Errorf("%d finished, %d failed", finished, failed)
	}
}

// Tasks queued behind a long one become available to another slot or worker.
func TestCalls_RevokeReturnedRuns(t *testing.T) {
	f := newFixture(t, Settings{}, nil)
	release := make(chan struct{})
	f.programHost.do = func(runs []programhost.Run, report func([]programhost.Result)) error {
		report([]programhost.Result{success(&runs[0]), {Run: runs[2].ID, Outcome: programhost.NotBegun}})
		<-release
		report([]programhost.Result{success(&runs[1])})
		return nil
	}
	f.submit("done", "long", "given back")

	first := f.next(t)
	if r, ok := first[1].(*state.Revoked); len(first) != 2 || !ok || r.Key != wire.StrKey("given back") {
		t.Errorf("%+v", first)
	}

	durations, err := task.DecodeValue(f.Durations(time.Unix(5, 0)), reflect.TypeFor[map[string]float64]())
	// The duration is measured from when the previous run finished.
	if want := map[string]float64{"long": 3}; err != nil || !reflect.DeepEqual(durations, want) {
		t.Errorf("heartbeats say %v, %v; want %v", durations, err, want)
	}

	close(release)
	if d, ok := f.next(t)[0].(*state.Done); !ok || d.Key != wire.StrKey("long") {
		t.Errorf("%+v", d)
	}
}

func TestHostExit_BlamesActiveRun(t *testing.T) {
	f := newFixture(t, Settings{}, nil)
	f.programHost.do = func(runs []programhost.Run, report func([]programhost.Result)) error {
		report([]programhost.Result{success(&runs[0])})
		return errors.New("signal: killed")
	}
	f.submit("done", "culprit", "behind", "last")

	all := f.collect(t, 4)
	if d, ok := all[1].(*state.Done); !ok || d.Failure == nil || !strings.Contains(d.Failure.Text, "signal: killed") {
		t.Errorf("%+v", all[1])
	}

	for _, e := range all[2:] {
		if _, ok := e.(*state.Revoked); !ok {
			t.Errorf("%+v", e)
		}
	}
}

// death is the error for a program host that died.
type death struct{}

func (death) Error() string            { return "signal: killed" }
func (death) Death() *wire.WorkerDeath { return &wire.WorkerDeath{Signal: "killed"} }

// The results of short runs may be lost with their program host, so a retry is needed to
// identify the run that crashed it.
func TestHostExit_SparesOtherRuns(t *testing.T) {
	f := newFixture(t, Settings{}, nil)
	f.programHost.do = func(runs []programhost.Run, report func([]programhost.Result)) error {
		results := make([]programhost.Result, len(runs))
		for i := range runs {
			if runs[i].Key == wire.StrKey("culprit") {
				return death{}
			}
			results[i] = success(&runs[i])
		}

		report(results)
		return nil
	}

	tasks := []string{"a", "b", "culprit", "c"}
	f.submit(tasks...)

	for i, e := range f.collect(t, 4) {
		if r, ok := e.(*state.Revoked); !ok || r.Key != wire.StrKey(tasks[i]) {
			t.Errorf("%+v, want that %s is run again", e, tasks[i])
		}
	}

	f.submit(tasks...)
	for i, e := range f.collect(t, 4) {
		d, ok := e.(*state.Done)
		if blamed := ok && d.Death != nil; !ok || blamed != (tasks[i] == "culprit") {
			t.Errorf("%s: %+v", tasks[i], e)
		}
	}
}

func TestCancel_BeforeSend(t *testing.T) {
	f := newFixture(t, Settings{}, nil)
	started := make(chan struct{})
	release := make(chan struct{})
	f.programHost.do = func(runs []programhost.Run, report func([]programhost.Result)) error {
		close(started)
		<-release
		report([]programhost.Result{success(&runs[0])})
		return nil
	}

	f.submit("first")
	<-started
	second := f.submit("second")
	second[0].Cancel(context.Canceled)
	close(release)

	f.next(t)
	if d, ok := f.next(t)[0].(*state.Done); !ok || d.Failure == nil || len(f.programHost.messages) != 1 {
		t.Errorf("%+v, %d messages", d, len(f.programHost.messages))
	}
}

func TestCancel_ReachesHost(t *testing.T) {
	f := newFixture(t, Settings{}, nil)
	cancelled := make(chan struct{})
	started := make(chan struct{})
	f.programHost.onCancel = cancelled

	f.programHost.do = func(runs []programhost.Run, report func([]programhost.Result)) error {
		close(started)
		<-cancelled
		report([]programhost.Result{{
			Run:     runs[0].ID,
			Outcome: programhost.Failed,
			Failure: &programhost.Failure{Text: "no", Traceback: "here", Errors: []byte("known")},
		}})
		return nil
	}

	r := f.submit("k")
	<-started
	r[0].Cancel(context.Canceled)

	d, ok := f.next(t)[0].(*state.Done)
	if !ok || d.Failure.Text != "no" || d.Failure.TracebackText != "here" || string(d.Failure.KnownErrors) != "known" {
		t.Errorf("%+v", d)
	}
	if c := f.programHost.canceled; len(c) != 1 || c[0] != (programhost.Cancel{Run: 1, Cause: "cancelled"}) {
		t.Errorf("%+v", c)
	}
}

func TestCalls_RerunOnLostInput(t *testing.T) {
	f := newFixture(t, Settings{}, nil)
	input := &fakeValue{lost: errors.New("its program host has ended")}
	r := f.NewRun(&state.Task{
		Key:  wire.StrKey("k"),
		Msg:  &wire.ComputeTask{Runtime: exec.RuntimeGo, Program: "other"},
		Deps: []*state.Task{{Key: wire.StrKey("in"), Data: input}},
	})
	f.Submit([]*exec.Run{r})

	d, ok := f.next(t)[0].(*state.Done)
	if !ok || len(d.Lost) != 1 || d.Lost[0] != (state.Lost{Key: wire.StrKey("in"), From: input}) || d.Failure != nil {
		t.Errorf("%+v", d)
	}
	if input.users != 0 {
		t.Errorf("the input has %d users", input.users)
	}
}

func TestCalls_SecedeAndRejoin(t *testing.T) {
	f := newFixture(t, Settings{}, nil)
	release := make(chan struct{})
	f.programHost.do = func(runs []programhost.Run, report func([]programhost.Result)) error {
		if runs[0].Key == wire.StrKey("first") {
			report([]programhost.Result{{Run: runs[0].ID, Outcome: programhost.Seceded}})
			<-release
		}
		report([]programhost.Result{success(&runs[0])})
		return nil
	}

	first := f.submit("first")[0]
	if s, ok := f.next(t)[0].(*state.Secede); !ok || s.Key != first.Key() {
		t.Fatalf("%+v", s)
	}

	f.submit("second") // takes over the first task's slot
	f.next(t)
	rejoined := make(chan error, 1)
	go func() { rejoined <- f.sender.Rejoin(t.Context(), 1) }()

	f.next(t)[0].(func())() // the worker would run this through its inbox
	if _, ok := f.next(t)[0].(*state.Rejoin); !ok {
		t.Error("does not ask for a slot")
	}

	first.GrantSlot()
	if err := <-rejoined; err != nil {
		t.Error(err)
	}

	close(release)
	f.next(t)
	if len(f.sender.seceded) != 0 {
		t.Errorf("%d have seceded", len(f.sender.seceded))
	}
}

func TestRejoin_OvertakesSecede(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, Settings{}, nil)
		rejoined := make(chan error, 1)
		f.programHost.do = func(runs []programhost.Run, report func([]programhost.Result)) error {
			report([]programhost.Result{{Run: runs[0].ID, Outcome: programhost.Seceded}})
			if err := <-rejoined; err != nil {
				t.Error(err)
			}
			report([]programhost.Result{success(&runs[0])})
			return nil
		}

		go func() { rejoined <- f.sender.Rejoin(t.Context(), 1) }()
		synctest.Wait()

		run := f.submit("first")[0]
		f.next(t) // it has seceded
		f.next(t)[0].(func())()
		if _, ok := f.next(t)[0].(*state.Rejoin); !ok {
			t.Error("does not ask for a slot")
		}

		run.GrantSlot()
		f.next(t)
	})
}
