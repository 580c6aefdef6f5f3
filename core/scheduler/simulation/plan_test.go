package simulation

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// A plan says what one run does. The seed also decides the cluster's size and speed, and every random choice.
type plan struct {
	seed      uint64
	workloads []string
	faults    []string
}

// pastFailures holds plans rather than seeds, since adding a workload changes the plan of every seed.
var pastFailures = map[string]plan{
	"new scheduler starts a retry too early":        {7, []string{"overrun"}, []string{"flaky-restart"}},
	"attempt times out during a registration":       {214, []string{"overrun"}, []string{"cut", "flaky-restart"}},
	"crashing task fails its neighbors":             {4, []string{"crashing"}, nil},
	"crashing task and faults share the blame":      {821486, []string{"crashing"}, []string{"pause", "reboot", "reset", "vanish"}},
	"reply to a registration is lost":               {1, []string{"batch"}, []string{"flaky-restart"}},
	"dead worker still has the name":                {1, []string{"graph"}, []string{"reboot"}},
	"worker registers four times in a row":          {49, []string{"batch"}, []string{"flaky-restart"}},
	"two schedulers hear of one failure":            {6, []string{"lock", "dataset", "admit", "fresh"}, []string{"flaky-restart"}},
	"task's client loses three connections":         {56, []string{"lock", "admit"}, []string{"flaky-restart"}},
	"proxied call fails after a new registration":   {94, []string{"pipeline", "once", "actor"}, []string{"flaky-restart"}},
	"worker registers again during a claim":         {378, []string{"lock", "variable", "scatter", "once"}, []string{"flaky-restart"}},
	"repeated scatter overtakes its worker":         {19, []string{"scatter", "fresh"}, []string{"silent-crash"}},
	"release is sent again after a later scatter":   {5, []string{"scatter", "fresh"}, []string{"silent-crash"}},
	"set overtakes a graph that a crash has lost":   {28, []string{"variable", "retry", "dataset", "queue"}, []string{"silent-crash"}},
	"task's worker dies during an admission":        {1300869, []string{"forget", "spill", "nested", "admit"}, []string{"crash", "cut", "drain", "kill"}},
	"lock overtakes the client's first message":     {1206448, []string{"lock"}, []string{"reset"}},
	"scatter's worker is lost and back at once":     {1200845, []string{"scatter"}, []string{"long-cut", "long-pause", "pause", "vanish"}},
	"late worker's task has lost its client":        {910327, []string{"dataset", "nested"}, []string{"cut", "long-pause", "reset", "restart"}},
	"failed task is sent again after a crash":       {17, []string{"retry"}, []string{"cut", "pause", "power-loss"}},
	"retry before the failure's worker is back":     {17, []string{"retry", "lock"}, []string{"cut", "pause", "power-loss", "reset"}},
	"retry of a dependent that failed in recovery":  {88, []string{"fresh", "retry", "actor"}, []string{"crash"}},
	"batch starts before its workers are recorded":  {5679, []string{"batch"}, []string{"power-loss"}},
	"scheduler is paused during the first batch":    {10057, []string{"batch"}, []string{"crash", "long-pause", "reset", "restart"}},
	"crash while a value awaits a cancelled run":    {50313, []string{"pipeline", "fresh"}, []string{"crash"}},
	"scheduler is paused during a publication":      {50364, []string{"dataset", "variable", "scatter", "lock"}, []string{"drain", "long-pause", "power-loss"}},
	"late result of a key that is now scattered":    {61348, []string{"fresh", "redefine"}, []string{"cut"}},
	"all holders of a broadcast vanish":             {70247, []string{"retry", "fresh", "queue"}, []string{"reset", "vanish"}},
	"a task's client is paused with its worker":     {60618, []string{"spill", "nested"}, []string{"cut", "drain", "kill", "long-pause", "power-loss"}},
	"repeated retry overtakes the new stream":       {72356, []string{"retry"}, []string{"reset", "restart"}},
	"actor's worker registers again during a call":  {70287, []string{"lock", "actor"}, []string{"power-loss", "reset"}},
	"scheduler restarts during a drain":             {1007, []string{"scatter"}, []string{"rolling-restart", "reset", "crash", "cut", "pause"}},
	"peer reads a value before its claim":           {1089, []string{"fresh", "scatter"}, []string{"rolling-restart", "drain"}},
	"all targets of a broadcast are draining":       {123, []string{"fresh", "scatter"}, []string{"rolling-restart", "drain"}},
	"value arrives after its worker's drain":        {347, []string{"fresh", "scatter"}, []string{"rolling-restart", "drain"}},
	"all targets of a broadcast are drained":        {2037, []string{"scatter", "forget", "fresh"}, []string{"rolling-restart", "drain", "kill", "restart"}},
	"repeated set overtakes the resent stream":      {200310, []string{"variable", "nested", "redefine", "graph"}, []string{"crash"}},
	"worker without Python cannot be replaced":      {1376, []string{"runaway"}, []string{"long-pause", "rolling-restart"}},
	"scatter to a paused worker":                    {5193, []string{"actor", "scatter"}, []string{"kill", "long-pause"}},
	"retry before the result's worker is back":      {10, []string{"retry", "variable", "redefine", "scatter"}, []string{"reset", "restart"}},
	"value is retried while its report is lost":     {125, []string{"scatter", "retry"}, []string{"reset"}},
	"crash soon after a delayed actor's creation":   {5164, []string{"actor"}, []string{"crash"}},
	"scheduler stops before an actor's first call":  {204, []string{"actor"}, []string{"restart"}},
	"multi-lock passes to a vanished host":          {4, []string{"pooled"}, []string{"vanish"}},
	"multi-lock's holder is rebooted":               {8, []string{"pooled"}, []string{"reboot"}},
	"late message of the name's dead holder":        {3, []string{"once"}, []string{"late-reboot"}},
	"broadcast to a worker whose address is reused": {1798928575246, []string{"scatter"}, []string{"late-reboot"}},
	"lock request arrives after the next worker":    {1798929000084, []string{"pooled", "spill"}, []string{"late-reboot"}},
	"next worker is asked for the dead one's value": {1798929000133, []string{"dataset", "variable", "once"}, []string{"late-reboot"}},

	"task's client closes before a long pause": {
		1799411279542, []string{"overrun", "fresh", "nested", "pooled"}, []string{"crash", "cut", "long-pause", "restart", "vanish"},
	},
	"multi-lock's holder dies before it registers again": {
		1799124980643, []string{"pooled"}, []string{"cut", "kill", "long-pause", "power-loss"},
	},
}

func planOf(seed uint64) plan {
	p := plan{seed: seed}
	rng := p.random("plan")

	// Half of the plans have only faults that may cost nothing, so that no error is excused.
	mayCost := rng.IntN(2) == 0
	for _, name := range slices.Sorted(maps.Keys(faults)) {
		if isHarmless := faults[name].isHarmless; (isHarmless && rng.IntN(3) == 0) || (!isHarmless && mayCost && rng.IntN(4) == 0) {
			p.faults = append(p.faults, name)
		}
	}

	names := slices.Sorted(maps.Keys(workloads))
	for _, i := range rng.Perm(len(names))[:1+rng.IntN(4)] {
		p.workloads = append(p.workloads, names[i])
	}
	return p
}

// restrictedTo replaces the workloads or faults by the names in a flag, unless that is empty.
func (p plan) restrictedTo(workloadNames, faultNames string) plan {
	if workloadNames != "" {
		p.workloads = strings.Split(workloadNames, ",")
	}
	if faultNames != "" {
		p.faults = slices.DeleteFunc(strings.Split(faultNames, ","), func(name string) bool { return name == "none" })
	}
	return p
}

// String returns the flags that run the plan.
func (p plan) String() string {
	return fmt.Sprintf("-first=%d -seeds=1 -workloads=%s -faults=%s",
		p.seed, strings.Join(p.workloads, ","), cmp.Or(strings.Join(p.faults, ","), "none"))
}

// random returns a generator for one purpose, so that leaving out a workload does not change the choices of others.
func (p plan) random(purpose string) *rand.Rand {
	h := fnv.New64a()
	h.Write([]byte(purpose))
	return rand.New(rand.NewPCG(p.seed, h.Sum64()))
}

// shrinkAttempts is how often a smaller plan is run, since the same plan does not always fail.
const shrinkAttempts = 3

// shrink leaves out each workload and fault without which the same guarantee is still broken.
func shrink(t *testing.T, p plan, failed outcome) outcome {
	stillFails := func(smaller plan) bool {
		for range shrinkAttempts {
			if o := run(t, smaller); o.violation != nil && o.violation.guarantee == failed.violation.guarantee {
				p = smaller
				failed = o
				return true
			}
		}
		return false
	}

	for _, name := range p.workloads {
		if len(p.workloads) > 1 {
			stillFails(plan{p.seed, without(p.workloads, name), p.faults})
		}
	}
	for _, name := range p.faults {
		stillFails(plan{p.seed, p.workloads, without(p.faults, name)})
	}
	return failed
}

func without(names []string, name string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(other string) bool { return other == name })
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

func between(rng *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(rng.Int64N(int64(high-low)+1))
}

// logUniform makes each order of magnitude about equally likely.
func logUniform(rng *rand.Rand, low, high time.Duration) time.Duration {
	for high/2 > low && rng.IntN(5) > 0 {
		high /= 2
	}
	return between(rng, max(low, high/2), high)
}

// sleep lets simulated time pass.
func sleep(d time.Duration) { <-time.After(d) }

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
