package state

import (
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// inGeneration makes a task and its inputs belong to another generation.
func inGeneration(generation int64, m *wire.ComputeTask) *wire.ComputeTask {
	m.Generation = generation
	m.InputGenerations = slices.Repeat([]int64{generation}, len(m.WhoHas))
	return m
}

func TestGeneration_EarlierLifeDoesNotAnswer(t *testing.T) {
	cancelledRun := []Event{task(1, 0), &wire.FreeKeys{Keys: keys(1)}}
	transfer := []Event{task(8, 0, at(1, peerA)), &wire.FreeKeys{Keys: keys(8)}}
	replica := []Event{&wire.AcquireReplicas{WhoHas: wire.KeyAddresses{at(1, peerA)}, Generations: []int64{1}}, arrival(1, "old")}
	oldResult := &Done{Key: key(1), Data: "old"}

	for name, events := range map[string][]Event{
		"cancelled run":             append(slices.Clone(cancelledRun), inGeneration(2, task(1, 0)), oldResult),
		"cancelled run, unlabeled":  append(slices.Clone(cancelledRun), inGeneration(0, task(1, 0)), oldResult),
		"cancelled run, as input":   append(slices.Clone(cancelledRun), inGeneration(2, task(9, 0, at(1, peerB))), oldResult),
		"transfer":                  append(slices.Clone(transfer), inGeneration(2, task(1, 0)), arrival(1, "old")),
		"transfer, as input":        append(slices.Clone(transfer), inGeneration(2, task(9, 0, at(1, peerB))), arrival(1, "old")),
		"unreported copy":           append(slices.Clone(replica), inGeneration(2, task(1, 0))),
		"unreported copy, as input": append(slices.Clone(replica), inGeneration(2, task(9, 0, at(1, peerB)))),
	} {
		m := New(Config{NThreads: 1})
		o := apply(t, m, events...)
		if state(m, 1) == Memory || slices.ContainsFunc(o.Gather, func(g Gather) bool { return g.Peer == peerA }) {
			t.Errorf("%s: the key is %v, and the worker fetches %v", name, state(m, 1), o.Gather)
		}
	}
}

func TestFreeKeys_SparesOtherGeneration(t *testing.T) {
	m := New(Config{})
	apply(t, m, inGeneration(2, task(1, 0)), &Done{Key: key(1), Data: 1}, &wire.FreeKeys{Keys: keys(1), Generation: 1})
	if state(m, 1) != Memory {
		t.Errorf("the key is %v", state(m, 1))
	}
}

func staging(placement int64, data any) *StageData {
	return &StageData{Placement: placement, Items: []Item{{Key: key(1), Data: data, Nbytes: 8, Hosted: true}}}
}

func claiming(placement, generation int64) *wire.ClaimValues {
	return &wire.ClaimValues{Placement: placement, Keys: keys(1), Generations: []int64{generation}}
}

func TestClaim_SurvivesEarlierReleaseAndUndo(t *testing.T) {
	m := New(Config{})
	apply(t, m, staging(10, "old"), claiming(10, 1), staging(11, "new"), staging(12, "abandoned"))
	o := apply(t, m, &wire.FreeKeys{Keys: keys(1)}, &wire.ClaimValues{Placement: 12}, claiming(11, 2), claiming(11, 2))

	if missing := sent[*wire.ValuesClaimed](t, o).Missing; len(missing) > 0 || m.Task(key(1)).Data != "new" {
		t.Errorf("got %v, and %v missing", m.Task(key(1)).Data, missing)
	}
}

func TestClaim_ReportsValuesThatWereDropped(t *testing.T) {
	for name, drop := range map[string]func(*Machine){
		"undo":         func(m *Machine) { _ = m.Apply(&wire.ClaimValues{Placement: 10}) },
		"registration": func(m *Machine) { m.Snapshot() },
		"timeout": func(m *Machine) {
			m.SetNow(int64(stagingTimeout))
			_ = m.Apply(FindMissing{})
		},
	} {
		m := New(Config{})
		apply(t, m, staging(10, "value"))
		drop(m)
		if freed := m.Drain().FreedValues; len(freed) != 1 {
			t.Errorf("%s: freed %v", name, freed)
		}

		if o := apply(t, m, claiming(10, 1)); len(sent[*wire.ValuesClaimed](t, o).Missing) != 1 || m.Stats().Tasks != 0 {
			t.Errorf("%s: sent %v, and has %d tasks", name, o.Send, m.Stats().Tasks)
		}
	}
}

func TestNotHeld_CorrectsScheduler(t *testing.T) {
	m := New(Config{})
	o := apply(t, m, task(1, 0), &Done{Key: key(1), Data: 1}, NotHeld(keys(1, 2)))
	if len(o.Send) != 1 || sent[*wire.ReleaseWorkerData](t, o).Key != key(2) {
		t.Errorf("sent %v", o.Send)
	}
}

// A scatter that is never claimed must not hide the current value from readers that can name it.
func TestMayServe_CurrentGenerationWhileStaged(t *testing.T) {
	m := New(Config{})
	apply(t, m, staging(10, "old"), claiming(10, 1), staging(11, "abandoned"))
	if !m.MayServe(key(1), 1) || m.MayServe(key(1), 2) || m.MayServe(key(1), 0) {
		t.Error("only generation 1 may be served")
	}

	apply(t, m, &wire.ClaimValues{Placement: 11})
	if !m.MayServe(key(1), 0) {
		t.Error("the value stays hidden after the scatter was undone")
	}
}
