package state

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

const mib = 1 << 20

// limitsOf returns the default thresholds for a memory limit.
func limitsOf(limit int64) MemoryLimits {
	percent := limit / 100
	return MemoryLimits{
		Limit:  limit,
		Target: 60 * percent,
		Spill:  70 * percent,
		Floor:  60 * percent,
		Pause:  80 * percent,
		Resume: 78 * percent,
	}
}

// named returns a task whose inputs are on the worker. Tasks run in the order of their assignment.
func named(name string, inputs ...string) *wire.ComputeTask {
	c := &wire.ComputeTask{Key: wire.StrKey(name), RunID: 1}
	for _, input := range inputs {
		c.WhoHas = append(c.WhoHas, wire.KeyAddress{Key: wire.StrKey(input)})
	}
	return c
}

func needing(name string, mebibytes int64, inputs ...string) *wire.ComputeTask {
	c := named(name, inputs...)
	c.Memory = mebibytes * mib
	return c
}

func stored(name string, mebibytes int64) *UpdateData {
	return &UpdateData{Items: []Item{{Key: wire.StrKey(name), Data: name, Nbytes: mebibytes * mib}}}
}

// finished returns the end of a run with a small result, and the process memory in MiB at its peak and after it.
func finished(name string, peak, process int64) *Done {
	return &Done{Key: wire.StrKey(name), Data: name, Memory: &MemorySample{Process: process * mib, Peak: peak * mib}}
}

func using(mebibytes int64) *MemorySample { return sampleAt(0, mebibytes*mib, "running") }
func collected(mebibytes int64) *MemorySample {
	return sampleAfterCollection(0, mebibytes*mib, "running")
}

func written(o Output) (events []Event) {
	for _, s := range o.Spill {
		events = append(events, &Spilled{Spill: s, Data: "file", DiskBytes: 1})
	}
	return events
}

// roomyMachine returns a machine with a limit of 1,000 MiB, of which it uses 100.
func roomyMachine(t *testing.T, threads int) *Machine {
	t.Helper()
	m := New(Config{NThreads: threads, Memory: limitsOf(1000 * mib)})
	apply(t, m, using(100))
	return m
}

// wantOrders checks the instructions in o, written as "run NAME", "spill NAME", "fetch NAME" and "collect".
func wantOrders(t *testing.T, o Output, want ...string) Output {
	t.Helper()

	var got []string
	for _, task := range o.Execute {
		got = append(got, "run "+task.Key.String())
	}

	for _, s := range o.Spill {
		got = append(got, "spill "+s.Key.String())
	}

	for _, g := range o.Gather {
		for _, k := range g.Keys {
			got = append(got, "fetch "+k.String())
		}
	}

	if o.Memory.Collect {
		got = append(got, "collect")
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
	return o
}

func TestHeadroom_FullLimitTaskRunsAlone(t *testing.T) {
	m := roomyMachine(t, 4)
	apply(t, m, stored("value", 1), named("earlier"))
	wantOrders(t, apply(t, m, needing("suspect", 1000)))
	wantOrders(t, apply(t, m, named("later")))
	wantOrders(t, apply(t, m, &Done{Key: wire.StrKey("earlier"), Failure: &Failure{}}), "collect")

	o := wantOrders(t, apply(t, m, collected(101)), "spill value")
	wantOrders(t, apply(t, m, written(o)...), "collect")
	wantOrders(t, apply(t, m, collected(100)), "run suspect")

	fetching := &wire.ComputeTask{
		Key:    wire.StrKey("fetching"),
		WhoHas: wire.KeyAddresses{{Key: wire.StrKey("remote"), Addresses: []string{peerA}}},
	}
	wantOrders(t, apply(t, m, fetching))
	wantOrders(t, apply(t, m, finished("suspect", 900, 100)), "run later", "fetch remote")
}

func TestHeadroom_PeakBetweenSamples(t *testing.T) {
	m := roomyMachine(t, 1)
	apply(t, m, named("hog-1"), finished("hog-1", 490, 100), &wire.FreeKeys{Keys: []wire.Key{wire.StrKey("hog-1")}})
	apply(t, m, stored("a", 100), stored("b", 100), stored("c", 100), collected(400))
	wantOrders(t, apply(t, m, named("small-1")), "run small-1")

	o := wantOrders(t, apply(t, m, named("hog-2"), &Done{Key: wire.StrKey("small-1")}), "spill a", "spill b")
	if !o.Memory.Slowdown || !o.Memory.Sample {
		t.Errorf("%+v", o.Memory)
	}
	wantOrders(t, apply(t, m, written(o)[0]), "run hog-2")
}

func TestHeadroom_PredictedFromInputs(t *testing.T) {
	m := roomyMachine(t, 1)
	apply(t, m, stored("other", 200), stored("input", 150), using(450))
	o := wantOrders(t, apply(t, m, named("unknown-1", "input")), "spill other")
	apply(t, m, written(o)...)
	apply(t, m, finished("unknown-1", 280, 250))

	for input, want := range map[string]int64{"input": 30, "other": 40 + 200} { // the latter must be read back
		if got := m.planRun(&Task{Key: wire.StrKey("unknown-2"), Msg: named(""), Deps: []*Task{m.Task(wire.StrKey(input))}}).need; got != want*mib {
			t.Errorf("with %s: %d MiB, want %d", input, got/mib, want)
		}
	}
}

func TestHeadroom_CountsResultUnlessView(t *testing.T) {
	for name, tt := range map[string]struct {
		process, want int64
		freed         string
	}{"new memory": {300, 100, ""}, "a view": {200, 0, ""}, "the memory of a freed value": {200, 100, "old"}} {
		m := roomyMachine(t, 1)
		done := finished("make-1", tt.process, tt.process)
		done.Nbytes = 100 * mib
		apply(t, m, stored("old", 100), named("make-1"), &wire.FreeKeys{Keys: []wire.Key{wire.StrKey(tt.freed)}}, done)
		if got := m.memory.estimates["make"].need; got != tt.want*mib {
			t.Errorf("%s: %d MiB, want %d", name, got/mib, tt.want)
		}
	}
}

func TestHeadroom_ExcludesMappedInputs(t *testing.T) {
	for readBack, want := range map[bool]int64{false: 0, true: 700 * mib} {
		m := roomyMachine(t, 1)
		input := wire.StrKey("input")
		apply(t, m, written(apply(t, m, stored("input", 700)))...)
		apply(t, m, named("sum-1", "input"), collected(100))

		if readBack {
			apply(t, m, &Unspilled{Key: input, From: "file", Data: "value"})
		}

		apply(t, m, finished("sum-1", 100, 100), named("sum-2", "input"), collected(100))
		if got := m.memory.reserved; got != want {
			t.Errorf("read back: %v; reserves %d MiB", readBack, got/mib)
		}
	}
}

func TestHeadroom_ReleasesBeforeSpill(t *testing.T) {
	for name, trigger := range map[string]Event{
		"for a task":      needing("hog", 300),
		"for the process": &MemorySample{Process: 750 * mib, Status: "running", FreesAtOnce: true},
	} {
		t.Run(name, func(t *testing.T) {
			m := roomyMachine(t, 1)
			apply(t, m, stored("value", 200), named("wasteful"), finished("wasteful", 550, 550))
			wantOrders(t, apply(t, m, trigger), "collect")
			if o := apply(t, m, collected(300)); len(o.Spill) > 0 || m.Stats().Ready > 0 {
				t.Errorf("%+v", o)
			}
		})
	}
}

// Spilling leaves garbage behind, which must not lead to more spilling.
func TestHeadroom_NoSpillForGarbage(t *testing.T) {
	m := roomyMachine(t, 1)
	apply(t, m, stored("a", 300), stored("b", 200), using(600))
	spilled := written(wantOrders(t, apply(t, m, stored("c", 150)), "spill a"))
	apply(t, m, &wire.FreeKeys{Keys: []wire.Key{wire.StrKey("c")}})
	wantOrders(t, apply(t, m, &MemorySample{Process: 790 * mib, Status: "running", FreesAtOnce: true}))
	wantOrders(t, apply(t, m, needing("task", 100)))
	wantOrders(t, apply(t, m, spilled...), "collect")
	wantOrders(t, apply(t, m, collected(300)), "run task")
}

func TestHeadroom_ReleasesBeforePause(t *testing.T) {
	m := roomyMachine(t, 1)
	apply(t, m, collected(100), named("wasteful"), finished("wasteful", 850, 850)) // so the next collection is not due
	if o := wantOrders(t, apply(t, m, using(850)), "collect"); o.Memory.Status != "" {
		t.Errorf("%+v", o.Memory)
	}
	if o := apply(t, m, collected(850)); o.Memory.Status != "paused" {
		t.Errorf("%+v", o.Memory)
	}
}

func TestHeadroom_SiblingsWaitForFirstPeak(t *testing.T) {
	for process, started := range map[int64]int{110: 3, 400: 1, 600: 0} {
		m := roomyMachine(t, 4)
		wantOrders(t, apply(t, m, named("new-1"), named("new-2"), named("new-3"), named("new-4")))

		starting := sampleAt(1, 100*mib, "running")
		starting.Starting = true
		wantOrders(t, apply(t, m, using(100), starting))

		wantOrders(t, apply(t, m, sampleAt(2, process*mib, "running")))
		if o := apply(t, m, sampleAt(2.2, process*mib, "running")); len(o.Execute) != started {
			t.Errorf("at %d MiB, %d tasks start, want %d", process, len(o.Execute), started)
		}
	}
}

func TestHeadroom_LimitsPrefetch(t *testing.T) {
	m := roomyMachine(t, 1)
	apply(t, m, SetPrefetch{Tasks: 8}, stored("value", 100), named("first"))
	wantOrders(t, apply(t, m, needing("fits", 10)), "run fits")
	wantOrders(t, apply(t, m, needing("hog", 500)))
}

func TestHeadroom_StartsIfNothingToFree(t *testing.T) {
	for name, prepare := range map[string]func(m *Machine){
		"a seceded task": func(m *Machine) { apply(t, m, needing("parent", 1000), &Secede{Key: wire.StrKey("parent")}) },
		"an actor": func(m *Machine) {
			apply(t, m, &wire.ComputeTask{Key: wire.StrKey("actor"), Actor: true},
				&Done{Key: wire.StrKey("actor"), Nbytes: 500 * mib})
		},
		"a value that cannot be spilled": func(m *Machine) {
			apply(t, m, &SpillFailed{Spill: apply(t, m, stored("value", 650)).Spill[0], Permanent: true})
		},
		"a full disk": func(m *Machine) { apply(t, m, &SpillFailed{Spill: apply(t, m, stored("value", 650)).Spill[0]}) },
	} {
		for _, need := range []int64{600, 1000} {
			t.Run(fmt.Sprint(name, need), func(t *testing.T) {
				m := roomyMachine(t, 2)
				prepare(m)
				apply(t, m, needing("hog", need), collected(750))
				if s := m.Task(wire.StrKey("hog")).State; s != Executing {
					t.Error(s)
				}
			})
		}
	}
}

// The running task may be waiting for the other one without having seceded.
func TestHeadroom_BoundsWaitForIdleTask(t *testing.T) {
	for cpu, want := range map[time.Duration]State{time.Second: Executing, time.Minute: Ready} {
		m := roomyMachine(t, 2)
		apply(t, m, needing("first", 400), needing("second", 400), using(500))
		apply(t, m, &MemorySample{Now: stallTimeout, CPU: cpu, Process: 500 * mib, Status: "running"})
		if got := m.Task(wire.StrKey("second")).State; got != want {
			t.Errorf("after %v of CPU time: %s, want %s", cpu, got, want)
		}
	}
}

func TestHeadroom_GuessesBlockBriefly(t *testing.T) {
	m := roomyMachine(t, 2)
	apply(t, m, written(apply(t, m, stored("input", 700)))...)
	apply(t, m, named("reader", "input"), collected(100))
	wantOrders(t, apply(t, m, named("other", "input"), using(100)))
	wantOrders(t, apply(t, m, sampleAt(guessTimeout.Seconds(), 100*mib, "running")), "run other")
}

func TestSpill_LastNeededFirst(t *testing.T) {
	m := roomyMachine(t, 1)
	apply(t, m, stored("running", 10), stored("soon", 130), stored("late", 130), stored("idle", 130))
	apply(t, m, named("one", "running"), named("two", "soon"), named("three", "late"))
	wantOrders(t, apply(t, m, stored("new", 250)), "spill idle")
	wantOrders(t, apply(t, m, named("four", "new"), stored("newer", 100)), "spill newer")
	wantOrders(t, apply(t, m, &MemorySample{Process: 2000 * mib, FreesAtOnce: true}),
		"spill new", "spill late", "spill soon", "collect")
}

func TestSpill_ReloadKeepsFile(t *testing.T) {
	m := roomyMachine(t, 1)
	apply(t, m, stored("input", 10))
	apply(t, m, written(wantOrders(t, apply(t, m, stored("other", 595)), "spill input"))...)
	m.config.Memory.Spill = 0
	m.config.Memory.Pause = 600 * mib

	apply(t, m, named("reader", "input"), collected(695))
	if o := apply(t, m, &Unspilled{Key: wire.StrKey("input"), From: "file", Data: "value"}); len(o.DropFiles)+len(o.Spill) > 0 {
		t.Errorf("%+v", o)
	}
}

func TestHeadroom_FetchesOnlyNextInputs(t *testing.T) {
	m := roomyMachine(t, 1)
	apply(t, m, stored("cold", 440), named("running"), Pause{})

	for _, name := range []string{"a", "b"} {
		c := named("uses-"+name, name)
		c.WhoHas[0].Addresses = []string{peerA}
		c.InputSizes = []int64{20 * mib}
		apply(t, m, c)
	}
	wantOrders(t, apply(t, m, Unpause{}), "fetch a")

	a := wire.StrKey("a")
	wantOrders(t, apply(t, m, &Gathered{Peer: peerA, Keys: []wire.Key{a}, Items: []Item{{Key: a, Data: 1, Nbytes: 20 * mib}}}))

	apply(t, m, &wire.FreeKeys{Keys: []wire.Key{wire.StrKey("cold")}}, using(120))
	if s := m.Task(wire.StrKey("b")).State; s != Flight {
		t.Errorf("with room: %s", s)
	}
}

func TestHeadroom_EstimatesDecay(t *testing.T) {
	m := roomyMachine(t, 1)
	need := func() int64 { return m.estimateFor(&Task{Key: wire.StrKey("hog-0")}).need }
	apply(t, m, named("hog-0"), finished("hog-0", 500, 100))

	for i := range 40 {
		name := fmt.Sprint("hog-", i+1)
		apply(t, m, named(name), finished(name, 110, 100))
	}
	if n := need(); n < 10*mib || n > 12*mib {
		t.Errorf("%d MiB", n/mib)
	}

	m.SetNow(int64(2 * estimateLifetime))
	if need() != 0 {
		t.Error("not forgotten")
	}

	for i := range 3 * maxPrefixes {
		m.estimateFor(&Task{Key: wire.StrKey(fmt.Sprint("name", i))}).need = large
	}
	if n := len(m.memory.estimates); n > maxPrefixes {
		t.Errorf("%d prefixes", n)
	}
}

// pythonUsing is like using for a Python worker whose libraries take the given MiB.
func pythonUsing(process, libraries int64) *MemorySample {
	sample := using(process)
	sample.FreesAtOnce = true
	sample.Libraries = libraries * mib
	return sample
}

func TestHeadroom_NoSpillForShortPeak(t *testing.T) {
	for name, c := range map[string]struct {
		peak, result int64
		sample       *MemorySample
		want         string
	}{
		"Go, below spill":      {190, 0, using(500), "run task-2"},
		"Go, above spill":      {210, 0, using(500), "spill value"},
		"Python, above spill":  {240, 100, pythonUsing(500, 60), "run task-2"},
		"Python, far above it": {260, 100, pythonUsing(500, 60), "spill value"},
		"result does not fit":  {240, 150, pythonUsing(500, 60), "spill value"},
		"smaller libraries":    {240, 150, pythonUsing(500, 25), "run task-2"},
		"mapped data files":    {240, 102, pythonUsing(500, 900), "run task-2"},
	} {
		t.Run(name, func(t *testing.T) {
			m := roomyMachine(t, 1)
			m.config.Memory.Pause = 0 // which must not let peaks reach the limit

			first := finished("task-1", 100+c.peak, 100+c.result)
			first.Nbytes = c.result * mib
			apply(t, m, named("task-1"), first, &wire.FreeKeys{Keys: []wire.Key{first.Key}})
			apply(t, m, stored("value", 400), c.sample)

			if o := wantOrders(t, apply(t, m, named("task-2")), c.want); len(o.Execute) > 0 {
				c.sample.Process += c.peak * mib
				wantOrders(t, apply(t, m, c.sample)) // a sample happens to see the peak
			}
		})
	}
}

func TestHeadroom_SpillsLittleMoreThanNeeded(t *testing.T) {
	m := roomyMachine(t, 1)
	apply(t, m, stored("a", 30), stored("b", 30), stored("rest", 400), using(560))
	wantOrders(t, apply(t, m, needing("task", 50)), "spill a")
}
