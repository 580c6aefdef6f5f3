package state

import (
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// storeValues stores values of the given sizes in order.
func storeValues(t *testing.T, m *Machine, sizes ...int64) (o Output) {
	t.Helper()
	for i, n := range sizes {
		o = apply(t, m, &UpdateData{Items: []Item{{Key: key(i), Data: i, Nbytes: n}}})
	}
	return o
}

func spillKeys(o Output) (ks []wire.Key) {
	for _, s := range o.Spill {
		ks = append(ks, s.Key)
	}
	return ks
}

func wantSpills(t *testing.T, o Output, want ...int) {
	t.Helper()

	var ks []wire.Key
	for _, i := range want {
		ks = append(ks, key(i))
	}
	if got := spillKeys(o); !slices.Equal(got, ks) {
		t.Fatalf("writes %q, wants %q", got, ks)
	}
}

func targetOf(n int64) *Machine { return New(Config{Memory: MemoryLimits{Target: n}}) }

func TestSpill_OldestFirst(t *testing.T) {
	m := targetOf(100)
	wantSpills(t, storeValues(t, m, 40, 40, 20))

	o := apply(t, m, &UpdateData{Items: []Item{{Key: key(3), Data: 3, Nbytes: 50}}})
	wantSpills(t, o, 0, 1)

	s := o.Spill[0]
	if s.Data != 0 || s.Nbytes != 40 {
		t.Errorf("%+v", s)
	}

	apply(t, m, &Spilled{Spill: s, Data: "file", DiskBytes: 7})
	if st := m.Stats(); st.OnDisk != 1 || st.SpilledMemory != 40 || st.SpilledDisk != 7 || st.InMemory != 4 || st.Managed != 150 {
		t.Errorf("%+v", st)
	}
	if d := m.Task(key(0)); d.State != Memory || d.Data != "file" {
		t.Errorf("%s %v", d.State, d.Data)
	}
	if o := apply(t, m, &wire.FreeKeys{Keys: []wire.Key{key(0)}}); !slices.Equal(o.DropFiles, []any{"file"}) {
		t.Errorf("the file is kept: %v", o.DropFiles)
	}
}

func TestSpill_InputsRefreshLRU(t *testing.T) {
	m := targetOf(100)
	storeValues(t, m, 40, 40)
	apply(t, m, task(9, 0, at(0)))
	wantSpills(t, apply(t, m, &UpdateData{Items: []Item{{Key: key(3), Data: 3, Nbytes: 50}}}), 1)
	if s := m.Stats(); s.Reads != 1 || s.ReadBytes != 40 {
		t.Errorf("%+v", s)
	}
}

// Otherwise it would evict all other values.
func TestSpill_OversizedValue(t *testing.T) {
	m := targetOf(100)
	storeValues(t, m, 40, 40)
	wantSpills(t, apply(t, m, &UpdateData{Items: []Item{{Key: key(3), Data: 3, Nbytes: 101}}}), 3)
}

func TestSpill_KeepsUnwritableValue(t *testing.T) {
	m := targetOf(100)
	o := storeValues(t, m, 60, 30, 30)
	wantSpills(t, o, 0)
	wantSpills(t, apply(t, m, &SpillFailed{Spill: o.Spill[0], Permanent: true}), 1)
	apply(t, m, &MemorySample{Now: maxWriteBackoff})
	wantSpills(t, apply(t, m, &UpdateData{Items: []Item{{Key: key(4), Data: 4, Nbytes: 20}}}), 2)
}

func TestSpill_RetriesFullDisk(t *testing.T) {
	m := targetOf(100)
	o := storeValues(t, m, 60, 60, 60)
	wantSpills(t, o, 1) // the first was spilled when the second arrived
	wantSpills(t, apply(t, m, &SpillFailed{Spill: o.Spill[0]}))

	stored := &UpdateData{Items: []Item{{Key: key(4), Data: 4, Nbytes: 60}}}
	wantSpills(t, apply(t, m, stored))
	wantSpills(t, apply(t, m, &MemorySample{Now: minWriteBackoff - 1}))

	o = apply(t, m, &MemorySample{Now: minWriteBackoff})
	if len(o.Spill) != 0 {
		t.Fatal("tried while another write is under way")
	}
}

func TestSpill_WriteBackoff(t *testing.T) {
	m := targetOf(100)
	o := storeValues(t, m, 60, 60)
	apply(t, m, &SpillFailed{Spill: o.Spill[0]})

	stored := []Item{{Key: key(2), Data: 2, Nbytes: 60}, {Key: key(3), Data: 3, Nbytes: 60}}
	apply(t, m, &UpdateData{Items: stored})
	o = apply(t, m, &MemorySample{Now: minWriteBackoff})
	wantSpills(t, o, 1)

	apply(t, m, &SpillFailed{Spill: o.Spill[0]})
	wantSpills(t, apply(t, m, &MemorySample{Now: 2 * minWriteBackoff}))

	o = apply(t, m, &MemorySample{Now: 3 * minWriteBackoff})
	wantSpills(t, o, 0)

	apply(t, m, &Spilled{Spill: o.Spill[0], Data: "file", DiskBytes: 1})
	wantSpills(t, apply(t, m, &MemorySample{Now: 3 * minWriteBackoff}), 2, 3)
}

func TestSpill_FreeDropsFile(t *testing.T) {
	m := targetOf(100)
	o := storeValues(t, m, 60, 60)
	apply(t, m, &wire.FreeKeys{Keys: []wire.Key{key(0)}}, &UpdateData{Items: []Item{{Key: key(0), Data: "new", Nbytes: 1}}})
	o = apply(t, m, &Spilled{Spill: o.Spill[0], Data: "file", DiskBytes: 1})
	if !slices.Equal(o.DropFiles, []any{"file"}) || m.Task(key(0)).Data != "new" {
		t.Errorf("drops %v, has %v", o.DropFiles, m.Task(key(0)).Data)
	}
}

func TestSpill_ReloadRefreshesLRU(t *testing.T) {
	m := targetOf(100)
	o := storeValues(t, m, 60, 50)
	apply(t, m, &Spilled{Spill: o.Spill[0], Data: "file", DiskBytes: 1})

	o = apply(t, m, &Unspilled{Key: key(0), From: "file", Data: "value"})
	if !slices.Equal(o.DropFiles, []any{"file"}) || m.Task(key(0)).Data != "value" {
		t.Errorf("drops %v, has %v", o.DropFiles, m.Task(key(0)).Data)
	}
	wantSpills(t, o, 1)

	o = apply(t, m, &Unspilled{Key: key(0), From: "file", Data: "again"})
	if m.Task(key(0)).Data != "value" || len(o.DropFiles) > 0 {
		t.Error("read back twice")
	}
}

func TestSpill_OversizedStaysOnDisk(t *testing.T) {
	m := targetOf(100)
	o := storeValues(t, m, 40, 101)
	wantSpills(t, o, 1)

	apply(t, m, &Spilled{Spill: o.Spill[0], Data: "file", DiskBytes: 1})
	o = apply(t, m, &Unspilled{Key: key(1), From: "file", Data: "value"})
	if !o.Empty() || m.Task(key(1)).Data != "file" {
		t.Errorf("%+v, has %v", o, m.Task(key(1)).Data)
	}
}

func TestSpill_SkipsActors(t *testing.T) {
	m := targetOf(100)
	actor := task(1, 0)
	actor.Actor = true
	wantSpills(t, apply(t, m, actor, &Done{Key: key(1), Data: 1, Nbytes: 200}))
}

func TestSpill_ReloadsTargetSizedValue(t *testing.T) {
	m := targetOf(100)
	o := storeValues(t, m, 100, 1)
	wantSpills(t, o, 0)

	apply(t, m, &Spilled{Spill: o.Spill[0], Data: "file", DiskBytes: 1})
	apply(t, m, task(9, 0, at(0)))
	if s := m.Stats(); s.Reads != 0 {
		t.Errorf("%d uses in memory are counted of a value on disk", s.Reads)
	}

	wantSpills(t, apply(t, m, &Unspilled{Key: key(0), From: "file", Data: "value"}), 1)
	if v := m.Task(key(0)).Data; v != "value" {
		t.Errorf("has %v", v)
	}
}

// The scheduler is notified that the value is lost.
func TestSpill_TaskWaitsForUnreadableInput(t *testing.T) {
	m := targetOf(100)
	o := storeValues(t, m, 60, 50)
	apply(t, m, &Spilled{Spill: o.Spill[0], Data: "file", DiskBytes: 1}, task(9, 0, at(0)))

	o = apply(t, m, &Done{Key: key(9), Lost: []Lost{{Key: key(0), From: "file"}}})
	if r := sent[*wire.ReleaseWorkerData](t, o); r.Key != key(0) {
		t.Errorf("%+v", r)
	}
	if r := sent[*wire.RequestRefreshWhoHas](t, o); !slices.Equal(r.Keys, []wire.Key{key(0)}) {
		t.Errorf("%+v", r)
	}
	if state(m, 9) != Waiting || state(m, 0) != Missing || !slices.Equal(o.DropFiles, []any{"file"}) {
		t.Errorf("%s, %s, drops %v", state(m, 9), state(m, 0), o.DropFiles)
	}

	o = apply(t, m, &wire.RefreshWhoHas{WhoHas: wire.KeyAddresses{at(0, peerA)}})
	if len(o.Gather) != 1 {
		t.Errorf("not fetched from who has it: %+v", o)
	}
}

func TestSpill_ReleasesUnreadableValue(t *testing.T) {
	m := targetOf(100)
	o := storeValues(t, m, 60, 50)
	apply(t, m, &Spilled{Spill: o.Spill[0], Data: "file", DiskBytes: 1})

	o = apply(t, m, []Lost{{Key: key(0), From: "another"}})
	if len(o.Send) > 0 {
		t.Error("lost by a stale file")
	}

	sent[*wire.ReleaseWorkerData](t, apply(t, m, []Lost{{Key: key(0), From: "file"}}))
	if state(m, 0) != Forgotten {
		t.Error(state(m, 0))
	}
}

func TestSpill_LargeResultsArriveOnDisk(t *testing.T) {
	m := targetOf(100)
	apply(t, m, task(1, 0))

	o := apply(t, m, &Done{Key: key(1), Data: "file", Nbytes: 500, DiskBytes: 9})
	if f := sent[*wire.TaskFinished](t, o); f.Nbytes != 500 || len(o.Spill) > 0 || m.Stats().SpilledDisk != 9 {
		t.Errorf("%+v, %+v", f, m.Stats())
	}

	apply(t, m, task(2, 0), &wire.FreeKeys{Keys: []wire.Key{key(2)}})
	o = apply(t, m, &Done{Key: key(2), Data: "file2", Nbytes: 500, DiskBytes: 9})
	if !slices.Equal(o.DropFiles, []any{"file2"}) {
		t.Errorf("a cancelled task's file stays: %v", o.DropFiles)
	}
}

func hostedResult(k int, value string) *Done {
	return &Done{Key: key(k), Data: value, Nbytes: 60, Hosted: true}
}

func TestHosted_FreesValue(t *testing.T) {
	m := targetOf(100)
	apply(t, m, task(1, 0), hostedResult(1, "hosted"), task(2, 0, at(1)))
	if o := apply(t, m, &wire.RemoveReplicas{Keys: []wire.Key{key(1)}}); len(o.FreedValues) > 0 {
		t.Error("freed while a task needs it")
	}

	apply(t, m, &Done{Key: key(2)})
	if o := apply(t, m, &wire.FreeKeys{Keys: []wire.Key{key(1)}}); !slices.Equal(o.FreedValues, []any{"hosted"}) {
		t.Errorf("frees %v", o.FreedValues)
	}

	apply(t, m, task(3, 0), &wire.FreeKeys{Keys: []wire.Key{key(3)}})
	if o := apply(t, m, hostedResult(3, "cancelled")); !slices.Equal(o.FreedValues, []any{"cancelled"}) {
		t.Errorf("frees %v of a cancelled task", o.FreedValues)
	}
}

func TestHosted_FreesReplica(t *testing.T) {
	m := New(Config{Address: "tcp://10.0.0.9:1"})
	copied := func(value string) *Gathered {
		return &Gathered{
			Peer:  peerA,
			Keys:  []wire.Key{key(1)},
			Items: []Item{{Key: key(1), Data: value, Nbytes: 8, Hosted: true}},
		}
	}

	free := func(k int) *wire.FreeKeys { return &wire.FreeKeys{Keys: []wire.Key{key(k)}} }
	o := apply(t, m, task(2, 0, at(1, peerA)), copied("needed"))
	if len(o.FreedValues) > 0 || !m.Task(key(1)).Hosted {
		t.Errorf("frees %v while a task needs it", o.FreedValues)
	}

	o = apply(t, m, &Done{Key: key(2)}, free(2), free(1))
	if !slices.Equal(o.FreedValues, []any{"needed"}) {
		t.Errorf("frees %v", o.FreedValues)
	}

	o = apply(t, m, task(3, 0, at(1, peerA)), free(3), copied("not needed"))
	if !slices.Equal(o.FreedValues, []any{"not needed"}) {
		t.Errorf("frees %v when no task needs the copy any more", o.FreedValues)
	}
}

func TestHosted_FetchSpecifiesProgram(t *testing.T) {
	for want, programs := range map[string][]string{"a": {"a", "a"}, "": {"a", "b"}, "none": {"", "a"}} {
		m := New(Config{Address: "tcp://10.0.0.9:1"})
		apply(t, m, Pause{})

		for i, p := range programs {
			c := task(2+i, 0, at(1, peerA))
			c.Program = p
			apply(t, m, c)
		}
		if o := apply(t, m, Unpause{}); len(o.Gather) != 1 || o.Gather[0].Program != strings.TrimPrefix(want, "none") {
			t.Errorf("for tasks of %q: %+v", programs, o.Gather)
		}
	}
}

func TestHosted_FreedAfterSpill(t *testing.T) {
	m := targetOf(100)
	o := apply(t, m, task(1, 0), hostedResult(1, "hosted"), task(2, 0), hostedResult(2, "second"))
	wantSpills(t, o, 1)
	o = apply(t, m, &Spilled{Spill: o.Spill[0], Data: "file", DiskBytes: 1})
	if !slices.Equal(o.FreedValues, []any{"hosted"}) || m.Task(key(1)).Data != "file" {
		t.Errorf("frees %v, has %v", o.FreedValues, m.Task(key(1)).Data)
	}
}

func TestHosted_LostOnHostExit(t *testing.T) {
	m := New(Config{})
	apply(t, m, task(1, 0), hostedResult(1, "hosted"))
	if r := sent[*wire.ReleaseWorkerData](t, apply(t, m, []Lost{{Key: key(1), From: "hosted"}})); r.Key != key(1) {
		t.Errorf("%+v", r)
	}
	if state(m, 1) != Forgotten {
		t.Error(state(m, 1))
	}
}

// The program host returns runs that it has not started. By then the task may have been
// cancelled and requested again.
func TestHosted_RunReturnedAfterCancel(t *testing.T) {
	m := New(Config{})
	apply(t, m, task(1, 0), &wire.FreeKeys{Keys: []wire.Key{key(1)}}, &Revoked{key(1)})
	if state(m, 1) != Forgotten {
		t.Error(state(m, 1))
	}

	apply(t, m, task(1, 0), &wire.FreeKeys{Keys: []wire.Key{key(1)}}, task(1, 0))
	if o := apply(t, m, &Revoked{key(1)}); len(o.Execute) != 1 {
		t.Errorf("%s, executes %v", state(m, 1), o.Execute)
	}
}

// daskTask returns a Dask task, which may modify its input.
func daskTask(i, input int) *wire.ComputeTask {
	c := task(i, 0, at(input))
	c.Runtime = "python"
	return c
}

func TestSpill_WriteAbandonedForDaskTask(t *testing.T) {
	m := targetOf(100)
	write := storeValues(t, m, 60, 50).Spill[0]

	apply(t, m, daskTask(9, 0))
	o := apply(t, m, &Spilled{Spill: write, Data: "file", DiskBytes: 1})
	if !slices.Equal(o.DropFiles, []any{"file"}) || m.Task(key(0)).Data != 0 {
		t.Errorf("drops %v, has %v", o.DropFiles, m.Task(key(0)).Data)
	}
}

func TestSpill_SparesSmallInputOfDaskTask(t *testing.T) {
	m := New(Config{Memory: MemoryLimits{Limit: 1 << 40, Target: 100}})
	storeValues(t, m, 40)
	apply(t, m, daskTask(9, 0))

	wantSpills(t, apply(t, m, &UpdateData{Items: []Item{{Key: key(1), Data: 1, Nbytes: 90}}}), 1)
}

func TestSpill_SparesInputOfSecededDaskTaskUntilDone(t *testing.T) {
	m := New(Config{Memory: MemoryLimits{Limit: 1 << 40, Target: 100}})
	storeValues(t, m, 40)
	apply(t, m, daskTask(9, 0))
	apply(t, m, &Secede{Key: key(9)})
	wantSpills(t, apply(t, m, &UpdateData{Items: []Item{{Key: key(1), Data: 1, Nbytes: 90}}}), 1)

	wantSpills(t, apply(t, m, &Done{Key: key(9), Data: 9, Nbytes: 90}), 0)
}

func TestSpill_DaskTaskAwaitsOversizedInput(t *testing.T) {
	m := targetOf(100)
	write := storeValues(t, m, 101).Spill[0]

	if o := apply(t, m, daskTask(9, 0)); len(o.Execute) > 0 {
		t.Fatal("the task started while its input was being written")
	}
	if o := apply(t, m, &Spilled{Spill: write, Data: "file", DiskBytes: 1}); len(o.Execute) != 1 {
		t.Error("the task did not start after the write")
	}
}

func TestSpill_OversizedObjectRewrittenOnlyIfModified(t *testing.T) {
	m := targetOf(100)
	apply(t, m, &Spilled{Spill: storeValues(t, m, 101).Spill[0], Data: "file", DiskBytes: 1})

	o := apply(t, m, &Unspilled{Key: key(0), From: "file", Data: "object", Hosted: true})
	if !slices.Equal(o.FreedValues, []any{"object"}) || len(o.DropFiles) > 0 {
		t.Errorf("frees %v, drops %v", o.FreedValues, o.DropFiles)
	}

	o = apply(t, m, &Unspilled{Key: key(0), From: "file", Data: "object", Hosted: true, Modified: true})
	wantSpills(t, o, 0)
	if o.Spill[0].Data != "object" || !slices.Equal(o.DropFiles, []any{"file"}) || len(o.FreedValues) > 0 {
		t.Errorf("writes %v, frees %v, drops %v", o.Spill[0].Data, o.FreedValues, o.DropFiles)
	}
}
