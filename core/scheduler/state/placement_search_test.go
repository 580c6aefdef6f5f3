package state

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// variedWorker returns one of many kinds of workers. The first has everything that variedNeeds asks for.
func variedWorker(random *rand.Rand, i int) AddWorker {
	w := AddWorker{
		Address:          fmt.Sprint("tcp://w:", i),
		Name:             fmt.Sprint("w", i),
		Host:             fmt.Sprint("h", i%5),
		NThreads:         1 + random.IntN(4),
		ReservableMemory: int64(1+random.IntN(16)) << 30,
		Runtimes:         [][]string{{"go"}, {"python"}, {"go", "python"}}[random.IntN(3)],
		Resources:        map[string]float64{"GPU": float64(random.IntN(3)), fmt.Sprint("own", i): 1},
		TimeLeft:         time.Duration(random.IntN(3)) * time.Hour,
		Status:           statusRunning,
	}

	if i == 0 {
		w.NThreads = 4
		w.ReservableMemory = 16 << 30
		w.Runtimes = []string{"go", "python"}
		w.Resources["GPU"] = 2
	}
	return w
}

func variedNeeds(random *rand.Rand, workers int, d *wire.TaskDef) {
	d.Runtime = []string{"go", "python"}[random.IntN(2)]
	d.Resources = wire.Resources{}
	sometimes := func(name string, amount float64) {
		if random.IntN(4) == 0 {
			d.Resources[name] = amount
		}
	}

	sometimes("GPU", float64(1+random.IntN(8))/4)
	sometimes(wire.MemoryResource, float64(random.Int64N(16<<30)))
	sometimes(wire.ThreadsResource, float64(1+random.IntN(4)))
	sometimes(SecondsResource, float64(1800*random.IntN(5)))

	switch random.IntN(8) {
	case 0:
		d.Workers = []string{fmt.Sprint("h", random.IntN(5))}
	case 1:
		d.Workers = []string{fmt.Sprint("w", random.IntN(workers))}
	case 2:
		for range 25 {
			d.Workers = append(d.Workers, fmt.Sprint("tcp://w:", random.IntN(workers)))
		}
	case 3:
		d.Resources[fmt.Sprint("own", random.IntN(workers))] = 1
	}
	d.AllowOther = random.IntN(4) == 0
}

// The invariants fail if a task waits while a worker has room, so the test also scans for such a worker itself.
func TestSearch_RandomRestrictions(t *testing.T) {
	seeds := uint64(6)
	if testing.Short() {
		seeds = 1
	}

	for seed := range seeds {
		for _, workers := range []int{5, 40, 120} {
			t.Run(fmt.Sprint("seed=", seed, " workers=", workers), func(t *testing.T) {
				runRandomRestrictions(t, rand.New(rand.NewPCG(seed, 0)), workers)
			})
		}
	}
}

func runRandomRestrictions(t *testing.T, random *rand.Rand, workers int) {
	s := newScript(t, noFailFast, func(c *Config) { c.WorkerSaturation = 1.1 })
	for i := range workers {
		s.do(variedWorker(random, i))
	}

	for step := range 300 {
		i := random.IntN(workers)
		address := fmt.Sprint("tcp://w:", i)

		switch n := random.IntN(30); {
		case n < 8:
			g := UpdateGraph{Client: fmt.Sprint("c", random.IntN(2))}
			for j := range 1 + workers/10 {
				d := taskDef(fmt.Sprintf("x%d-%d", j%2, 1000*step+j))
				variedNeeds(random, workers, &d)
				g.Tasks = append(g.Tasks, d)
				g.Keys = append(g.Keys, d.Key)
			}
			s.do(g)
		case n == 8:
			s.leave(address)
		case n == 9 && s.m.workers.byAddress[address] == nil:
			s.do(variedWorker(random, i))
		case n == 10:
			s.status(address, []string{statusPaused, statusRunning}[random.IntN(2)])
		case n == 11:
			s.do(SetResources{Worker: address, Resources: map[string]float64{"GPU": 2}})
		case n == 12:
			s.wait(tickInterval)
		default:
			if keys := s.m.Processing(address); len(keys) > 0 {
				s.timed(address, keys[0].String(), time.Duration(random.IntN(2))*time.Second+time.Microsecond)
			}
		}

		s.skip()
		s.checkNoIdleWorkerFits()
	}
}

func (s *script) checkNoIdleWorkerFits() {
	p := &s.m.placement
	if p.awaitsEvaluation() {
		return
	}

	for _, rs := range p.queues {
		t := rs.queue.peek()
		for _, w := range p.workers.available[withIdleThread] {
			if w.reservedFor == nil && rs.allows(w) && w.accepts(t) {
				s.t.Fatalf("%v is queued, but %s could start it", t.key, w.address)
			}
		}
	}
}

// Queues that are asleep still get a worker in the order of their tasks.
func TestSleepingQueues_KeepOrder(t *testing.T) {
	const tasks = 4 * maxAwakeQueues

	s := newScript(t)
	s.do(AddWorker{Address: "w", NThreads: 1, Status: statusRunning, ReservableMemory: 1 << 30})

	g := UpdateGraph{Client: "c"}
	for i := range tasks {
		d := requiring(fmt.Sprint("x-", i), wire.Resources{wire.MemoryResource: float64(1 + i*7919%tasks)})
		d.Order = int64(i)
		g.Tasks = append(g.Tasks, d)
		g.Keys = append(g.Keys, d.Key)
	}
	s.do(g)

	for i := range tasks {
		key := fmt.Sprint("x-", i)
		s.states(key + " processing")
		s.timed("w", key, time.Second)
	}
}

func TestEvaluation_LargeClusterWaitsForTick(t *testing.T) {
	s := newScript(t, noFailFast)
	for i := range maxEagerlyEvaluatedWorkers {
		s.join(fmt.Sprint("w", i))
	}

	s.submit("x", onWorker("x", "late"))
	s.join("late")
	s.wait(tickInterval)
	s.states("x processing")
}

func TestPlacement_SpreadsActorsOverLargeCluster(t *testing.T) {
	const workers = 70

	s := newScript(t)
	for i := range workers {
		s.join(fmt.Sprint("w", i))
	}

	for i := range 2 * workers {
		key := fmt.Sprint("a", i)
		s.submit(key, actorDef(key))
		s.finish(s.where(key), key)
	}

	for _, w := range s.m.workers.list {
		if w.actors != 2 {
			t.Errorf("%s has %d actors", w.address, w.actors)
		}
	}
}
