package adaptive

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/heap"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/wire"
)

// simulation is a cluster running in virtual time. It uses the real scheduler state
// machine, with configurable worker startup times and task durations.
type simulation struct {
	t          *testing.T
	machine    *state.Machine
	controller *Controller
	now        time.Duration
	events     heap.Heap[event]
	order      int // breaks ties between simultaneous events
	startTime  time.Duration
	duration   func() time.Duration // task duration
	workers    map[string]*simulatedWorker
	names      []string // starting and running workers, oldest first
	started    int
	submitted  int
	finished   int
	changes    []scaling.Decision
	closedBusy int
}

type event struct {
	at    time.Duration
	order int
	do    func()
}

type simulatedWorker struct {
	name    string
	waiting []*wire.ComputeTask
	running *wire.ComputeTask
	ended   bool
}

func simulate(t *testing.T, o scaling.Adaptive, duration func() time.Duration) *simulation {
	t.Helper()

	s := &simulation{
		t:          t,
		machine:    state.New(state.DefaultConfig()),
		controller: New(Worker{Threads: 1}),
		startTime:  2 * time.Second,
		duration:   duration,
		workers:    map[string]*simulatedWorker{},
		events:     heap.New(func(a, b event) bool { return a.at < b.at || (a.at == b.at && a.order < b.order) }),
	}
	if err := s.controller.Start(o); err != nil {
		t.Fatal(err)
	}

	s.apply(state.AddClient{ID: "c"})
	s.every(100*time.Millisecond, func() { s.apply(state.Tick{}) })
	s.every(time.Second, s.decide)
	return s
}

func (s *simulation) after(d time.Duration, do func()) {
	s.order++
	s.events.Push(event{s.now + d, s.order, do})
}

func (s *simulation) every(d time.Duration, do func()) {
	s.after(0, func() {
		do()
		s.after(d, func() { s.every(d, do) })
	})
}

// run advances virtual time by d.
func (s *simulation) run(d time.Duration) {
	for end := s.now + d; s.events.Len() > 0 && s.events.First().at <= end; {
		e := s.events.Pop()
		s.now = e.at
		e.do()
	}
}

func (s *simulation) time() time.Time { return time.Unix(1e9, 0).Add(s.now) }

func (s *simulation) apply(e state.Event) {
	s.machine.Apply(s.time(), e)
	out := s.machine.Drain()
	for _, m := range out.WorkerMessages {
		s.deliver(s.workers[m.Address], m.Msg)
	}

	for _, d := range out.Errors {
		s.t.Error(d)
	}
}

func (s *simulation) deliver(w *simulatedWorker, m wire.Msg) {
	switch m := m.(type) {
	case *wire.ComputeTask:
		w.waiting = append(w.waiting, m)
		s.after(0, func() { s.work(w) })
	case *wire.StealRequest:
		response := wire.StealResponse{Key: m.Key, StimulusID: m.StimulusID, State: "executing"}
		if i := slices.IndexFunc(w.waiting, func(c *wire.ComputeTask) bool { return c.Key == m.Key }); i >= 0 {
			w.waiting = slices.Delete(w.waiting, i, i+1)
			response.State = "ready"
		}
		s.after(0, func() { s.apply(state.StealResponse{Worker: w.name, StealResponse: &response}) })
	}
}

func (s *simulation) work(w *simulatedWorker) {
	if w.running != nil || len(w.waiting) == 0 {
		return
	}

	task := w.waiting[0]
	w.running = task
	w.waiting = w.waiting[1:]

	d := s.duration()
	s.after(d, func() {
		if w.ended {
			return
		}

		w.running = nil
		s.finished++

		s.apply(state.TaskFinished{Worker: w.name, TaskFinished: &wire.TaskFinished{
			Key:        task.Key,
			RunID:      task.RunID,
			StartStops: []wire.StartStop{{Action: "compute", Start: 1, Stop: 1 + d.Seconds()}},
		}})

		s.apply(state.ClientReleasesKeys{Client: "c", Keys: []wire.Key{task.Key}})
		s.work(w)
	})
}

func (s *simulation) submit(n int) {
	e := state.UpdateGraph{Client: "c"}
	for range n {
		s.submitted++
		k := wire.StrKey(fmt.Sprint("x-", s.submitted))
		e.Keys = append(e.Keys, k)
		e.Tasks = append(e.Tasks, wire.TaskDef{Key: k, RunSpec: wire.StringOpaque("f")})
	}
	s.apply(e)
}

// decide performs the cluster's periodic scaling step.
func (s *simulation) decide() {
	var o Observation
	for _, name := range s.names {
		if s.workers[name] == nil {
			o.Starting = append(o.Starting, name)
		} else {
			o.Running = append(o.Running, name)
		}
	}
	o.Target = len(s.names)

	s.apply(state.SetWorkerPools{Pools: []state.WorkerPool{{
		Workers: s.names,
		Next:    state.AddWorker{NThreads: 1},
		Maximum: s.controller.Maximum(),
	}}})

	o.Load = s.machine.PoolLoads(nil)[0]
	step := s.controller.Decide(o)
	if step.Target != o.Target {
		s.changes = append(s.changes, scaling.Decision{Time: s.time(), From: o.Target, To: step.Target, Reason: step.Reason})
	}

	for _, name := range step.Close {
		s.end(name)
	}

	for len(s.names) < step.Target {
		s.started++
		name := fmt.Sprint("w", s.started)
		s.names = append(s.names, name)

		s.after(s.startTime, func() {
			if slices.Contains(s.names, name) {
				s.workers[name] = &simulatedWorker{name: name}
				s.apply(state.AddWorker{Address: name, Name: name, NThreads: 1, Status: "running"})
			}
		})
	}
}

func (s *simulation) end(name string) {
	s.names = slices.DeleteFunc(slices.Clone(s.names), func(n string) bool { return n == name })
	if w := s.workers[name]; w != nil {
		if w.running != nil {
			s.closedBusy++
		}
		w.ended = true
		s.apply(state.RemoveWorker{Address: name, Expected: true})
	}
}

func (s *simulation) log() string {
	var b strings.Builder
	for _, d := range s.changes {
		fmt.Fprintf(&b, "%v: %d to %d: %s\n", d.Time.Sub(time.Unix(1e9, 0)), d.From, d.To, d.Reason)
	}
	return b.String()
}

func constant(d time.Duration) func() time.Duration { return func() time.Duration { return d } }

func TestSimulation_FollowsLoad(t *testing.T) {
	s := simulate(t, scaling.Adaptive{Maximum: 10}, constant(300*time.Millisecond))
	s.run(5 * time.Second)
	if s.started != 0 {
		t.Errorf("%d workers without work", s.started)
	}

	s.submit(200) // 60 s of work
	s.run(4 * time.Second)
	if n := len(s.names); n != 10 {
		t.Errorf("%d workers", n)
	}

	s.run(20 * time.Second)
	if s.finished != 200 || len(s.names) != 0 || s.started != 10 {
		t.Errorf("%d tasks have finished, %d workers of %d are left\n%s", s.finished, len(s.names), s.started, s.log())
	}
}

// The worker count must settle under a steady load, because starting a worker can take
// minutes and cost money. With a fixed wait count, there would be up to 250 changes in
// ten minutes.
func TestSimulation_SteadyLoadDoesNotFlap(t *testing.T) {
	for seed := range uint64(12) {
		r := rand.New(rand.NewPCG(seed, 0))
		mean := time.Duration(float64(200*time.Millisecond) * float64(int(1)<<r.IntN(6))) // up to 6.4 s
		busy := 0.5 + 12*r.Float64()                                                      // workers that the load keeps busy
		s := simulate(t, scaling.Adaptive{}, func() time.Duration { return time.Duration((0.5 + r.Float64()) * float64(mean)) })
		s.startTime = time.Duration(r.IntN(30)) * time.Second

		var arrive func()
		arrive = func() {
			s.submit(1)
			s.after(time.Duration(r.ExpFloat64()*float64(mean)/busy), arrive)
		}

		s.after(0, arrive)
		s.run(10 * time.Minute)
		before := len(s.changes)
		s.run(10 * time.Minute)

		changes := len(s.changes) - before
		waiting := float64(s.submitted-s.finished) * mean.Seconds()
		if changes > 30 || waiting > 20*busy || s.closedBusy > 0 {
			t.Errorf("seed %d: tasks of %v keep %.1f workers busy, which take %v to start: "+
				"%d changes, %d workers, %.0f s of work wait, %d workers ended with a task\n%s",
				seed, mean, busy, s.startTime, changes, len(s.names), waiting, s.closedBusy, s.log())
		}
	}
}
