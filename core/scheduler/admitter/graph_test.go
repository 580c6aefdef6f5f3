package admitter

import (
	"math"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/wire"
)

// groupsSeen returns the groups that a plugin is shown for a graph.
func groupsSeen(t *testing.T, defs ...wire.TaskDef) (groups []*admission.Group) {
	t.Helper()
	p, _ := peerOf(changing("spy", func(g *admission.Group) { groups = append(groups, g) }))
	admit(t, p, defs)
	return groups
}

func TestGroups_SeparateTasksThatDiffer(t *testing.T) {
	team := map[string]any{"team": "a"}
	for name, change := range map[string]func(*wire.TaskDef){
		"prefix":                   func(d *wire.TaskDef) { d.Key = wire.StrKey("load-1") },
		"steps":                    func(d *wire.TaskDef) { d.Steps = nil },
		"runtime":                  func(d *wire.TaskDef) { d.Runtime = "go" },
		"actor":                    func(d *wire.TaskDef) { d.Actor = true },
		"priority":                 func(d *wire.TaskDef) { d.Priority = 1 },
		"retries":                  func(d *wire.TaskDef) { d.Retries = 1 },
		"time limit":               func(d *wire.TaskDef) { d.Timeout = 1 },
		"workers":                  func(d *wire.TaskDef) { d.Workers = []string{"b"} },
		"other workers":            func(d *wire.TaskDef) { d.AllowOther = true },
		"resource":                 func(d *wire.TaskDef) { d.Resources = wire.Resources{"TPU": 1} },
		"amount":                   func(d *wire.TaskDef) { d.Resources = wire.Resources{"GPU": 8} },
		"annotations":              func(d *wire.TaskDef) { d.Annotations, _ = wire.OpaqueOf(team) },
		"annotations by reference": func(d *wire.TaskDef) { d.Annotations.Ref = team },
	} {
		defs := tasks(4, "train")
		for i := range defs {
			defs[i].Steps = []string{"load", "train"}
			defs[i].Workers = []string{"a"}
			defs[i].Resources = wire.Resources{"GPU": 1}
		}
		change(&defs[1])

		var counts []int
		for _, g := range groupsSeen(t, defs...) {
			counts = append(counts, g.Count)
		}
		if !slices.Equal(counts, []int{3, 1}) {
			t.Errorf("%s: the groups have %v tasks, want 3 and 1", name, counts)
		}
	}
}

func TestGroups_ShowEffectiveSettings(t *testing.T) {
	for seconds, want := range map[float64]time.Duration{-1: 0, 0: 0, 1e-12: 1, 2: 2 * time.Second, 1e30: maxSeconds * time.Second} {
		d := wire.TaskDef{Key: wire.StrKey("sum-1"), Steps: []string{"load-1", "sum-2"}, Timeout: seconds, Priority: math.NaN()}
		g := groupsSeen(t, d)[0]
		if g.TimeLimit != want || g.Priority != 0 || g.Runtime != "python" || !slices.Equal(g.Steps, []string{"load", "sum"}) {
			t.Errorf("with a timeout of %v s: got %+v", seconds, g)
		}
	}
}

func TestGroups_MergePrioritiesOnlyAboveTheLimit(t *testing.T) {
	defs := tasks(admission.MaxGroups+1, "train")
	for i := range defs {
		defs[i].Priority = float64(i)
	}
	defs[1].Priority = 5000

	if groups := groupsSeen(t, defs[1:]...); len(groups) != admission.MaxGroups {
		t.Errorf("at the limit: got %d groups", len(groups))
	}
	if groups := groupsSeen(t, defs...); len(groups) != 1 || groups[0].Priority != 5000 {
		t.Errorf("above the limit: got %d groups, starting with %+v", len(groups), groups[0])
	}

	p, _ := peerOf(changing("raise", func(g *admission.Group) { g.Priority += 10 }))
	for i, d := range admit(t, p, defs) {
		if d.Priority != defs[i].Priority+10 {
			t.Fatalf("priority %v was raised to %v", defs[i].Priority, d.Priority)
		}
	}
}

func TestGraph_ChangeKeepsOtherSettings(t *testing.T) {
	defs := tasks(1, "train")
	defs[0].Timeout = 1e30
	defs[0].Priority = math.Inf(1)
	defs[0].Annotations, _ = wire.OpaqueOf(map[string]any{"team": "a"})

	p, _ := peerOf(changing("retry", func(g *admission.Group) { g.Retries = 1 }))
	d := admit(t, p, defs)[0]

	want := map[string]any{"team": "a", "gdask_admission": "admission plugin retry changed retries from 0 to 1"}
	if got := annotationsOf(d.Annotations); d.Timeout != 1e30 || !math.IsInf(d.Priority, 1) || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v with the annotations %v", d, got)
	}
}

func TestGraph_AvoidsCopies(t *testing.T) {
	defs := tasks(1000, "train")
	p, _ := peerOf(changing("accept", func(*admission.Group) {}))
	if admitted := admit(t, p, defs); &admitted[0] != &defs[0] {
		t.Error("an unchanged graph was copied")
	}

	p, _ = peerOf(changing("retry", func(g *admission.Group) { g.Retries = 1 }))
	if admitted := admit(t, p, defs); admitted[999].Annotations.IsNil() {
		t.Error("a changed task has no note")
	}
	if n := testing.AllocsPerRun(1, func() { admit(t, p, defs) }); n >= 1000 {
		t.Errorf("changing 1000 similar tasks took %v allocations", n)
	}
}
