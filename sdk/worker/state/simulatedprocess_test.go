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
}

type simulatedTask struct {
	key                     wire.Key
	need, result, allocated int64
	steps                   int // after it has reached its peak
}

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
	p.now += 10 * time.Millisecond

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
	more := min(t.need-t.allocated, 40*mib)
	t.allocated = t.allocated + more
	p.free = max(p.free-more, 0)

	p.peak = max(p.peak, p.size())
	if p.peak > 950*mib {
		p.t.Fatalf("killed after %v, with %d MiB of values and %d tasks", p.now, p.values/mib, len(p.running))
	}

	if more > 0 {
		return
	}

	t.steps--
	if t.steps > 0 {
		return
	}

	p.running = slices.DeleteFunc(p.running, func(other *simulatedTask) bool { return other == t })
	p.values += t.result
	p.release(t.need - t.result)
	delete(p.tasks, t.key)
	p.apply(&Done{Key: t.key, Data: 1, Nbytes: t.result, Memory: p.sample()})
}

// runJob runs 40 tasks whose needs vary by a tenth.
func runJob(t *testing.T, seed uint64, threads int, need int64) *process {
	t.Helper()

	rng := rand.New(rand.NewPCG(seed, 3))
	p := &process{t: t, m: New(Config{NThreads: threads, Memory: limitsOf(1000 * mib)}), keeps: seed%2 == 0, status: "running"}
	p.tasks = make(map[wire.Key]*simulatedTask)
	p.apply(p.sample())

	for i := range 40 {
		c := named(fmt.Sprint("job-", i))
		p.tasks[c.Key] = &simulatedTask{
			key:    c.Key,
			need:   need - rng.Int64N(need/10),
			result: rng.Int64N(need / 2),
			steps:  1 + rng.IntN(30),
		}
		p.apply(c)
	}

	for len(p.tasks) > 0 {
		p.step()
		if p.now > 5*time.Minute {
			t.Fatalf("%d tasks never finished", len(p.tasks))
		}
	}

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
