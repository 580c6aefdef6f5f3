package state

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// process simulates the memory of a worker with a limit of 1,000 MiB, in steps of 10 ms.
// Its disk is slower than its tasks, and its allocator may keep what is freed.
type process struct {
	t       *testing.T
	m       *Machine
	keeps   bool // freed memory is reused, but only a collection releases it
	now     time.Duration
	status  string
	free    int64
	values  int64
	peak    int64 // since the last sample
	running []*simulatedTask
	tasks   map[wire.Key]*simulatedTask
	spills  []Spill
	written int64 // bytes of spills[0]
	collect bool
	most    int // tasks that ran at once

	submitted int
}

type simulatedTask struct {
	key               wire.Key
	phases            []phase
	result, allocated int64
	started           bool
}

// A phase is a period in which a task holds a constant amount of memory.
type phase struct {
	bytes int64
	steps int // after it has allocated them
}

func holding(mebibytes int64, d time.Duration) phase {
	return phase{bytes: mebibytes * mib, steps: int(d / stepTime)}
}

const stepTime = 10 * time.Millisecond

func newProcess(t *testing.T, threads int, keeps bool) *process {
	p := &process{t: t, m: New(Config{NThreads: threads, Memory: limitsOf(1000 * mib)}), keeps: keeps, status: "running"}
	p.tasks = make(map[wire.Key]*simulatedTask)
	p.apply(p.sample())
	return p
}

// submit assigns a task with a new key, which is less urgent than all earlier ones.
func (p *process) submit(prefix string, phases ...phase) *simulatedTask {
	p.submitted++
	c := named(fmt.Sprint(prefix, "-", p.submitted))
	t := &simulatedTask{key: c.Key, phases: slices.Clone(phases)}
	p.tasks[c.Key] = t
	p.apply(c)
	return t
}

// runUntil advances until done reports true, and fails the test if that takes longer than limit.
func (p *process) runUntil(what string, limit time.Duration, done func() bool) {
	p.t.Helper()

	for deadline := p.now + limit; !done(); p.step() {
		if p.now > deadline {
			p.t.Fatalf("waited more than %v for %s", limit, what)
		}
	}
}

func (p *process) runFor(d time.Duration) {
	for range d / stepTime {
		p.step()
	}
}

func (p *process) finishAll() {
	p.t.Helper()
	p.runUntil("all tasks to finish", 10*time.Minute, func() bool { return len(p.tasks) == 0 })
}

// teach runs one task, so that its prefix has an estimate.
func (p *process) teach(prefix string, phases ...phase) {
	p.submit(prefix, phases...)
	p.finishAll()
	p.collect = true
	p.step()
}

func (t *simulatedTask) hasStarted() bool { return t.started }

func (p *process) size() int64 {
	size := 120*mib + p.values + p.free
	for _, t := range p.running {
		size += t.allocated
	}
	return size
}

func (p *process) release(bytes int64) {
	if p.keeps {
		p.free += bytes
	}
}

func (p *process) sample() *MemorySample {
	s := &MemorySample{Now: p.now, Process: p.size(), Peak: p.peak, CPU: p.now, Status: p.status, FreesAtOnce: true}
	p.peak = s.Process
	return s
}

func (p *process) apply(e Event) {
	p.m.SetNow(int64(p.now))
	o := apply(p.t, p.m, e)
	for _, t := range o.Execute {
		p.tasks[t.Key].started = true
		p.running = append(p.running, p.tasks[t.Key])
	}

	p.most = max(p.most, len(p.running))
	p.spills = append(p.spills, o.Spill...)
	p.collect = p.collect || o.Memory.Collect

	if status := o.Memory.Status; status != "" {
		p.status = status
		p.apply(map[string]Event{"paused": Pause{}, "running": Unpause{}}[status])
	}
}

func (p *process) step() {
	p.now += stepTime

	if p.collect {
		p.collect = false
		p.free = 0
		s := p.sample()
		s.Collected = 10 * time.Millisecond
		p.apply(s)
	}

	for _, t := range slices.Clone(p.running) {
		p.advance(t)
	}

	if len(p.spills) > 0 {
		p.written += 5 * mib
		if p.written >= p.spills[0].Nbytes {
			s := p.spills[0]
			p.spills = p.spills[1:]
			p.written = 0
			p.values = p.values - s.Nbytes
			p.release(s.Nbytes)
			p.apply(&Spilled{Spill: s, Data: "file", DiskBytes: 1})
		}
	}

	if p.now%(100*time.Millisecond) == 0 {
		p.apply(p.sample())
	}
}

func (p *process) advance(t *simulatedTask) {
	current := &t.phases[0]
	more := min(current.bytes-t.allocated, 40*mib)
	t.allocated += more
	p.free = max(p.free-max(more, 0), 0)
	p.release(max(-more, 0))

	p.peak = max(p.peak, p.size())
	if p.peak > 950*mib {
		p.t.Fatalf("killed after %v, with %d MiB of values and %d tasks", p.now, p.values/mib, len(p.running))
	}

	if more > 0 {
		return
	}

	current.steps--
	if current.steps > 0 {
		return
	}

	t.phases = t.phases[1:]
	if len(t.phases) > 0 {
		return
	}

	p.running = slices.DeleteFunc(p.running, func(other *simulatedTask) bool { return other == t })
	p.values += t.result
	p.release(t.allocated - t.result)
	delete(p.tasks, t.key)
	p.apply(&Done{Key: t.key, Data: 1, Nbytes: t.result, Memory: p.sample()})
}

// runJob runs 40 tasks whose needs vary by a tenth.
func runJob(t *testing.T, seed uint64, threads int, need int64) *process {
	t.Helper()

	rng := rand.New(rand.NewPCG(seed, 3))
	p := newProcess(t, threads, seed%2 == 0)

	for range 40 {
		bytes := need - rng.Int64N(need/10)
		result := rng.Int64N(need / 2)
		p.submit("job", phase{bytes: bytes, steps: 1 + rng.IntN(30)}).result = result
	}

	p.finishAll()
	return p
}

func TestSimulation_FinishesIfEachTaskFits(t *testing.T) {
	for _, threads := range []int{1, 2, 4} {
		for _, need := range []int64{50, 150, 250, 400, 600, 780} {
			for seed := range uint64(6) {
				t.Run(fmt.Sprintf("%d threads, %d MiB, seed %d", threads, need, seed), func(t *testing.T) {
					if p := runJob(t, seed, threads, need*mib); need <= 50 && p.most < threads {
						t.Errorf("only %d tasks ran at once", p.most)
					}
				})
			}
		}
	}
}

// Tasks of several known prefixes arrive in random order. Some reach their peak late, and some
// keep running long after it.
func TestSimulation_MixedJobsSurvive(t *testing.T) {
	for seed := range uint64(40) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 4))
			p := newProcess(t, 2+rng.IntN(5), seed%2 == 0)

			profiles := make([][]phase, 2+rng.IntN(3))
			for i := range profiles {
				profiles[i] = randomProfile(rng)
				p.teach(fmt.Sprint("kind", i), profiles[i]...)
			}

			for range 20 {
				i := rng.IntN(len(profiles))
				task := p.submit(fmt.Sprint("kind", i), profiles[i]...)
				task.result = rng.Int64N(profiles[i][len(profiles[i])-1].bytes/4 + 1)
			}
			p.finishAll()
		})
	}
}

func randomProfile(rng *rand.Rand) (phases []phase) {
	if rng.IntN(4) == 0 {
		phases = append(phases, phase{steps: rng.IntN(500)})
	}

	peak := []int64{0, 20, 100, 200, 300, 450, 600}[rng.IntN(7)] * mib
	phases = append(phases, phase{bytes: peak, steps: 1 + rng.IntN(100)})

	if rng.IntN(2) == 0 {
		phases = append(phases, phase{bytes: rng.Int64N(peak/3 + 1), steps: rng.IntN(1500)})
	}
	return phases
}
