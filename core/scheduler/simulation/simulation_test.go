package simulation

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/peeruid"
)

var (
	firstSeed = flag.Uint64("first", 1, "first seed")
	seedCount = flag.Uint64("seeds", 300, "number of seeds; a tenth of them with -race")
	timeLimit = flag.Duration("time", 0, "run seeds for this long instead")
	onlyWork  = flag.String("workloads", "", "comma-separated workloads, instead of those of the seed")
	onlyFault = flag.String("faults", "", "comma-separated faults or none, instead of those of the seed")
	allEvents = flag.Bool("all", false, "print the whole history of a failure, instead of that of its key")
	keepGoing = flag.Bool("continue", false, "list every seed that fails, instead of shrinking the first")
)

func TestMain(m *testing.M) {
	if !isRaced() {
		runtime.GOMAXPROCS(1) // goroutines then run in nearly the same order each time
	}
	debug.SetGCPercent(400)
	peeruid.DisableTCP() // the kernel knows no simulated connection, and searching its tables is slow
	os.Exit(m.Run())
}

func isRaced() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

func TestSimulation_KeepsGuarantees(t *testing.T) {
	count := *seedCount
	if isRaced() {
		count = max(count/10, 1)
	}

	start := time.Now()
	var total totals
	for seed := *firstSeed; seed < *firstSeed+count || *timeLimit > 0; seed++ {
		if *timeLimit > 0 && time.Since(start) > *timeLimit {
			break
		}

		p := planOf(seed).restrictedTo(*onlyWork, *onlyFault)
		outcome := run(t, p)
		total.add(outcome.totals)

		switch {
		case outcome.violation == nil:
		case *keepGoing:
			t.Errorf("%v: %v", p, outcome.violation)
		default:
			t.Fatal(shrink(t, p, outcome).report())
		}
	}
	t.Logf("from seed %d, in %v: %v", *firstSeed, time.Since(start).Round(time.Second), total)
}

// TestSimulation_PastFailures runs the shrunk plan of each fault that the simulation has found.
func TestSimulation_PastFailures(t *testing.T) {
	for name, p := range pastFailures {
		t.Run(name, func(t *testing.T) {
			if outcome := run(t, p); outcome.violation != nil {
				t.Fatal(outcome.report())
			}
		})
	}
}

// TestSimulation_ReportsViolations checks the checker, with a workload that expects a wrong result.
func TestSimulation_ReportsViolations(t *testing.T) {
	workloads["wrong"] = func(u *user) { u.expect(guaranteeResult, u.submit(u.client.Client, "wrong-key", 1), 0) }
	defer delete(workloads, "wrong")

	p := plan{seed: 1, workloads: []string{"graph", "wrong"}, faults: []string{"reset"}}
	report := shrink(t, p, run(t, p)).report()
	for _, want := range []string{"-first=1 -seeds=1 -workloads=wrong -faults=none", `breaks "result"`, "compute-task"} {
		if !strings.Contains(report, want) {
			t.Errorf("the report lacks %q:\n%s", want, report)
		}
	}
}

// TestSimulation_Spills checks that the workload of that name reaches the disk.
func TestSimulation_Spills(t *testing.T) {
	if outcome := run(t, plan{seed: 1, workloads: []string{"spill"}}); outcome.spilled == 0 {
		t.Errorf("no task saw a spilled value: %v", outcome.totals)
	}
}

// TestSimulation_RestartsWorkers checks that rolling restarts reach the nannies.
func TestSimulation_RestartsWorkers(t *testing.T) {
	outcome := run(t, plan{seed: 1, workloads: []string{"scatter"}, faults: []string{"rolling-restart"}})
	if outcome.violation != nil {
		t.Fatal(outcome.report())
	}
	if outcome.restarts == 0 {
		t.Errorf("no worker was restarted: %v", outcome.totals)
	}
}

// TestGuarantees_MatchManual checks that the page and the checker name the same guarantees.
func TestGuarantees_MatchManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/guarantees.md")
	if err != nil {
		t.Fatal(err)
	}

	var listed []guarantee
	for _, match := range regexp.MustCompile("(?m)^\\| `([a-z-]+)` \\|").FindAllSubmatch(page, -1) {
		listed = append(listed, guarantee(match[1]))
	}

	slices.Sort(listed)
	if checked := slices.Sorted(slices.Values(guarantees)); !slices.Equal(listed, checked) {
		t.Errorf("guarantees.md lists %v, and the checker %v", listed, checked)
	}
}

// totals counts what runs have done.
type totals struct {
	seeds, operations, faults, excused int
	spilled                            int // times that a task saw values on its worker's disk
	restarts                           int // of workers, in rolling restarts
	simulated                          time.Duration
}

func (s *totals) add(other totals) {
	s.seeds += other.seeds
	s.operations += other.operations
	s.faults += other.faults
	s.excused += other.excused
	s.restarts += other.restarts
	s.spilled += other.spilled
	s.simulated += other.simulated
}

func (s totals) String() string {
	return fmt.Sprintf("%d seeds, %d operations, %d faults, %d workers restarted, %d errors that a fault allows, %v simulated",
		s.seeds, s.operations, s.faults, s.restarts, s.excused, s.simulated.Round(time.Second))
}
