package state

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// world sends random events to a machine. It simulates the executor, peers and scheduler,
// each as unreliable as is allowed.
type world struct {
	t       *testing.T
	rng     *rand.Rand
	m       *Machine
	running []wire.Key
	overdue []*Overdue
	flights []Gather
	timers  []Event
	runID   int64
	step    int
	copies  map[wire.Key]bool // replicas requested by the scheduler and not withdrawn
	busy    map[string]bool   // busy peers
	unit    int64             // bytes per unit of size
	disk
}

func (w *world) apply(e Event) {
	w.t.Helper()

	if err := w.m.Apply(e); err != nil {
		w.t.Fatal(err)
	}

	o := *w.m.Drain()
	w.checkOrderedCopies(e, o)
	w.checkGathers(e, o)

	for _, t := range o.Execute {
		if slices.Contains(w.running, t.Key) {
			w.t.Fatalf("step %d: %q runs twice", w.step, t.Key)
		}

		for _, d := range t.Deps {
			if d.State != Memory || d.Data == nil {
				w.t.Fatalf("step %d: %q runs without %q, %s", w.step, t.Key, d.Key, d.State)
			}
		}
		w.running = append(w.running, t.Key)
	}

	w.flights = append(w.flights, o.Gather...)
	w.orders(o)
	for _, timer := range o.Timers {
		w.timers = append(w.timers, timer.Event)
	}
	if len(w.flights) > w.m.config.MaxPeers {
		w.t.Fatalf("step %d: %d copies at once", w.step, len(w.flights))
	}
	if err := w.m.Check(); err != nil {
		w.t.Fatalf("step %d, after %T %+v: %v", w.step, e, e, err)
	}
}

// checkOrderedCopies checks that no replica is fetched after the scheduler withdraws its
// request.
func (w *world) checkOrderedCopies(e Event, o Output) {
	w.t.Helper()

	switch e := e.(type) {
	case *wire.AcquireReplicas:
		for _, h := range e.WhoHas {
			w.copies[h.Key] = true
		}
	case *wire.RemoveReplicas:
		w.withdraw(e.Keys...)
	case *wire.FreeKeys:
		w.withdraw(e.Keys...)
	case *wire.ComputeTask:
		w.withdraw(e.Key)
	case Reset:
		clear(w.copies)
	}

	for _, m := range o.Send {
		if failed, ok := m.(*wire.TaskErred); ok && failed.RunID < 0 { // no holder can send it
			w.withdraw(failed.Key)
		}
	}

	w.m.Each(func(t *Task) {
		if t.replicaWanted && t.State != Memory && !w.copies[t.Key] {
			w.t.Fatalf("step %d, after %T: %q, %s, is still to be copied for the scheduler", w.step, e, t.Key, t.State)
		}
	})
}

func (w *world) withdraw(ks ...wire.Key) {
	for _, k := range ks {
		delete(w.copies, k)
	}
}

// checkGathers checks that busy peers are not retried immediately, and that the transfer
// limit is exceeded only by a single value, which has to be fetched regardless.
func (w *world) checkGathers(e Event, o Output) {
	w.t.Helper()

	switch e := e.(type) {
	case *Gathered:
		w.busy[e.Peer] = w.busy[e.Peer] || e.Busy
	case *PeerRetry:
		delete(w.busy, e.Peer)
	}

	limit := w.m.config.TransferLimit
	sum := w.m.Stats().InFlightBytes
	for _, g := range slices.Backward(o.Gather) {
		if w.busy[g.Peer] {
			w.t.Fatalf("step %d, after %T: %s is busy, and is asked again", w.step, e, g.Peer)
		}
		if limit > 0 && sum > limit && len(g.Keys) > 1 {
			w.t.Fatalf("step %d: %+v makes %d bytes under way, the limit is %d", w.step, g, sum, limit)
		}
		sum -= g.Nbytes
	}
}

const worldKeys = 14

func (w *world) key() wire.Key { return key(w.rng.IntN(worldKeys)) }

func key(i int) wire.Key { return wire.Key(fmt.Sprintf("\xa3k%02d", i)) }

func (w *world) keys() []wire.Key {
	var ks []wire.Key
	for range 1 + w.rng.IntN(4) {
		if k := w.key(); !slices.Contains(ks, k) {
			ks = append(ks, k)
		}
	}
	return ks
}

func (w *world) addresses() []string {
	var as []string
	for i := range 4 {
		if w.rng.IntN(3) == 0 {
			as = append(as, fmt.Sprintf("tcp://10.0.0.%d:1", i))
		}
	}
	return as
}

func (w *world) whoHas(ks []wire.Key) (out wire.KeyAddresses) {
	for _, k := range ks {
		out = append(out, wire.KeyAddress{Key: k, Addresses: w.addresses()})
	}
	return out
}

func (w *world) computeTask() *wire.ComputeTask {
	w.runID++
	i := w.rng.IntN(worldKeys)
	e := &wire.ComputeTask{Key: key(i), RunID: w.runID, Priority: wire.Priority{0, 1, float64(w.rng.IntN(5))}}
	var deps []wire.Key // only lower-numbered keys, to keep the graph acyclic
	for range w.rng.IntN(4) {
		if i > 0 {
			if k := key(w.rng.IntN(i)); !slices.Contains(deps, k) {
				deps = append(deps, k)
			}
		}
	}

	e.WhoHas = w.whoHas(deps)
	for _, k := range deps {
		e.Nbytes = append(e.Nbytes, wire.KeySize{Key: k, Nbytes: int64(w.rng.IntN(12)) * w.unit})
	}

	if w.rng.IntN(6) == 0 {
		e.Memory = int64(w.rng.IntN(80)) * w.unit
	}

	if w.rng.IntN(2) == 0 { // forecasts may be wrong or incomplete
		e.NextUses = &wire.NextUses{Result: w.rng.Int64N(4) - 1, Inputs: []int64{w.rng.Int64N(4) - 1, w.rng.Int64N(4) - 1}}
	}

	if w.rng.IntN(4) == 0 {
		names := []string{"gpu", "mem", wire.ThreadsResource, wire.MemoryResource}
		e.ResourceRestrictions = wire.Resources{
			names[w.rng.IntN(4)]: float64(1 + w.rng.IntN(2)),
			names[w.rng.IntN(4)]: float64(1 + w.rng.IntN(2)),
		}
	}

	return e
}

func takeAny[T any](w *world, list *[]T) (v T, ok bool) {
	if len(*list) == 0 {
		return v, false
	}
	i := w.rng.IntN(len(*list))
	v = (*list)[i]
	*list = slices.Delete(*list, i, i+1)
	return v, true
}

func (w *world) finish() {
	k, ok := takeAny(w, &w.running)
	if !ok {
		return
	}

	d := &Done{Key: k, Data: w.value(), Nbytes: 8 * w.unit, Type: "int"}
	if w.rng.IntN(2) == 0 {
		d.Memory = w.sample()
	}

	switch w.rng.IntN(8) {
	case 0:
		d.Failure = &Failure{Text: "no"}
		if w.rng.IntN(2) == 0 {
			d.Overdue = &Overdue{}
			w.overdue = append(w.overdue, d.Overdue, d.Overdue) // EndOverdue may be sent twice
		}
	case 1:
		d.Reschedule = true
	case 2:
		d.Lost = w.unreadable()
	case 3:
		d.Nbytes = 50 * w.unit
		d.DiskBytes = 5
		d.Data = w.file()
	case 4, 5:
		d.Hosted = true
		d.Data = w.hostedValue()
	}

	w.apply(d)
}

func (w *world) returnLate() {
	if o, ok := takeAny(w, &w.overdue); ok {
		w.apply(&EndOverdue{o})
	}
}

func (w *world) arrive() {
	g, ok := takeAny(w, &w.flights)
	if !ok {
		return
	}

	e := &Gathered{Peer: g.Peer, Keys: g.Keys}
	switch w.rng.IntN(5) {
	case 0:
		e.Busy = true
	case 1:
		e.Err = errors.New("gone")
	default:
		for _, k := range g.Keys {
			switch w.rng.IntN(6) {
			case 0:
			case 2:
				e.Items = append(e.Items, Item{Key: k, Err: errors.New("cannot be sent")})
			case 1:
				e.Items = append(e.Items, Item{Key: k, Data: w.hostedValue(), Nbytes: 9 * w.unit, Hosted: true})
			default:
				e.Items = append(e.Items, Item{Key: k, Data: w.value(), Nbytes: 9 * w.unit})
			}
		}
	}

	w.apply(e)
}

func (w *world) random() {
	switch n := w.rng.IntN(120); {
	case n >= 100:
		w.randomMemory()
	case n < 25:
		w.apply(w.computeTask())
	case n < 43:
		w.finish()
	case n < 45:
		w.returnLate()
	case n < 60:
		w.arrive()
	case n < 68:
		w.apply(&wire.FreeKeys{Keys: w.keys()})
	case n < 72:
		w.apply(&wire.AcquireReplicas{WhoHas: w.whoHas(w.keys())})
	case n < 75:
		w.apply(&wire.RemoveReplicas{Keys: w.keys()})
	case n < 80:
		w.apply(&wire.RefreshWhoHas{WhoHas: w.whoHas(w.keys())})
	case n < 84:
		w.apply(&wire.StealRequest{Key: w.key()})
	case n < 86:
		w.apply(&Secede{Key: w.key()})
	case n < 88:
		w.apply(&Rejoin{Key: w.key()})
	case n < 90:
		w.apply(&UpdateData{Items: []Item{{Key: w.key(), Data: w.value(), Nbytes: (3 + 40*int64(w.rng.IntN(2))) * w.unit}}})
	case n < 92:
		w.apply(&wire.RemoveWorker{Worker: "tcp://10.0.0.1:1"})
	case n < 94:
		w.apply(FindMissing{})
	case n < 96:
		w.apply([]Event{Pause{}, Unpause{}, Blocked(true), Blocked(false), Blocked(false)}[w.rng.IntN(5)])
	case n < 97:
		w.apply(SetPrefetch{w.rng.IntN(3)})
	case n < 99:
		if e, ok := takeAny(w, &w.timers); ok {
			w.apply(e)
		}
	default:
		w.randomUnstarted()
	}
}

func (w *world) randomUnstarted() {
	k, ok := takeAny(w, &w.running)
	if !ok {
		return
	}
	if t := w.m.Task(k); t != nil && (t.State == LongRunning || t.previous == LongRunning) { // it has started
		w.running = append(w.running, k)
		return
	}
	w.apply(&Revoked{k})
}

// settle completes all runs and transfers and frees all keys, which must leave the
// machine empty.
func (w *world) settle() {
	w.apply(Unpause{})
	w.apply(Blocked(false))

	var all []wire.Key
	for i := range worldKeys {
		all = append(all, key(i))
	}

	for range 100 {
		w.apply(&wire.FreeKeys{Keys: all})
		for len(w.spills) > 0 {
			w.write()
		}

		if w.left() == (Stats{}) {
			break
		}

		w.finish()
		w.returnLate()
		w.arrive()
	}

	if len(w.files)+len(w.hosted) > 0 {
		w.t.Fatalf("%d files and %d values in program hosts are left over", len(w.files), len(w.hosted))
	}
	if n := len(w.m.memory.runs); n > 0 {
		w.t.Fatalf("%d reservations are left over", n)
	}

	if s := w.left(); s != (Stats{}) {
		w.m.Each(func(t *Task) {
			w.t.Logf("%q %s prev %s next %s users %d", t.Key, t.State, t.previous, t.next, t.dependents)
		})
		w.t.Fatalf("left over: %+v, running %q, flights %v", s, w.running, w.flights)
	}
}

func TestMachine_RandomEvents(t *testing.T) {
	for seed := range uint64(240) {
		w := &world{t: t, rng: rand.New(rand.NewPCG(seed, 7)), unit: 1}
		limits := MemoryLimits{Target: 30, Spill: 40, Floor: 30, Pause: 50, Resume: 45}
		if seed >= 120 { // large enough for the machine to make room for tasks
			w.unit = mib
			limits = limitsOf(60 * mib)
		}

		w.m = New(Config{
			NThreads:         2,
			Resources:        map[string]float64{"gpu": 2, "mem": 3},
			ReservableMemory: 3,
			MaxPeers:         2,
			BatchBytes:       20 * w.unit,
			ThrottleFrom:     1,
			TransferLimit:    25 * int64(seed%2) * w.unit,
			Memory:           limits,
		})

		w.m.SetReportFreedKeys(seed%2 == 0)
		w.copies = make(map[wire.Key]bool)
		w.busy = make(map[string]bool)
		w.files = make(map[*fakeFile]bool)
		w.hosted = make(map[*fakeHosted]bool)

		for w.step = range 400 {
			w.random()
			if w.step == 200 && seed%3 == 0 {
				w.apply(Reset{})
			}
		}

		w.settle()
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

// left returns the machine's remaining counts.
func (w *world) left() Stats {
	s := w.m.Stats()
	s.Reads = 0
	s.ReadBytes = 0
	return s
}
