package state

import (
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// rebindable returns a script in which the client a runs the task long on one of the three threads of w.
func rebindable(t *testing.T) *script {
	w := boundTo("a", unbound("w"))
	w.NThreads = 3
	w.Versions = pythonVersions("3.11")

	s := newScript(t)
	s.do(w)
	s.senders("a")
	s.submitAs("a", "long", "long")
	s.wait(minRebindingTime)
	s.skip()
	return s
}

// editAndSubmit moves the client a to the environment b, and submits the task next there.
func (s *script) editAndSubmit() {
	s.do(movedTo("b"))
	s.submitAs("a", "next", "next")
}

func TestRebind_RunningTaskContinues(t *testing.T) {
	s := rebindable(t)
	s.editAndSubmit()
	s.expect("w: *wire.RebindEnvironment", "w: give up long")

	s.do(ReportBinding{Worker: "w", Binding: "b"})
	s.bindings("b>")
	s.states("long processing", "next processing")
}

func TestRebind_EarlierVersionWaitsForNewerTasks(t *testing.T) {
	s := rebindable(t)
	s.editAndSubmit()
	s.do(ReportBinding{Worker: "w", Binding: "b"})

	g := graph("earlier", "earlier")
	g.Client = "a"
	g.Binding = "a"
	s.do(g)

	rebind := &s.m.workers.byAddress["w"].python.rebind
	s.wait(minBindingTime + time.Second)
	if slices.Contains(rebind.running, wire.StrKey("next")) {
		t.Fatal("the worker was asked to return to the earlier code while a newer task ran")
	}

	s.finish("w", "next")
	s.wait(time.Second)
	s.bindings("b>a")
	s.do(ReportBinding{Worker: "w", Binding: "a"})
	s.states("long processing", "earlier processing")
}

func TestRebind_DeclinedWorkerIsReplaced(t *testing.T) {
	s := rebindable(t)
	s.editAndSubmit()
	s.do(ReportBinding{Worker: "w", Binding: "a", Declined: "b", Refusal: "it has imported module pricing"})
	s.contains(s.waitsFor(WaitEdit).Reason, "module pricing", "long")

	s.finish("w", "long")
	s.wait(time.Second)
	if !s.m.IsSwitching("w") {
		t.Error("the worker is not being replaced")
	}
}

func TestRebind_UnresponsiveWorkerIsReplaced(t *testing.T) {
	s := rebindable(t)
	s.finish("w", "long")
	s.editAndSubmit()

	s.wait(minCordonTime + time.Second)
	if !s.m.IsSwitching("w") {
		t.Error("the worker is not being replaced")
	}
}

func TestRebind_NeverBetweenPrograms(t *testing.T) {
	s := rebindable(t)
	s.senders("b")
	s.submitAs("b", "next", "next")
	s.bindings("a>")

	s = rebindable(t)
	s.do(AddClient{ID: "other", Python: movedTo("a").Python})
	s.editAndSubmit()
	s.bindings("a>")
}
