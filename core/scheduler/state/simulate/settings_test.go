package simulate

import (
	"math/rand/v2"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// Settings defines a simulation. The same settings always produce the same history.
type Settings struct {
	Seed    uint64
	Workers int // initial number of workers
	Clients int
	Graphs  int           // total across all clients
	Tasks   int           // size of the largest graph
	Span    time.Duration // simulated time after which faults stop
	Faults  int           // number of faults

	// Environments gives the clients different Python environments, between which the workers must switch.
	Environments bool

	// Broadcasts makes all workers need the same large result repeatedly.
	Broadcasts bool

	// Scripted leaves all actions to the test. The network is steady, the scheduler has its default configuration,
	// and all workers are current gdask workers with Python and the given number of Threads.
	Scripted bool
	Threads  int

	// CheckEvery is the number of scheduler events between full invariant checks. The
	// default is 64, or 512 in the longer worlds, where most events are heartbeats.
	CheckEvery int

	// MaxEvents is the number of events after which the simulation fails. The default
	// scales with the size of the simulation.
	MaxEvents int64

	// HistoryLines is the number of history lines to include in a Failure.
	HistoryLines int

	// TracedKey overrides the key whose history is shown in a Failure.
	TracedKey wire.Key

	// Bug is the bug to inject, or nil.
	Bug *InjectedBug
}

// Size holds upper limits for the counts in Settings.
type Size struct{ Workers, Clients, Graphs, Tasks, Faults int }

// The sizes used by the tests. Small clusters reach more unusual histories per event;
// large ones have hundreds of workers.
func smallSize() Size  { return Size{Workers: 4, Clients: 2, Graphs: 8, Tasks: 14, Faults: 14} }
func mediumSize() Size { return Size{Workers: 14, Clients: 4, Graphs: 40, Tasks: 40, Faults: 40} }
func largeSize() Size  { return Size{Workers: 250, Clients: 6, Graphs: 60, Tasks: 400, Faults: 60} }

// SettingsForSeed derives settings from a seed. Most clusters are small, some are medium
// and a few are large, and each seed has a different mix of faults.
func SettingsForSeed(seed uint64) Settings {
	size := smallSize()
	switch {
	case seed%100 == 99:
		size = largeSize()
	case seed%8 == 7:
		size = mediumSize()
	}

	s := size.Settings(seed)
	switch {
	case seed%100 == 99: // too costly to simulate for longer
	case seed%3 == 1:
		s.Environments = true
		s.Clients++
		s.Span *= 5 // a busy binding lasts 30 seconds
		if seed%4 == 0 {
			s.Workers = 1 // so that only its successor can take its results
		}
	case seed%30 == 2:
		s.Broadcasts = true
		s.Workers += 12
		s.Span *= 4
	}
	return s
}

// Settings returns random settings within the limits of z.
func (z Size) Settings(seed uint64) Settings {
	rng := rand.New(rand.NewPCG(seed, 0x5e771465))
	some := func(n int) int { return 1 + n/2 + rng.IntN(n/2+1) }
	s := Settings{
		Seed:    seed,
		Workers: some(z.Workers),
		Clients: some(z.Clients),
		Graphs:  some(z.Graphs),
		Tasks:   max(z.Tasks, 1),
		Span:    time.Duration(2+rng.IntN(12)) * time.Second,
		Faults:  rng.IntN(z.Faults + 1),
	}
	if rng.IntN(4) == 0 {
		s.Faults = 0 // fault-free runs expose different bugs
	}
	return s
}

func (s Settings) withDefaults() Settings {
	if s.CheckEvery <= 0 {
		s.CheckEvery = 64
		if s.Environments || s.Broadcasts {
			s.CheckEvery = 512
		}
	}
	if s.MaxEvents <= 0 {
		s.MaxEvents = 200_000 + 100*int64(s.Graphs)*int64(s.Tasks) + 2000*int64(s.Workers)
	}

	s.Workers = max(s.Workers, 1)
	s.Clients = max(s.Clients, 1)
	return s
}

// schedulerConfig returns a random scheduler configuration.
func (w *World) schedulerConfig() state.Config {
	c := state.DefaultConfig()
	c.WorkerTTL = workerTTL
	c.TransitionLogLength = 0

	if w.HistoryLines > 0 {
		c.TransitionLogLength = 50_000
	}
	if w.Scripted {
		return c
	}

	c.WorkStealingInterval = time.Duration(1+w.rng.IntN(1000)) * time.Millisecond
	c.UnknownTaskDuration = time.Duration(1+w.rng.IntN(500)) * time.Millisecond
	c.AllowedFailures = w.rng.IntN(4)

	switch w.rng.IntN(4) {
	case 0:
		c.WorkerSaturation = 1
	case 1, 2:
		c.WorkerSaturation = 1e9 // never queue
	}

	if w.scenario.unevenLoad {
		c.WorkerSaturation = 1e9
		c.WorkStealingInterval = time.Duration(1+w.rng.IntN(100)) * time.Millisecond
	}
	if w.rng.IntN(3) == 0 {
		c.PipelineDuration = time.Duration(w.rng.IntN(50)) * time.Millisecond
	}

	return c
}
