package state

import (
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// disk simulates the disk and program hosts of a world, tracking which files and values exist.
type disk struct {
	spills []Spill
	files  map[*fakeFile]bool
	hosted map[*fakeHosted]bool
	clock  time.Duration
	values int
	reads  []Lost // spilled values that a task has started reading
}

// value returns a unique value.
func (w *world) value() any {
	w.values++
	return w.values
}

type fakeFile struct{ n int }

func (w *world) file() *fakeFile {
	f := &fakeFile{w.step}
	w.files[f] = true
	return f
}

type fakeHosted struct{ n int }

func (w *world) hostedValue() *fakeHosted {
	v := &fakeHosted{w.step}
	w.hosted[v] = true
	return v
}

// orders carries out the machine's file instructions.
func (w *world) orders(o Output) {
	w.spills = append(w.spills, o.Spill...)

	for _, d := range o.DropFiles {
		f, ok := d.(*fakeFile)
		if !ok || !w.files[f] {
			w.t.Fatalf("step %d: %v is dropped, but it is not on disk", w.step, d)
		}
		delete(w.files, f)
	}

	for _, d := range o.FreedValues {
		v, ok := d.(*fakeHosted)
		if !ok || !w.hosted[v] {
			w.t.Fatalf("step %d: %v is freed, and is in no program host", w.step, d)
		}
		delete(w.hosted, v)
	}
}

// applyRead applies the completion of a write or read, and fails the test if that changes
// the task's value.
func (w *world) applyRead(e Event, k wire.Key, was, is any) {
	w.t.Helper()

	var before any
	if t := w.m.Task(k); t != nil {
		before = t.Data
	}

	w.apply(e)
	if t := w.m.Task(k); t != nil && t.Data == is && before != was {
		w.t.Fatalf("step %d: %q has the value of %v after %T, and had %v", w.step, k, was, e, before)
	}
}

// write completes a spill, which may succeed or fail.
func (w *world) write() {
	s, ok := takeAny(w, &w.spills)
	switch {
	case !ok:
	case w.rng.IntN(4) == 0:
		w.apply(&SpillFailed{Spill: s, Permanent: w.rng.IntN(2) == 0})
	default:
		f := w.file()
		w.applyRead(&Spilled{Spill: s, Data: f, DiskBytes: 1 + s.Nbytes/2}, s.Key, s.Data, f)
	}
}

// onDisk returns a Lost event for every value on disk or in a program host.
func (w *world) onDisk() (lost []Lost) {
	for i := range worldKeys {
		if t := w.m.Task(key(i)); t != nil && (t.location == onDisk || t.Hosted) {
			lost = append(lost, Lost{Key: t.Key, From: t.Data})
		}
	}
	return lost
}

// unreadable returns at most one of the events from onDisk.
func (w *world) unreadable() []Lost {
	if all := w.onDisk(); len(all) > 0 {
		return all[:1]
	}
	return nil
}

func (w *world) sample() *MemorySample {
	process := int64(w.rng.IntN(60)) * w.unit
	return &MemorySample{
		Now:         w.clock,
		Process:     process,
		Peak:        process + int64(w.rng.IntN(20))*w.unit,
		FreesAtOnce: w.rng.IntN(2) == 0,
	}
}

func (w *world) randomMemory() {
	w.clock += time.Duration(w.rng.IntN(2000)) * time.Millisecond

	switch all := w.onDisk(); w.rng.IntN(5) {
	case 0, 1:
		w.write()
	case 2:
		e := w.sample()
		e.Status = []string{"running", "paused"}[w.rng.IntN(2)]
		if w.rng.IntN(2) == 0 {
			e.Collected = time.Millisecond
		}
		w.apply(e)
	case 3:
		w.reads = append(w.reads, all...)
		if r, ok := takeAny(w, &w.reads); ok { // the value may have been replaced since
			v := w.value()
			w.applyRead(&Unspilled{Key: r.Key, From: r.From, Data: v}, r.Key, r.From, v)
		}
	case 4:
		if len(all) > 0 {
			w.apply(all[:1])
		}
	}
}
