package state

import (
	"errors"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// The scheduler also requested a replica of the input, so it is fetched even after the
// task that needed it is gone.
func TestReplicas_RequestedOutliveTasks(t *testing.T) {
	acquire := &wire.AcquireReplicas{WhoHas: wire.KeyAddresses{at(1, peerA)}}
	free := &wire.FreeKeys{Keys: []wire.Key{key(9)}}
	arrives := &Gathered{Peer: peerA, Keys: []wire.Key{key(1)}, Items: []Item{{Key: key(1), Data: 5, Nbytes: 8}}}
	for name, c := range map[string]struct {
		before []Event
		during State
		after  []Event
	}{
		"under way":         {[]Event{task(9, 0, at(1, peerA)), acquire}, Flight, nil},
		"not asked for yet": {[]Event{Pause{}, task(9, 0, at(1, peerA)), acquire}, Fetch, []Event{Unpause{}}},
		"nobody has it":     {[]Event{task(9, 0, at(1)), acquire}, Flight, nil},
	} {
		t.Run(name, func(t *testing.T) {
			m := New(Config{})
			apply(t, m, c.before...)

			apply(t, m, free)
			if s := state(m, 1); s != c.during {
				t.Fatalf("the copy is %s, want %s", s, c.during)
			}

			apply(t, m, c.after...)
			apply(t, m, arrives)
			if s := state(m, 1); s != Memory {
				t.Errorf("the copy is %s", s)
			}
		})
	}
}

func TestReplicas_ReportFetchFailure(t *testing.T) {
	m := New(Config{})
	apply(t, m, &wire.AcquireReplicas{WhoHas: wire.KeyAddresses{at(1, peerA)}})

	refused := &Gathered{
		Peer:  peerA,
		Keys:  []wire.Key{key(1)},
		Items: []Item{{Key: key(1), Err: errors.New("cannot be encoded")}},
	}

	again := &wire.RefreshWhoHas{WhoHas: wire.KeyAddresses{at(1, peerA)}}
	apply(t, m, refused, again, refused, again)

	e := sent[*wire.TaskErred](t, apply(t, m, refused))
	if e.Key != key(1) || e.RunID >= 0 || e.ExceptionText != "cannot be encoded" || state(m, 1) != Forgotten {
		t.Errorf("sends %+v, the copy is %s", e, state(m, 1))
	}
}

// The scheduler frees an input for which it had also requested a replica. The input is
// still fetched as long as a task needs it.
func TestFree_InputFetchedOnlyIfNeeded(t *testing.T) {
	freeInput := &wire.FreeKeys{Keys: []wire.Key{key(1)}}
	freeTask := &wire.FreeKeys{Keys: []wire.Key{key(9)}}
	m := New(Config{})

	apply(t, m, task(9, 0, at(1, peerA)), &wire.AcquireReplicas{WhoHas: wire.KeyAddresses{at(1, peerA)}}, freeInput)
	if s := state(m, 1); s != Flight {
		t.Fatalf("the input is %s, though a task needs it", s)
	}

	apply(t, m, freeTask)
	if s := state(m, 1); s != Cancelled {
		t.Errorf("the input is %s, though nobody needs it", s)
	}
}

// The scheduler requests the same task again and then frees it. Its result is not needed,
// even though another task depends on it, because that task fetches it from a peer.
func TestFree_StopsTasksUsedAsInputs(t *testing.T) {
	free := &wire.FreeKeys{Keys: []wire.Key{key(1)}}
	m := New(Config{})

	apply(t, m, task(1, 0), free, task(1, 0), task(9, 0, at(1, peerA)), free)
	if s := state(m, 1); s != Cancelled {
		t.Fatalf("the freed task is %s", s)
	}
	if o := apply(t, m, &Done{Key: key(1), Data: 1}, &wire.RefreshWhoHas{WhoHas: wire.KeyAddresses{at(1, peerA)}}); len(o.Gather) != 1 {
		t.Errorf("the input is %s and not fetched", state(m, 1))
	}
}

// A task may fail and rerun while a peer is known to hold its value.
func TestReplicas_RerunClearsHolders(t *testing.T) {
	m := New(Config{NThreads: 1})
	apply(t, m, task(1, 0), &wire.FreeKeys{Keys: keys(1)}, task(9, 0, at(1, peerA)), task(1, 0))
	if s := m.Task(key(1)).State; s != Resumed {
		t.Fatalf("the task is %s", s)
	}

	apply(t, m, &Done{Key: key(1), Failure: &Failure{Text: "cancelled"}}) // apply checks the holders
	if s := m.Task(key(1)).State; s != Executing {
		t.Errorf("the task is %s", s)
	}
}

// A running task still counts as a dependent of the value, which has since been freed.
func TestReplicas_UnsendableForgottenWithTask(t *testing.T) {
	m := New(Config{NThreads: 1})
	apply(t, m, &UpdateData{Items: []Item{{Key: key(9), Data: 1, Nbytes: 1}}}, task(8, 0, at(9)), &wire.FreeKeys{Keys: keys(9)},
		&wire.AcquireReplicas{WhoHas: wire.KeyAddresses{at(9, peerA)}}, refusal, located, refusal, located, refusal)
	if s := m.Task(key(9)); s == nil || s.State != Released {
		t.Fatalf("the value is %+v", s)
	}

	apply(t, m, &Done{Key: key(8), Data: 1, Nbytes: 1})
	if s := m.Task(key(9)); s != nil {
		t.Errorf("the value is still known: %s", s.State)
	}
}

func TestFree_ReportsOnlyFreedValues(t *testing.T) {
	m := New(Config{NThreads: 1})
	m.SetReportFreedKeys(true)
	apply(t, m, &UpdateData{Items: []Item{{Key: key(1), Data: 1, Nbytes: 1}}}, task(2, 0), task(3, 0))
	o := apply(t, m, &wire.FreeKeys{Keys: keys(1, 2, 3)})
	if len(o.Send) != 1 || o.Send[0].(*wire.ReleaseWorkerData).Key != key(1) {
		t.Errorf("sends %+v", o.Send)
	}
}

func TestReplicas_AbandonSilentHolder(t *testing.T) {
	m := New(Config{})
	apply(t, m, task(9, 0, at(1, peerA)))

	others := &wire.RefreshWhoHas{WhoHas: wire.KeyAddresses{at(1, peerB)}}
	if out := apply(t, m, others); len(out.Abandon) > 0 {
		t.Errorf("abandons %v after an ordinary response", out.Abandon)
	}

	others.StimulusID = wire.SilentHolderStimulus
	if out := apply(t, m, others); len(out.Abandon) != 1 || out.Abandon[0] != peerA {
		t.Errorf("abandons %v", out.Abandon)
	}

	out := apply(t, m, &Gathered{Peer: peerA, Keys: []wire.Key{key(1)}, Err: errors.New("cancelled")})
	if len(out.Gather) != 1 || out.Gather[0].Peer != peerB {
		t.Errorf("fetches %v", out.Gather)
	}
}
