package state

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

const mega = int64(1) << 20

// where returns the worker that the task is assigned to.
func (s *script) where(key string) string {
	s.t.Helper()
	i, _ := s.m.Task(wire.StrKey(key))
	return i.ProcessingOn
}

// data scatters a value of n bytes to a worker.
func (s *script) data(key, worker string, n int64) {
	s.t.Helper()

	k := wire.StrKey(key)
	s.do(UpdateData{
		Client: "c",
		WhoHas: wire.KeyAddresses{{Key: k, Addresses: []string{worker}}},
		Nbytes: wire.KeySizes{{Key: k, Nbytes: n}},
	})
}

func TestPlacement_FollowsDependencies(t *testing.T) {
	for _, holder := range []string{"u", "v", "w"} {
		s := newScript(t)
		s.join("u", "v", "w")
		s.data("d", holder, mega)
		s.submit("x", "x<-d")
		if got := s.where("x"); got != holder {
			t.Errorf("x runs on %s, its input is on %s", got, holder)
		}
	}
}

func TestPlacement_ColocatesSmallPartitions(t *testing.T) {
	s := newScript(t)
	s.join("v", "u")

	for i, c := range []struct {
		nbytes int64
		want   string
	}{{1000, "u"}, {1000, "u"}, {mega, "u"}, {1000, "v"}} {
		k := wire.TupleKey(wire.StrKey(fmt.Sprint("part", i)), wire.IntKey(0))
		s.do(UpdateGraph{Client: "c", Keys: []wire.Key{k}, Tasks: []wire.TaskDef{{Key: k, RunSpec: wire.StringOpaque("f")}}})
		got, _ := s.m.Task(k)
		if got.ProcessingOn != c.want {
			t.Fatalf("partition %d runs on %s, want %s", i, got.ProcessingOn, c.want)
		}
		s.do(TaskFinished{Worker: c.want, TaskFinished: &wire.TaskFinished{Key: k, Nbytes: c.nbytes}})
	}
}

func TestPlacement_IgnoresEarlierInputs(t *testing.T) {
	s := newScript(t)
	s.join("v", "w")
	s.data("d", "w", 50*mega)
	s.data("e", "v", 100*mega)
	s.submit("x", "x<-d")
	s.finish("w", "x")

	s.submit("y", "y<-e")
	if got := s.where("y"); got != "v" {
		t.Errorf("y runs on %s", got)
	}
}

func TestPlacement_PrefersMoreInputBytes(t *testing.T) {
	s := newScript(t)
	s.join("v", "w")
	s.data("a", "v", 10*mega)
	s.data("b", "w", 2*mega)
	s.data("c", "w", 2*mega)

	s.submit("x", "x<-a,b,c")
	if got := s.where("x"); got != "v" {
		t.Errorf("x runs on %s", got)
	}
}

// For small inputs, the number of transfers matters more than their size.
func TestPlacement_PrefersMoreSmallInputs(t *testing.T) {
	s := newScript(t)
	s.join("v", "w")
	s.data("a", "v", 10)
	s.data("b", "w", 10)
	s.data("c", "w", 10)

	s.submit("x", "x<-a,b,c")
	if got := s.where("x"); got != "w" {
		t.Errorf("x runs on %s", got)
	}
}

func TestPlacement_BusyWorkerSmallData(t *testing.T) {
	s := newScript(t, func(c *Config) { c.WorkerSaturation = 2 })
	s.join("v", "w")
	s.data("d", "w", 100)
	s.do(graph("b", restricted("b", "w")))
	s.submit("x", "x<-d")
	if got := s.where("x"); got != "v" {
		t.Errorf("x runs on %s; its 100 bytes are fetched sooner than the task before it ends", got)
	}
}

func TestPlacement_BusyWorkerLargeData(t *testing.T) {
	s := newScript(t, func(c *Config) { c.WorkerSaturation = 2 })
	s.join("v", "w")
	s.data("d", "w", 200*mega) // two seconds at 100 MB/s
	s.do(graph("b", restricted("b", "w")))
	s.submit("x", "x<-d")
	if got := s.where("x"); got != "w" {
		t.Errorf("x runs on %s; the task before it ends sooner than the transfer", got)
	}
}

// A busy worker that holds large inputs may still be the fastest choice.
func TestPlacement_FullWorkerLargeData(t *testing.T) {
	s := newScript(t)
	s.join("v", "w")
	s.data("d", "w", 200*mega)
	s.do(graph("b", restricted("b", "w")))

	s.submit("x y z p q", "x<-d", "y<-d", "z<-d", "p<-d", "q<-d")
	if s.where("x") != "w" || s.where("y") != "w" || s.where("z") != "w" {
		t.Errorf("x, y and z run on %s, %s and %s", s.where("x"), s.where("y"), s.where("z"))
	}
	if s.where("p") != "v" {
		t.Errorf("p runs on %q; the line at w is long enough", s.where("p"))
	}
	if s.where("q") != "w" {
		t.Errorf("q runs on %q; v is busy, too, and would have to fetch the data", s.where("q"))
	}
}

func TestPlacement_FullIneligibleWorker(t *testing.T) {
	for name, c := range map[string]struct {
		def    wire.TaskDef
		status string // status of the saturated worker that holds the data
	}{
		"it may only run elsewhere": {restricted("x<-d", "v"), "running"},
		"the worker is paused":      {taskDef("x<-d"), "paused"},
	} {
		s := newScript(t)
		s.join("v", "w")
		s.data("d", "w", 200*mega)
		s.do(graph("b", restricted("b", "w")))
		s.status("w", c.status)

		s.submit("x", c.def)
		if got := s.where("x"); got != "v" {
			t.Errorf("%s: x runs on %q", name, got)
		}
	}
}

func TestPlacement_InputsMayFillMemory(t *testing.T) {
	for limit, want := range map[int64]string{100: "x processing", 99: "x erred"} {
		s := newScript(t)
		s.do(AddWorker{Address: "w", NThreads: 1, Status: "running", MemoryLimit: limit})
		s.data("d", "w", 100)
		s.submit("x", "x<-d")
		s.states(want)
	}
}

func TestPlacement_FullWorkerSmallData(t *testing.T) {
	s := newScript(t)
	s.join("v", "w")
	s.data("d", "w", 1000)
	s.do(graph("b", restricted("b", "w")))
	s.submit("x", "x<-d")
	if got := s.where("x"); got != "v" {
		t.Errorf("x runs on %s", got)
	}
}

func TestPlacement_SkipsPausedHolder(t *testing.T) {
	s := newScript(t)
	s.join("v", "w")
	s.data("d", "w", 200*mega)
	s.status("w", "paused")

	s.submit("x", "x<-d")
	if got := s.where("x"); got != "v" {
		t.Errorf("x runs on %s", got)
	}

	msg := s.run("v", "x")
	if len(msg.WhoHas) != 1 || msg.WhoHas[0].Addresses[0] != "w" || msg.Nbytes[0].Nbytes != 200*mega {
		t.Errorf("v is told %v of %v bytes", msg.WhoHas, msg.Nbytes)
	}
}

func TestPlacement_PrefersIdleWorkers(t *testing.T) {
	s := newScript(t, func(c *Config) { c.WorkerSaturation = 3 })
	s.join("u", "v", "w")
	s.submit("a b x", restricted("a", "u"), restricted("b", "w"), "x")
	if got := s.where("x"); got != "v" {
		t.Errorf("x runs on %s; v is idle", got)
	}
}

func TestPlacement_BreaksTiesByStoredBytes(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w")
	s.data("a", "u", 20)
	s.data("b", "w", 10)
	s.data("c", "v", 5)

	s.submit("x", "x")
	if got := s.where("x"); got != "v" {
		t.Errorf("x runs on %s", got)
	}
}

func TestPlacement_WeighsDuration(t *testing.T) {
	s := newScript(t, func(c *Config) { c.WorkerSaturation = 3 })
	s.join("v")
	s.submit("slow-0 quick-0", "slow-0", "quick-0")
	s.timed("v", "slow-0", 10*time.Second)
	s.timed("v", "quick-0", 20*time.Millisecond)
	s.join("w")
	s.submit("slow-1 quick-1", restricted("slow-1", "v"), restricted("quick-1", "w"))

	s.submit("x", "x")
	if got := s.where("x"); got != "w" {
		t.Errorf("x runs on %s, behind the slow task", got)
	}
	if o := s.m.TotalOccupancy(); o < 10.4 || o > 10.6 {
		t.Errorf("%v s of work in all, want 10 + 0.02 + 0.5 of the unknown", o)
	}
}

// With more than 20 available workers, only a sample is compared, plus the holders of the
// dependencies.
func TestPlacement_FindsHolderAmongMany(t *testing.T) {
	s := newScript(t)
	for i := range 100 {
		s.join(fmt.Sprint("w", i))
	}

	for i := range 100 {
		d := fmt.Sprint("d", i)
		s.data(d, fmt.Sprint("w", i), mega)
		s.submit(fmt.Sprint("x", i), fmt.Sprintf("x%d<-%s", i, d))
		if got, want := s.where(fmt.Sprint("x", i)), fmt.Sprint("w", i); got != want {
			t.Fatalf("x%d runs on %s, its input is on %s", i, got, want)
		}
	}
}

func TestPlacement_FindsOnlyEligibleWorker(t *testing.T) {
	s := newScript(t)
	for i := range 100 {
		s.join(fmt.Sprint("w", i))
	}
	s.do(AddWorker{Address: "g", Status: "running", Runtimes: []string{"python", "go"}})

	for i := range 3 {
		k := fmt.Sprint("x", i)
		s.submit(k, goDef(k))
		if got := s.where(k); got != "g" {
			t.Fatalf("%s runs on %q", k, got)
		}
		s.finish("g", k)
	}

	s.submit("y", restricted("y", "w77"))
	if got := s.where("y"); got != "w77" {
		t.Errorf("y runs on %q", got)
	}
}

func TestPlacement_SpreadsOverManyWorkers(t *testing.T) {
	s := newScript(t)
	for i := range 60 {
		s.join(fmt.Sprint("w", i))
	}

	s.many("x", 60)
	if n := s.m.Counts()[Processing]; n != 60 {
		t.Errorf("%d of 60 workers have a task", n)
	}
}

// Messages list at most 20 holders per key, whereas WhoHas returns all of them.
func TestPlacement_LimitsListedHolders(t *testing.T) {
	s := newScript(t)
	u := UpdateData{Client: "c", WhoHas: wire.KeyAddresses{{Key: wire.StrKey("d")}}}
	for i := range 30 {
		a := fmt.Sprint("w", i)
		s.join(a)
		u.WhoHas[0].Addresses = append(u.WhoHas[0].Addresses, a)
	}
	s.do(u)

	seen := map[string]bool{}
	for _, a := range s.m.tasks.Get(ks("d")[0]).addresses() {
		seen[a] = true
	}
	if len(seen) != maxAddresses {
		t.Errorf("%d holders are told", len(seen))
	}
}

// An overflowing sum would turn negative and appear small.
func TestPlacement_ClampsSizes(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{Address: "w", Status: "running", MemoryLimit: 1000})
	for _, k := range []string{"a", "b", "d"} {
		s.data(k, "w", math.MaxInt64)
	}

	s.submit("x", "x<-a,b,d")
	s.states("x erred")
	if i, _ := s.m.Worker("w"); i.Nbytes != 3*maxNbytes {
		t.Errorf("w holds %d bytes", i.Nbytes)
	}
}

// The occupancy of tasks assigned before their prefix had a measured duration is
// corrected once it has one.
func TestOccupancy_FirstMeasurements(t *testing.T) {
	s := newScript(t, func(c *Config) { c.WorkerSaturation = math.Inf(1) })
	s.join("w")
	s.submit("x-1 x-2 x-3 x-4 x-5", "x-1", "x-2", "x-3", "x-4", "x-5")

	for i, want := range []float64{2.5, 4, 1.5} { // per task: 0.5s assumed, then 1s measured, then the mean of 1s and 0s
		if i > 0 {
			s.timed("w", fmt.Sprint("x-", i), time.Duration(2-i)*time.Second)
		}
		if o := s.m.TotalOccupancy(); math.Abs(o-want) > 1e-9 {
			t.Errorf("after %d tasks the occupancy is %v s, want %v", i, o, want)
		}
	}
}

func TestOccupancy_GrowsWithHeartbeats(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", "x")

	beat := func(d float64) {
		s.do(Heartbeat{
			Address:   "w",
			Executing: []KeyDuration{{Key: wire.StrKey("x"), Seconds: d}, {Key: wire.StrKey("nobody"), Seconds: 9}},
		})
	}

	occupancy := func() float64 {
		i, _ := s.m.Worker("w")
		return i.Occupancy
	}

	beat(0.1)
	if o := occupancy(); o != 0.5 {
		t.Errorf("occupancy %v after 0.1 s of an expected 0.5 s", o)
	}

	beat(3)
	if o := occupancy(); o != 6 {
		t.Errorf("occupancy %v after 3 s, want twice that", o)
	}

	for _, bad := range []float64{nan, inf, -inf, -1} {
		beat(bad)
		if o := occupancy(); o != 6 {
			t.Errorf("occupancy %v after a report of %v s", o, bad)
		}
	}

	s.finish("w", "x")
	if o := occupancy(); o != 0 {
		t.Errorf("occupancy %v without tasks", o)
	}
}

func TestOccupancy_IgnoresInvalidDurations(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.many("x", 4)

	for i, stop := range []float64{inf, nan, -5, 3} {
		k := wire.StrKey(fmt.Sprint("x-", i))
		s.do(TaskFinished{Worker: "w", TaskFinished: &wire.TaskFinished{
			Key:        k,
			Nbytes:     -1,
			StartStops: []wire.StartStop{{Action: "transfer", Start: 0, Stop: 50}, {Action: "compute", Start: 1, Stop: stop}},
		}})
	}

	p := s.m.Prefixes()[0]
	if p.MeanDuration != 2*time.Second || p.MaxDuration != 2*time.Second || p.ComputeTotal != 2*time.Second || p.MeanNbytes != 0 {
		t.Errorf("learned %+v", p)
	}
}

func TestBandwidth_Mean(t *testing.T) {
	for name, c := range map[string]struct {
		workers  []string
		measured []float64
		want     float64
	}{
		"one worker is believed at once": {[]string{"w"}, []float64{3e6}, 3e6},
		"two count half each":            {[]string{"w", "v"}, []float64{200e6, 50e6}, 100e6},
		"nothing measured":               {[]string{"w"}, []float64{0}, 100e6},
		"absurd":                         {[]string{"w"}, []float64{-1, nan, inf, -inf, 1e300, 0.5}, 100e6},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			s.join(c.workers...)
			for _, b := range c.measured {
				s.do(Heartbeat{Address: "w", Metrics: wire.Metrics{Bandwidth: b}})
			}
			if got := s.m.Bandwidth(); math.Abs(got-c.want) > 1 {
				t.Errorf("%v bytes/s, want %v", got, c.want)
			}
		})
	}
}

// On a slow network, tasks go to the worker that holds their inputs.
func TestPlacement_UsesBandwidth(t *testing.T) {
	for name, c := range map[string]struct {
		bandwidth float64
		want      string
	}{"fast": {1e9, "v"}, "slow": {1e6, "w"}} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, sendAll)
			s.join("w", "v")

			s.do(UpdateData{
				Client: "c",
				WhoHas: wire.KeyAddresses{{Key: ks("in")[0], Addresses: []string{"w"}}},
				Nbytes: wire.KeySizes{{Key: ks("in")[0], Nbytes: 10e6}},
			})

			for range 2 {
				s.do(Heartbeat{Address: "w", Metrics: wire.Metrics{Bandwidth: c.bandwidth}})
				s.do(Heartbeat{Address: "v", Metrics: wire.Metrics{Bandwidth: c.bandwidth}})
			}

			s.submit("a x", onWorker("a", "w"), "x<-in")
			if got := s.where("x"); got != c.want {
				t.Errorf("x is on %s, want %s", got, c.want)
			}
		})
	}
}
