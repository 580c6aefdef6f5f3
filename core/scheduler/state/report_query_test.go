package state

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func TestTimeLimit_IsNotSentToDaskWorker(t *testing.T) {
	s := newScript(t)
	s.join("w")
	d := taskDef("x")
	d.Timeout = 1.5
	s.submit("x", d)

	if msg := s.run("w", "x"); msg.Timeout != 0 {
		t.Errorf("the worker is told %+v", msg)
	}
}

func TestQuery_TaskInfo(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{Address: "w", NThreads: 1, Status: "running", Capabilities: Capabilities{GDask: true}})
	d := taskDef("y-12<-x")
	d.Retries = 2
	d.Timeout = 1.5
	d.Actor = true
	d.Annotations = wire.StringOpaque("note")
	d.Workers = []string{"w"}
	d.AllowOther = true
	d.Resources = wire.Resources{}
	s.submit("y-12", "x", d)

	i, ok := s.m.Task(wire.StrKey("y-12"))
	want := TaskInfo{
		Key:              wire.StrKey("y-12"),
		State:            Waiting,
		Prefix:           "y",
		Group:            "y",
		Priority:         [3]float64{0, 1, 1},
		Dependencies:     ks("x"),
		WaitingOn:        ks("x"),
		WhoWants:         []string{"c"},
		Nbytes:           1024,
		Retries:          2,
		Actor:            true,
		Annotations:      wire.StringOpaque("note"),
		TaskRestrictions: TaskRestrictions{Runtime: "python", Workers: []string{"w"}, AllowOther: true, Resources: i.Resources},
	}
	if !ok || !reflect.DeepEqual(i, want) {
		t.Errorf("y is %+v\nwant %+v", i, want)
	}

	i, _ = s.m.Task(wire.StrKey("x"))
	if i.ProcessingOn != "w" || len(i.Waiters) != 1 || len(i.Dependents) != 1 || i.RunID != 1 {
		t.Errorf("x is %+v", i)
	}

	s.finish("w", "x", 77)
	if msg := s.run("w", "y-12"); msg.Timeout != 1.5 || msg.Annotations.Text() != "note" ||
		msg.WhoHas[0].Key != wire.StrKey("x") || msg.InputSizes[0] != 77 {
		t.Errorf("the worker is told %+v", msg)
	}

	s.do(TaskFinished{
		Worker:       "w",
		TaskFinished: &wire.TaskFinished{Key: wire.StrKey("y-12"), Type: wire.StringOpaque("class"), Typename: "int"},
	})

	i, _ = s.m.Task(wire.StrKey("y-12"))
	if i.Typename != "int" || i.Type.Text() != "class" || len(i.WhoHas) != 1 || i.Nbytes != 0 {
		t.Errorf("y is %+v", i)
	}
	if i, ok := s.m.Task("nobody"); ok || i.State != Forgotten {
		t.Errorf("nobody is %+v", i)
	}
}

func TestQuery_Results(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("b a p", "b", "a", "p")
	s.finish("w", "b", 5)
	s.finish("w", "a", 7)

	all := wire.KeyAddresses{{Key: ks("a")[0], Addresses: []string{"w"}}, {Key: ks("b")[0], Addresses: []string{"w"}}}
	if got := s.m.WhoHas(nil); !reflect.DeepEqual(got, all) {
		t.Errorf("who has: %v", got)
	}
	if got := s.m.WhoHas(ks("p", "nobody")); len(got) != 2 || got[0].Addresses != nil || got[1].Addresses != nil {
		t.Errorf("who has: %v", got)
	}

	sizes := wire.KeySizes{{Key: ks("a")[0], Nbytes: 7}, {Key: ks("b")[0], Nbytes: 5}}
	if got := s.m.NBytes(nil); !reflect.DeepEqual(got, sizes) {
		t.Errorf("nbytes: %v", got)
	}
	if got := s.m.NBytes(ks("b", "p", "nobody")); len(got) != 1 || got[0].Nbytes != 5 {
		t.Errorf("nbytes: %v", got)
	}
	if got := names(s.m.HasWhat("w")); got != "b a" {
		t.Errorf("has what: %s", got)
	}
	if got := names(s.m.Processing("w")); got != "p" {
		t.Errorf("processing: %s", got)
	}
	if got := names(s.m.Keys()); got != "a b p" {
		t.Errorf("keys: %s", got)
	}

	if got := names(s.m.Wants("c")); got != "b a p" {
		t.Errorf("wants: %s", got)
	}
	if s.m.HasWhat("nobody") != nil || s.m.Processing("nobody") != nil || s.m.Wants("nobody") != nil {
		t.Error("strangers have something")
	}
	if c := s.m.Counts(); c.Total() != 3 || c[Memory] != 2 {
		t.Errorf("counts: %v", c)
	}
	if b := s.m.Bandwidth(); b != 100e6 {
		t.Errorf("bandwidth: %v", b)
	}
}

func TestQuery_WorkersAndClients(t *testing.T) {
	s := newScript(t)
	startTime := s.now
	s.join("b", "a")
	s.do(AddClient{ID: "b"})

	s.submit("x", "x")
	if w := s.m.Workers(); len(w) != 2 || w[0].Address != "b" || !w[0].Since.After(startTime) {
		t.Errorf("workers: %+v", w)
	}
	if _, ok := s.m.Worker("nobody"); ok {
		t.Error("a stranger is known")
	}
	if c := s.m.Clients(); len(c) != 2 || c[0].ID != "b" || c[1].Wants != 1 {
		t.Errorf("clients: %+v", c)
	}
}

func TestQuery_GroupsAndPrefixes(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{Address: "w", NThreads: 4, Status: "running"})

	key := func(name string, i int64) wire.Key { return wire.TupleKey(wire.StrKey(name), wire.IntKey(i)) }
	u := UpdateGraph{Client: "c"}
	for i := range int64(3) {
		k := key("sum-ab12", i)
		u.Tasks = append(u.Tasks, wire.TaskDef{Key: k, RunSpec: wire.StringOpaque("f")})
		u.Keys = append(u.Keys, k)
	}
	s.do(u)

	for i := range int64(2) {
		s.do(TaskFinished{Worker: "w", TaskFinished: &wire.TaskFinished{
			Key:        key("sum-ab12", i),
			Nbytes:     10 * (i + 1),
			StartStops: []wire.StartStop{{Action: "compute", Start: 100 - float64(i), Stop: 102}},
		}})
	}

	g := s.m.Groups()
	if len(g) != 1 || g[0].Name != "sum-ab12" || g[0].Prefix != "sum" || g[0].Nbytes != 30 || g[0].Start != 99 ||
		g[0].Stop != 102 ||
		g[0].Duration != 5*time.Second || g[0].Counts[Memory] != 2 || g[0].Counts[Processing] != 1 {
		t.Errorf("groups: %+v", g)
	}

	p := s.m.Prefixes()
	if len(p) != 1 || p[0].Name != "sum" || p[0].MeanDuration != 2500*time.Millisecond || p[0].MaxDuration != 3*time.Second ||
		p[0].Finished != 2 || p[0].MeanNbytes != 15 || p[0].ComputeTotal != 5*time.Second {
		t.Errorf("prefixes: %+v", p)
	}

	s.do(ClientReleasesKeys{Client: "c", Keys: u.Keys})
	if g := s.m.Groups(); len(g) != 0 {
		t.Errorf("groups without tasks: %+v", g)
	}

	s.submit("a", "a")
	if p := s.m.Prefixes(); len(p) != 2 || p[0].Name != "a" || p[0].MeanDuration >= 0 || p[1].Finished != 2 {
		t.Errorf("prefixes: %+v; what was learned of sum must stay", p)
	}
}

// Most tasks with the same prefix return the same type, so it is stored only once.
func TestTypes_Interned(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.many("x", 3)

	for i, typ := range []string{"int", "int", "str"} {
		s.do(TaskFinished{
			Worker:       "w",
			TaskFinished: &wire.TaskFinished{Key: wire.StrKey(fmt.Sprint("x-", i)), Type: wire.StringOpaque(typ), Typename: typ},
		})
	}

	kind := func(i int) *resultType { return s.m.tasks.Get(wire.StrKey(fmt.Sprint("x-", i))).resultType }
	if kind(0) != kind(1) || kind(2) == kind(0) || kind(2).name != "str" {
		t.Errorf("kinds %v %v %v", kind(0), kind(1), kind(2))
	}
}

func TestQuery_IdleAndSaturated(t *testing.T) {
	s := newScript(t, func(c *Config) { c.WorkerSaturation = 10 })
	if s.m.Idle() != nil || s.m.Saturated() != nil {
		t.Error("there are no workers")
	}

	s.join("u", "v", "w")
	s.do(AddWorker{Address: "p", Status: "paused"})
	if got := s.m.Idle(); !reflect.DeepEqual(got, []string{"u", "v", "w"}) {
		t.Errorf("idle: %v", got)
	}

	for i := range 8 {
		k := fmt.Sprint("a-", i)
		s.submit(k, restricted(k, "u"))
	}

	s.submit("b c", restricted("b", "v"), restricted("c", "w"))
	if got := s.m.Saturated(); !reflect.DeepEqual(got, []string{"u"}) {
		t.Errorf("saturated: %v", got)
	}
	if got := s.m.Idle(); !reflect.DeepEqual(got, []string{"v", "w"}) {
		t.Errorf("idle: %v; their share is small", got)
	}
}

func TestStory(t *testing.T) {
	s := newScript(t, func(c *Config) { c.TransitionLogLength = 4 })
	s.join("w")
	s.submit("x", "x")
	f := &wire.TaskFinished{Key: ks("x")[0], StimulusID: "why"}
	s.do(TaskFinished{Worker: "w", TaskFinished: f})

	got := s.m.Story(ks("x")...)
	if len(got) != 3 || got[0].To != Waiting || got[2].To != Memory || got[2].Stimulus != "why" || !got[2].Time.Equal(s.now) {
		t.Errorf("story %v", got)
	}
	if n := len(s.m.Story(ks("y")...)); n != 0 {
		t.Errorf("%d transitions of y", n)
	}

	s.submit("y", "y")
	if n := len(s.m.Story()); n != 4 || s.m.Transitions() != 5 {
		t.Errorf("%d of %d transitions are kept", n, s.m.Transitions())
	}

	quiet := New(Config{TransitionLogLength: -1})
	quiet.Apply(s.now, graph("x", "x"))
	if quiet.Story() != nil || quiet.Transitions() != 2 {
		t.Errorf("story %v of %d transitions", quiet.Story(), quiet.Transitions())
	}
}

func TestStates_DaskNames(t *testing.T) {
	for s, want := range []string{"released", "waiting", "no-worker", "queued", "processing", "memory", "erred", "forgotten", "unknown", "unknown"} {
		if got := State(s).String(); got != want {
			t.Errorf("%d is %q, want %q", s, got, want)
		}
	}
}

func TestConfig_InvalidUsesDefault(t *testing.T) {
	want := DefaultConfig()
	want.AllowedFailures = 0
	want.TransitionLogLength = 0
	want.FailedTasksLength = 0
	want.PipelineDuration = 0
	want.WorkerTTL = 0
	want.FailFast = false
	want.FailFastGrace = 0
	want.WorkStealing = false
	want.ReplaceAfterInterrupt = false
	want.Watchdog = 0
	want.MemoryManager.Start = false
	want.MemoryManager.ReduceReplicas = false
	want.Terminate = 0

	bad := Config{
		AllowedFailures:      -1,
		TransitionLogLength:  -1,
		FailedTasksLength:    -1,
		PipelineDuration:     -1,
		Bandwidth:            nan,
		WorkerSaturation:     nan,
		UnknownTaskDuration:  -1,
		DefaultDataSize:      -1,
		PipelineTasks:        -1,
		PipelineBytes:        -1,
		WorkStealingInterval: -1,
		Watchdog:             -1,
	}

	if got := New(bad).config; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
	if got := New(DefaultConfig()).config; !reflect.DeepEqual(got, DefaultConfig()) {
		t.Errorf("the defaults became %+v", got)
	}
}

// The output of Drain must not change before the next Drain.
func TestDrain_OutputIsStable(t *testing.T) {
	m := New(DefaultConfig())
	now := time.Unix(1e9, 0)
	m.Apply(now, AddWorker{Address: "w", NThreads: 1, Status: "running"})
	m.Apply(now, graph("x y", "x", "y"))

	first := m.Drain()
	n := len(first.WorkerMessages)
	m.Apply(now, ClientReleasesKeys{Client: "c", Keys: ks("x", "y")})

	for i, w := range first.WorkerMessages[:n] {
		if _, ok := w.Msg.(*wire.ComputeTask); !ok {
			t.Errorf("message %d became %v", i, w.Msg)
		}
	}
	if second := m.Drain(); len(second.WorkerMessages) == 0 || len(m.Drain().WorkerMessages) != 0 {
		t.Error("instructions were lost or given twice")
	}
}

func TestQuery_RunSpecAndBlame(t *testing.T) {
	s := newScript(t)
	s.join("w")

	s.submit("z v", "x", "y<-x", "z<-y", "v")
	if o, ok := s.m.RunSpec(ks("y")[0]); !ok || o.Text() != "f" {
		t.Errorf("%q, %v", o.Raw, ok)
	}
	if _, ok := s.m.RunSpec(ks("nobody")[0]); ok {
		t.Error("an unknown key has a run spec")
	}

	s.scatter("c", "w", "d")
	if _, ok := s.m.RunSpec(ks("d")[0]); ok {
		t.Error("data has a run spec")
	}
	if k := s.m.Blame(ks("z", "v", "nobody")); k != "" {
		t.Errorf("blames %v before anything failed", k)
	}

	s.fail("w", "x")
	if k := s.m.Blame(ks("v", "nobody", "z")); k != ks("x")[0] {
		t.Errorf("blames %v", k)
	}
}
