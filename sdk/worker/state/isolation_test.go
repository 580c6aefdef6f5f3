package state

import (
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func suspect(k int) *wire.ComputeTask {
	msg := task(k, float64(k))
	msg.RunID = int64(k)
	msg.Isolation = &wire.Isolation{Seconds: 10}
	return msg
}

// confirm checks that o announces want instead of starting a task, and that one task starts after the confirmation.
func confirm(t *testing.T, m *Machine, o Output, want wire.Isolated) {
	t.Helper()
	got := sent[*wire.Isolated](t, o)
	if *got != want || len(o.Execute)+len(o.Rejoined) > 0 {
		t.Fatalf("announced %+v, want %+v; output: %+v", got, want, o)
	}

	o = apply(t, m, got)
	if len(o.Execute)+len(o.Rejoined) != 1 {
		t.Fatalf("%d tasks start and %d rejoin, want one in all", len(o.Execute), len(o.Rejoined))
	}
}

func TestIsolation_RunsSuspectsInTurn(t *testing.T) {
	m := New(Config{NThreads: 4})
	for _, msg := range []*wire.ComputeTask{task(1, 1), suspect(3), suspect(4), task(2, 2)} {
		apply(t, m, msg)
	}

	confirm(t, m, apply(t, m, &Done{Key: key(1)}), wire.Isolated{Key: key(3), RunID: 3})
	confirm(t, m, apply(t, m, &Secede{Key: key(3)}), wire.Isolated{Key: key(4), RunID: 4, Seceded: true})
	apply(t, m, &Rejoin{Key: key(3)})
	confirm(t, m, apply(t, m, &Done{Key: key(4)}), wire.Isolated{Key: key(3), RunID: 3})
	confirm(t, m, apply(t, m, &Done{Key: key(3)}), wire.Isolated{})
}

func TestIsolation_LimitsWaits(t *testing.T) {
	m := New(Config{NThreads: 4})
	confirm(t, m, apply(t, m, suspect(1)), wire.Isolated{Key: key(1), RunID: 1})
	apply(t, m, suspect(2))
	m.SetNow(int64(10 * time.Second))
	confirm(t, m, apply(t, m, FindMissing{}), wire.Isolated{})

	if o := apply(t, m, suspect(3)); len(o.Execute) > 0 {
		t.Fatal("a new suspect does not wait for its neighbors")
	}
	m.SetNow(int64(20 * time.Second))
	if o := apply(t, m, FindMissing{}); len(o.Execute) != 1 {
		t.Fatal("a suspect waits for longer than its turn")
	}
}

func TestIsolation_IgnoresOtherPrograms(t *testing.T) {
	m := New(Config{NThreads: 4})
	apply(t, m, task(1, 1))

	hosted := suspect(2)
	hosted.Program = "p"
	hosted.Isolation.ProgramOnly = true
	confirm(t, m, apply(t, m, hosted), wire.Isolated{Key: key(2), RunID: 2, OtherPrograms: true})
}
