package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// onlyCopy returns a cluster in which u has the only copy of x.
func onlyCopy(t *testing.T, others ...string) *script {
	t.Helper()

	s := newScript(t)
	s.do(gdaskProcess("u", statusRunning))
	s.join(others...)
	s.scatter("c", "u", "x")
	s.skip()
	return s
}

func gdaskProcess(address, status string) AddWorker {
	return AddWorker{Address: address, ServerID: address, Nanny: "nanny-" + address, NThreads: 1, Status: status, Capabilities: Capabilities{GDask: true}}
}

// drain starts operation 1, which drains u for a minute.
func (s *script) drain(r Retire) {
	s.t.Helper()
	r.ID = 1
	r.Address = "u"
	r.Timeout = time.Minute
	s.do(r)
}

func (s *script) wantDone(want string) {
	s.t.Helper()
	if got := s.done(); got != want {
		s.t.Fatalf("the finished operations are %q, want %q", got, want)
	}
}

// wantFetches is like expect, but ignores all other messages.
func (s *script) wantFetches(want ...string) {
	s.t.Helper()
	s.lines = slices.DeleteFunc(s.lines, func(line string) bool { return !strings.Contains(line, ": fetch") })
	s.expect(want...)
}

func TestRetire_DistrustsAbsentHolder(t *testing.T) {
	for wait, want := range map[time.Duration]string{maxPauseWait: "1 no-recipients x", 2 * time.Minute: "1 timeout x"} {
		s := onlyCopy(t, "v")
		s.replica("v", "x")
		s.do(SetAbsent{Address: "v", Absent: true})
		s.drain(Retire{})
		s.wantDone("")

		s.wait(wait)
		s.wantDone(want)
	}
}

func TestRetire_SparesOtherProcessAtAddress(t *testing.T) {
	s := onlyCopy(t, "v")
	s.drain(Retire{})

	// In a large cluster, both can happen before the drain's next check.
	other := gdaskProcess("u", statusRunning)
	other.ServerID = "other"
	s.do(OperationGroup{RemoveWorker{Address: "u"}, other})
	s.wantDone("1 gone x")
	s.wantLifecycle("u", Connected, Running)
}

func TestRetire_NewRegistration(t *testing.T) {
	again := gdaskProcess("u", statusPaused)
	again.Rejoins = true
	again.Held = wire.KeySizes{{Key: wire.StrKey("x"), Nbytes: 8}}

	s := onlyCopy(t, "v")
	s.drain(Retire{})
	s.do(again)
	s.do(CancelOperation{ID: 1})
	s.wantLifecycle("u", Connected, Paused)

	s = onlyCopy(t, "v")
	s.drain(Retire{Replaced: true})
	s.do(again)
	s.wantDone("1 gone")
}

// expireOperations is the part of a tick that ends operations.
type expireOperations struct{}

func (expireOperations) apply(m *Machine) { m.operations.timeOut() }

func TestRetire_EndsBeforeRemovalIsChecked(t *testing.T) {
	for _, end := range []Event{CancelOperation{ID: 1}, expireOperations{}} {
		s := onlyCopy(t, "v")
		s.drain(Retire{})
		s.now = s.now.Add(2 * time.Minute)
		s.do(OperationGroup{RemoveWorker{Address: "u"}, end})
		s.wantDone("1 gone x")
	}
}

func TestRetire_ActorIsNoResult(t *testing.T) {
	for _, r := range []Retire{{Leaves: true}, {Replaced: true}, {AbandonsWork: true}} {
		s := onlyCopy(t)
		s.submit("a", actorDef("a"))
		s.finish("u", "a")
		s.join("v")
		s.drain(r)
		s.wantDone("")

		s.lose("u")
		s.wantDone("1 gone x")
	}
}

func TestRetire_ResumeOnlyFinishedDrain(t *testing.T) {
	s := onlyCopy(t, "v")
	s.drain(Retire{})
	s.do(ResumeRetired{Address: "nobody"})
	s.do(ResumeRetired{Address: "u"})
	s.wantLifecycle("u", Connected, Draining)

	s.replica("v", "x")
	s.do(ResumeRetired{Address: "u"})
	s.wantLifecycle("u", Connected, Running)

	s.status("u", statusPaused)
	s.do(ResumeRetired{Address: "u"})
	s.wantLifecycle("u", Connected, Paused)
}

func TestRetire_ReplacementLeavesStatusToWorker(t *testing.T) {
	s := onlyCopy(t, "v")
	s.drain(Retire{Replaced: true})
	s.status("u", statusPaused)
	s.do(CancelOperation{ID: 1})
	s.do(CancelReplacement{Address: "u"})
	s.wantLifecycle("u", Connected, Paused)

	s = newScript(t)
	s.drain(Retire{Replaced: true})
	s.wantDone("1 gone")
}

func TestRetire_WaitsForTasks(t *testing.T) {
	for name, tt := range map[string]struct {
		retire                    Retire
		status, atOnce, atTimeout string
	}{
		"plain":               {Retire{}, statusPaused, "", "1 OK"},
		"abandoned":           {Retire{AbandonsWork: true}, statusRunning, "1 OK", ""},
		"replaced":            {Retire{Replaced: true}, statusRunning, "", "1 OK"},
		"replaced and paused": {Retire{Replaced: true}, statusPaused, "1 OK", ""},
		"late switch":         {Retire{Replaced: true, Binding: "b"}, statusRunning, "1 no-recipients", ""},
		"rescue in a switch":  {Retire{Replaced: true, Binding: "b", Leaves: true}, statusRunning, "", "1 OK"},
		"no switch":           {Retire{Binding: "b"}, statusRunning, "", "1 OK"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			s.join("u")
			s.submit("a", "a")
			s.status("u", tt.status)
			s.drain(tt.retire)
			s.wantDone(tt.atOnce)

			s.wait(2 * time.Minute)
			s.wantDone(tt.atTimeout)
		})
	}
}

func TestRetire_OnlyReplacementSkipsTasksOfPausedWorker(t *testing.T) {
	s := newScript(t)
	s.join("u")
	s.submit("a", "a")
	s.drain(Retire{})
	s.do(Retire{ID: 2, Address: "u", Replaced: true, Timeout: time.Minute})
	s.status("u", statusPaused)
	s.wantDone("2 OK")
}

func TestRetire_SwitchKeepsBusyWorker(t *testing.T) {
	s := onlyCopy(t, "v")
	s.replica("v", "x")
	s.submit("a", onWorker("a", "u"))
	s.drain(Retire{Replaced: true})
	s.m.workers.byAddress["u"].drain.replacement = replacedForSwitch
	s.wait(2 * time.Minute)
	s.wantDone("1 timeout")

	s = withSuccessor(t)
	s.m.workers.byAddress["u"].drain.replacement = replacedForSwitch
	s.release("x")
	s.wait(2 * time.Minute)
	s.wantDone("1 OK")
}

func TestRetire_OnlyCopyingExtendsTimeout(t *testing.T) {
	s := onlyCopy(t, "v")
	s.submit("a", onWorker("a<-x", "u"))
	s.drain(Retire{WhileCopying: true})
	s.replica("v", "x")
	s.wait(2 * time.Minute)
	s.wantDone("1 OK")

	s = onlyCopy(t, "v")
	s.scatter("c", "u", "y")
	s.drain(Retire{})
	s.replica("v", "x")
	s.wait(2 * time.Minute)
	s.wantDone("1 timeout y")
}

func TestRetire_HandlesEachResultPromptly(t *testing.T) {
	s := onlyCopy(t, "v")
	s.scatter("c", "u", "y")
	s.drain(Retire{})
	s.skip()
	s.replica("v", "x")
	s.expect("u: drop x")

	s.scatter("c", "u", "late")
	s.wait(time.Second)
	s.wantFetches("v: fetch late=[u]")
}

func TestRetire_RequestsMoreBeforeAllHaveArrived(t *testing.T) {
	s := newScript(t, func(c *Config) { c.Validate = false })
	s.join("u", "v")
	var keys []string
	for i := range maxPendingReplicas + 1 {
		keys = append(keys, fmt.Sprint(i))
	}
	s.scatter("c", "u", keys...)
	s.drain(Retire{})
	s.skip()

	s.replica("v", keys[2:]...)
	s.wantFetches("v: fetch 0=[u]")
}

func TestRetire_LeavingWorkerFinishesTasksFirst(t *testing.T) {
	s := onlyCopy(t)
	s.submit("a", "a")
	s.drain(Retire{Leaves: true})
	s.wantDone("")

	s.fail("u", "a")
	s.wait(time.Second)
	s.wantDone("1 no-recipients x")
}

func TestRetire_EachPauseGetsFullWait(t *testing.T) {
	s := onlyCopy(t, "v")
	s.submit("a", onWorker("a", "u"))
	s.status("v", statusPaused)
	s.drain(Retire{})
	s.status("v", statusRunning)
	s.replica("v", "x")
	s.wait(maxPauseWait)

	s.status("v", statusPaused)
	s.finish("u", "a")
	s.wantDone("")
}

// withSuccessor is like onlyCopy, but u is being replaced by u2, which is starting.
func withSuccessor(t *testing.T) *script {
	t.Helper()

	s := onlyCopy(t)
	s.drain(Retire{Replaced: true})
	s.wantDone("1 no-recipients x")

	successor := gdaskProcess("u2", statusInit)
	successor.Nanny = "nanny-u"
	s.do(successor)
	s.drain(Retire{Replaced: true})
	s.wantDone("")
	return s
}

func TestRetire_Successor(t *testing.T) {
	s := withSuccessor(t)
	s.status("u2", statusPaused)
	s.wantFetches("u2: fetch x=[u]")
	s.join("v")
	s.wait(time.Second)
	s.wantFetches()

	s = withSuccessor(t)
	s.status("u2", "closing")
	s.wantDone("1 no-recipients x")

	for _, readers := range [][]string{{"u2"}, make([]string, maxFailedReaders)} {
		s = withSuccessor(t)
		x := s.m.tasks.Get(wire.StrKey("x"))
		x.set(flagUnreadable)
		x.rareFields().unreadableOn = readers
		s.m.tasks.unreadable++

		s.status("u2", statusRunning)
		s.wantDone("1 no-recipients x")
	}
}

func TestRetire_KeepsRecipient(t *testing.T) {
	for r, status := range map[Retire]string{
		{}:                             statusPaused,
		{Replaced: true, Leaves: true}: statusPaused,
		{Replaced: true}:               statusRunning,
	} {
		s := onlyCopy(t, "v")
		s.drain(r)
		s.wantFetches("v: fetch x=[u]")
		s.status("v", status)
		s.join("w")

		// Another worker's replacement must not cancel the request either.
		s.join("other")
		s.do(Retire{ID: 2, Address: "other", Replaced: true})
		s.wantFetches()
		s.wantDone("2 OK")
	}
}

func TestRetire_ChoosesPausedRecipient(t *testing.T) {
	paused := func(address string) AddWorker {
		w := gdaskProcess(address, statusPaused)
		w.MemoryLimit = 1 << 30
		return w
	}

	for name, disqualify := range map[string]func(*script){
		"full":     func(s *script) { s.use("v", 1<<30) },
		"absent":   func(s *script) { s.do(SetAbsent{Address: "v", Absent: true}) },
		"replaced": func(s *script) { s.do(Retire{ID: 2, Address: "v", Replaced: true}) },
		"Dask": func(s *script) {
			s.leave("v")
			s.do(AddWorker{Address: "v", NThreads: 1, Status: statusPaused})
		},
		"cannot read it": func(s *script) {
			x := s.m.tasks.Get(wire.StrKey("x"))
			x.set(flagUnreadable)
			x.rareFields().unreadableOn = []string{"v"}
			s.m.tasks.unreadable++
		},
		"large value": func(s *script) {
			s.release("x")
			s.data("x", "u", maxSavedByPaused+1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := onlyCopy(t)
			s.do(paused("v"))
			disqualify(s)
			s.drain(Retire{Leaves: true})
			s.wantFetches()

			s.wait(maxPauseWait)
			s.contains(s.done(), "1 no-recipients x")
		})
	}

	s := onlyCopy(t)
	s.scatter("c", "u", "y")
	s.do(paused("v"))
	s.do(paused("w"))
	s.drain(Retire{Leaves: true})
	s.wantFetches("v: fetch y=[u]", "w: fetch x=[u]")

	// A replacement does not wait for paused workers, unless one is fetching.
	s = onlyCopy(t)
	s.do(paused("v"))
	s.drain(Retire{Leaves: true, Replaced: true})
	s.wantDone("")
}
