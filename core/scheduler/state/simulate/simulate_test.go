package simulate

import (
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

var (
	events = flag.Int64("events", 1_000_000,
		"events that TestSimulation_ConvergesUnderFaults simulates; less with -short or -race")
	firstSeed    = flag.Uint64("first", 1, "seed of the first cluster of that test")
	onlySmall    = flag.Bool("small", false, "skip the larger clusters of that test, which take most of its time")
	keepGoing    = flag.Bool("continue", false, "list every seed of that test that fails, instead of shrinking the first")
	seed         = flag.Uint64("seed", 0, "seed that TestReplay simulates; 0: a short one that works")
	size         = flag.String("size", "", "workers,clients,graphs,tasks,faults of TestReplay; empty: those of the seed")
	span         = flag.Duration("span", 0, "simulated time until faults stop in TestReplay; 0: that of the seed")
	bugFlag      = flag.String("bug", "", "bug that TestReplay injects")
	checkEvery   = flag.Int("every", 0, "events between two checks of all invariants in TestReplay")
	tracedKey    = flag.String("key", "", "key whose history TestReplay prints; empty: the one that the failure is about")
	historyLines = flag.Int("keep", 20_000, "lines of history that TestReplay records")
)

// raced reports whether the race detector is enabled, which slows everything down tenfold.
func raced() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// TestSimulation_ConvergesUnderFaults simulates a series of clusters. On failure, it
// shrinks the settings and prints the history and a command to reproduce it.
func TestSimulation_ConvergesUnderFaults(t *testing.T) {
	var sum Stats
	startTime := time.Now()
	worlds := 0
	want := *events
	if testing.Short() || raced() {
		want /= 10
	}

	for n := *firstSeed; sum.Events < want; n++ {
		s := SettingsForSeed(n)
		if *onlySmall && s.Graphs > smallSize().Graphs+1 {
			continue
		}

		r := Run(s)
		sum.add(r.Stats)
		worlds++
		if r.Failure != nil && *keepGoing {
			t.Errorf("seed %d: %s", n, r.Failure.Message)
		} else if r.Failure != nil {
			t.Fatal(Shrink(r.Failure).Report())
		}
	}

	took := time.Since(startTime)
	t.Logf("%d worlds, %d events, %.0f events/s: %s", worlds, sum.Events, float64(sum.Events)/took.Seconds(), sum)
}

func TestReplay(t *testing.T) {
	s := SettingsForSeed(max(*seed, 1))
	if *size != "" {
		if _, err := fmt.Sscanf(*size, "%d,%d,%d,%d,%d", &s.Workers, &s.Clients, &s.Graphs, &s.Tasks, &s.Faults); err != nil {
			t.Fatalf("flag size %q: %v; want five numbers such as 4,2,8,14,14", *size, err)
		}
	}

	if *span > 0 {
		s.Span = *span
	}

	s.CheckEvery = *checkEvery
	s.HistoryLines = *historyLines
	s.Bug = bugNamed(t, *bugFlag)

	if *tracedKey != "" {
		s.TracedKey = wire.StrKey(*tracedKey)
	}

	r := Run(s)
	t.Logf("%d events, hash %016x: %s", r.Events, r.Hash, r.Stats)
	if r.Failure != nil {
		t.Fatal(r.Failure.Report())
	}
}

func TestSimulation_Deterministic(t *testing.T) {
	for n := range uint64(12) {
		a, b := Run(SettingsForSeed(n)), Run(SettingsForSeed(n))
		if a.Hash != b.Hash || a.Stats != b.Stats {
			t.Errorf("seed %d: hash %016x then %016x, %+v then %+v", n, a.Hash, b.Hash, a.Stats, b.Stats)
		}
		if c := Run(SettingsForSeed(n + 1)); c.Hash == a.Hash {
			t.Errorf("seeds %d and %d have the same history", n, n+1)
		}
	}
}
