package state

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// corruptions lists ways to corrupt a machine, each with the violation that the checks must report.
var corruptions = map[string]struct {
	corrupt func(m *Machine, t func(key string) *task)
	want    string
}{
	"a wrong state count":                 {func(m *Machine, _ func(string) *task) { m.tasks.counts[Memory]++ }, "incorrect task count for state memory"},
	"a wrong count of tasks with waiters": {func(m *Machine, _ func(string) *task) { m.tasks.needed++ }, "tasks with waiters"},
	"a task under another key":            {func(_ *Machine, t func(string) *task) { t("mem").key = t("run").key }, "a different key"},
	"a wrong number of waiters":           {func(_ *Machine, t func(string) *task) { t("run").waiters-- }, "incorrect waiter count"},
	"a wrong assignment":                  {func(_ *Machine, t func(string) *task) { t("run").processingOn = nil }, "inconsistent with the worker assignment"},
	"a lost holder": {
		func(_ *Machine, t func(string) *task) { t("mem").whoHas = referenceSet[*worker]{} },
		"inconsistent with the replicas",
	},
	"waiting for too many":                   {func(_ *Machine, t func(string) *task) { t("wait").waitingOn++ }, "incorrect count of missing dependencies"},
	"an erred task without cause":            {func(_ *Machine, t func(string) *task) { t("err").rare.cause = nil }, "without a cause"},
	"a recommendation that was not followed": {func(_ *Machine, t func(string) *task) { t("mem").recommended = Released }, "recommendation"},
	"long-running in memory":                 {func(_ *Machine, t func(string) *task) { t("mem").set(flagSeceded) }, "long-running"},
	"a needed task that is released": {func(m *Machine, t func(string) *task) {
		m.placement.removeFromQueue(t("queue"))
		m.setState(t("queue"), Released)
	}, "needed but not computed"},
	"a waiting task that nobody needs": {func(m *Machine, t func(string) *task) { m.clients.byID["c"].removeWant(t("wait")) }, "but not needed"},
	"a task that nothing refers to":    {func(m *Machine, t func(string) *task) { m.clients.byID["c"].removeWant(t("err")) }, "but unreferenced"},
	"a result that nobody needs": {func(m *Machine, t func(string) *task) {
		m.clients.byID["c"].removeWant(t("mem"))
	}, "result is in memory but not needed"},
	"data that is erred":        {func(_ *Machine, t func(string) *task) { t("err").clear(flagRunSpec) }, "data is erred"},
	"a task that can never run": {func(_ *Machine, t func(string) *task) { t("wait").set(flagLostDependencies) }, "never run"},
	"a dependency without its opposite": {func(_ *Machine, t func(string) *task) {
		t("run").dependents = nil
		t("run").waiters = 0
	}, "no reverse edge"},
	"a dependent without its opposite": {func(_ *Machine, t func(string) *task) {
		t("wait").dependencies = nil
		t("wait").waitingOn = 0
	}, "no reverse edge"},
	"an unknown dependency":               {func(m *Machine, t func(string) *task) { m.tasks.Remove(t("run")) }, "depends on an unknown task"},
	"a wrong index of a holder":           {func(_ *Machine, t func(string) *task) { t("mem").whoHas.first.index = 7 }, "hasWhat index on w"},
	"a wrong index of a client":           {func(_ *Machine, t func(string) *task) { t("mem").whoWants.first.index = 77 }, "in c.wantsWhat"},
	"a client that wants another task":    {func(m *Machine, t func(string) *task) { m.clients.byID["c"].wantsWhat[0] = t("run") }, "in c.wantsWhat"},
	"a wrong group sum":                   {func(_ *Machine, t func(string) *task) { t("mem").group.nbytes++ }, "tasks: incorrect totals for task group mem"},
	"a wrong prefix count":                {func(_ *Machine, t func(string) *task) { t("mem").prefix.counts[Erred]++ }, "prefix mem"},
	"a wrong count of restrictions":       {func(_ *Machine, t func(string) *task) { t("mem").restrictions.tasks++ }, "restrictions python"},
	"an empty group":                      {func(m *Machine, _ func(string) *task) { m.tasks.groups["z"] = &group{} }, "empty task group"},
	"a wrong number of threads":           {func(m *Machine, _ func(string) *task) { m.workers.threads++ }, "worker or thread count"},
	"a worker that is not listed by name": {func(m *Machine, _ func(string) *task) { delete(m.workers.byName, "w") }, "address or name"},
	"a wrong index of a task":             {func(_ *Machine, t func(string) *task) { t("run").processingIndex++ }, "processing index on w"},
	"workers: wrong bytes":                {func(m *Machine, _ func(string) *task) { m.workers.byAddress["w"].nbytes-- }, "workers: incorrect byte"},
	"a wrong seceded count":               {func(m *Machine, _ func(string) *task) { m.workers.byAddress["w"].seceded-- }, "long-running task count on w"},
	"wrong occupancy":                     {func(m *Machine, _ func(string) *task) { m.workers.byAddress["w"].occupancy += 0.1 }, "occupancy"},
	"occupancy that is not a number": {func(m *Machine, _ func(string) *task) {
		m.workers.byAddress["w"].occupancy = nan
	}, "occupancy"},
	"wrong pipelined work": {func(m *Machine, _ func(string) *task) { m.workers.byAddress["w"].pipelinedSeconds = 1 }, "occupancy"},
	"wrong resources": {func(m *Machine, _ func(string) *task) {
		m.workers.byAddress["w"].usedResources = map[string]float64{"GPU": 1}
	}, "resource usage"},
	"a paused worker that is available": {func(m *Machine, _ func(string) *task) { m.workers.byAddress["v"].duty = Paused }, "availability list"},
	"a wrong index of an available worker": {func(m *Machine, _ func(string) *task) {
		m.workers.available[withIdleThread][0].availability.index++
	}, "availability index"},
	"a queue listed twice": {func(m *Machine, _ func(string) *task) {
		m.placement.queues = append(m.placement.queues, m.placement.queues[0])
	}, "listed twice"},
	"a queue not listed":             {func(m *Machine, _ func(string) *task) { m.placement.queues = nil }, "inconsistent with the queues"},
	"a lost queued task":             {func(_ *Machine, t func(string) *task) { t("queue").stamp = 0 }, "queue length"},
	"an unrunnable task in no queue": {func(m *Machine, t func(string) *task) { m.placement.unrunnable.remove(t("park")) }, "inconsistent with the queues"},
	"an unrunnable task that a worker can run": {func(_ *Machine, t func(string) *task) {
		t("park").restrictions.runtime = pythonRuntime
		t("park").restrictions.checkedVersion = 0
	}, "but a worker can run it"},
	"a steal of a task that is not processing": {func(m *Machine, t func(string) *task) {
		m.stealing.inFlight[t("queue")] = &steal{victim: m.workers.byAddress["w"], thief: m.workers.byAddress["v"]}
	}, "stealing: task is not assigned to the victim"},
	"a steal of a long-running task": {func(m *Machine, t func(string) *task) {
		m.stealing.inFlight[t("long")] = &steal{victim: m.workers.byAddress["w"], thief: m.workers.byAddress["v"]}
	}, "being stolen but is not stealable"},
	"a steal without a request": {func(_ *Machine, t func(string) *task) { t("run").set(flagStealing) }, "without a request"},
	"a wrong number of steals":  {func(m *Machine, _ func(string) *task) { m.workers.byAddress["w"].steals.incoming++ }, "incorrect steal totals"},
	"wrong seconds of steals":   {func(m *Machine, _ func(string) *task) { m.workers.byAddress["w"].steals.seconds = 1 }, "incorrect steal totals"},
	"a queued task beside an idle worker": {func(m *Machine, _ func(string) *task) {
		m.workers.byAddress["w"].slots++
		m.placement.updateAvailability(m.workers.byAddress["w"])
	}, "could start it"},
}

// Other tests rely on Config.Validate, so the checks themselves must be tested.
func TestCheck_DetectsCorruption(t *testing.T) {
	for name, c := range corruptions {
		t.Run(name, func(t *testing.T) {
			s := populated(t)
			c.corrupt(s.m, func(k string) *task { return s.m.tasks.Get(wire.StrKey(k)) })
			s.m.validate()
			if said := fmt.Sprint(s.m.output.Errors); !strings.Contains(said, c.want) {
				t.Errorf("found %q, want %q", said, c.want)
			}
		})
	}
}

// populated returns a machine with one task in each state. Each key is named after its state.
func populated(t *testing.T) *script {
	s := newScript(t, noFailFast)
	s.do(AddWorker{Address: "w", Status: "running", Resources: map[string]float64{"GPU": 4}})
	s.submit("mem", "mem")
	s.finish("w", "mem")
	s.submit("err", "err")
	s.fail("w", "err")
	s.submit("long", "long")
	s.secede("w", "long")
	s.submit("run wait queue park", "run", "wait<-run", "queue", goDef("park"))
	s.states("mem memory", "err erred", "long processing", "run processing", "wait waiting", "queue queued", "park no-worker")
	s.do(AddWorker{Address: "v", Status: "running", Runtimes: []string{"rust"}}) // available
	return s
}

func TestCheck_LimitsDefects(t *testing.T) {
	m := New(DefaultConfig())
	for range 1000 {
		m.reportInvariantViolation("wrong", "k")
	}
	if n := len(m.Drain().Errors); n != 100 {
		t.Errorf("%d defects", n)
	}
}

func TestCheck_UndeclaredTransition(t *testing.T) {
	s := populated(t)
	s.m.transition(s.m.tasks.Get(wire.StrKey("mem")), NoWorker)
	s.m.transition(s.m.tasks.Get(wire.StrKey("mem")), Memory) // already in memory
	if e := s.m.Drain().Errors; len(e) != 1 ||
		!strings.Contains(e[0].String(), "impossible transition from memory to no-worker: mem") {
		t.Errorf("said %q", e)
	}
}
