package state

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// world connects a machine to simulated workers. Each worker has a mailbox and responds
// at random times.
type world struct {
	t          *testing.T
	m          *Machine
	rng        *rand.Rand
	now        time.Time
	mail       map[string][]wire.Msg      // unread messages, by worker
	seceded    map[*wire.ComputeTask]bool // tasks known to have started
	running    map[string][]*wire.ComputeTask
	held       map[string]map[wire.Key]bool
	latest     map[wire.Key]string // most recent message to the client
	next       int
	events     int
	operations map[int64]string // running operations, mapped to the retiring worker or ""
	copies     int              // number of replicas created by operations and the memory manager
	dropped    int
	retired    int
}

func newWorld(t *testing.T, seed uint64) *world {
	t.Helper()

	c := DefaultConfig()
	c.Validate = true
	c.FailFastGrace = time.Hour
	c.WorkStealingInterval = 20 * time.Millisecond

	w := &world{
		t:          t,
		m:          New(c),
		rng:        rand.New(rand.NewPCG(seed, 1)),
		now:        time.Unix(1e9, 0),
		mail:       map[string][]wire.Msg{},
		running:    map[string][]*wire.ComputeTask{},
		seceded:    map[*wire.ComputeTask]bool{},
		held:       map[string]map[wire.Key]bool{},
		latest:     map[wire.Key]string{},
		operations: map[int64]string{},
	}

	w.apply(AddClient{ID: "c"})
	return w
}

func (w *world) apply(e Event) {
	w.t.Helper()

	w.now = w.now.Add(time.Millisecond)
	w.events++
	w.m.Apply(w.now, e)

	out := w.m.Drain()
	if len(out.Errors) > 0 {
		w.t.Fatalf("event %d, %#v: %q", w.events, e, out.Errors)
	}
	checkReplicaRequests(w.t, w.m, out)

	for _, m := range out.WorkerMessages {
		if _, alive := w.held[m.Address]; alive {
			w.mail[m.Address] = append(w.mail[m.Address], m.Msg)
		}
	}

	for _, m := range out.ClientMessages {
		switch m := m.Msg.(type) {
		case *wire.KeyInMemory:
			w.latest[m.Key] = "memory"
		case *wire.TaskErred:
			w.latest[m.Key] = "erred"
		case *wire.CancelledKeys:
			for _, k := range m.Keys {
				w.latest[k] = "cancelled"
			}
		case *wire.LostData:
			w.latest[m.Key] = "lost"
		case *wire.TaskRetried:
			w.latest[m.Key] = "retried"
		}
	}

	w.operationsDone(out.OperationResults)
}

func (w *world) join() {
	w.next++
	a := fmt.Sprintf("tcp://w:%d", w.next)
	w.held[a] = map[wire.Key]bool{}
	w.apply(AddWorker{Address: a, NThreads: 1 + w.rng.IntN(3), Status: "running", Runtimes: []string{"go"}})
}

func (w *world) workers() []string {
	var as []string
	for a := range w.held {
		as = append(as, a)
	}
	slices.Sort(as)
	return as
}

func (w *world) leave(a string, expected bool) {
	delete(w.held, a)
	delete(w.mail, a)
	delete(w.running, a)
	w.apply(RemoveWorker{Address: a, Expected: expected})
}

// graph submits n tasks that depend on random earlier tasks.
func (w *world) graph(n int) {
	known := w.m.Keys()
	u := UpdateGraph{Client: "c"}
	for i := range n {
		w.next++
		d := wire.TaskDef{
			Key:     wire.StrKey(fmt.Sprintf("t%d-%d", i%3, w.next)),
			Runtime: "go",
			RunSpec: wire.StringOpaque("x"),
			Order:   int64(i),
		}
		if w.rng.IntN(5) == 0 {
			d.Retries = 1
		}

		for range w.rng.IntN(4) {
			if len(known) > 0 {
				d.Dependencies = append(d.Dependencies, known[w.rng.IntN(len(known))])
			}
		}

		known = append(known, d.Key)
		u.Tasks = append(u.Tasks, d)
		if w.rng.IntN(3) == 0 {
			u.Keys = append(u.Keys, d.Key)
		}
	}

	w.apply(u)
}

// read has a worker process one message.
func (w *world) read(a string) {
	if len(w.mail[a]) == 0 {
		return
	}

	m := w.mail[a][0]
	w.mail[a] = w.mail[a][1:]

	switch m := m.(type) {
	case *wire.ComputeTask:
		w.running[a] = append(w.running[a], m)
	case *wire.StealRequest:
		i := slices.IndexFunc(w.running[a], func(r *wire.ComputeTask) bool { return r.Key == m.Key })
		response := &wire.StealResponse{Key: m.Key, StimulusID: m.StimulusID}
		switch {
		case w.held[a][m.Key]:
			response.State = "memory"
		case i >= 0 && (w.rng.IntN(3) == 0 || w.seceded[w.running[a][i]]):
			response.State = "executing"
		case i >= 0:
			response.State = "ready"
			w.running[a] = slices.Delete(w.running[a], i, i+1)
		}
		w.apply(StealResponse{Worker: a, StealResponse: response})
	case *wire.AcquireReplicas, *wire.RemoveReplicas:
		w.copyOrDrop(a, m)
	case *wire.WorkerStatusChange:
		w.apply(WorkerStatus{Address: a, Status: m.Status})
	case *wire.FreeKeys:
		for _, k := range m.Keys {
			w.running[a] = slices.DeleteFunc(w.running[a], func(r *wire.ComputeTask) bool { return r.Key == k })
			if w.held[a][k] {
				delete(w.held[a], k)
				w.apply(ReleaseWorkerData{Worker: a, ReleaseWorkerData: &wire.ReleaseWorkerData{Key: k}})
			}
		}
	}
}

// work finishes one of a worker's running tasks.
func (w *world) work(a string) {
	if len(w.running[a]) == 0 {
		return
	}

	i := w.rng.IntN(len(w.running[a]))
	r := w.running[a][i]
	w.running[a] = slices.Delete(w.running[a], i, i+1)

	switch w.rng.IntN(40) {
	case 0:
		w.apply(TaskErred{Worker: a, TaskErred: &wire.TaskErred{Key: r.Key, RunID: r.RunID, ExceptionText: "no"}})
	case 1:
		again := &wire.Reschedule{Key: r.Key}
		if w.rng.IntN(2) == 0 {
			again.Death = &wire.WorkerDeath{ProgramName: "p", ExitCode: 1}
		}
		w.apply(Reschedule{Worker: a, Reschedule: again})
	case 2:
		w.running[a] = append(w.running[a], r)
		w.seceded[r] = true
		w.apply(LongRunning{Worker: a, LongRunning: &wire.LongRunning{Key: r.Key, RunID: r.RunID, ComputeDuration: 1}})
	default:
		for _, d := range r.WhoHas { // the worker fetched the dependencies
			w.held[a][d.Key] = true
			w.apply(AddKeys{Worker: a, AddKeys: &wire.AddKeys{Keys: []wire.Key{d.Key}}})
		}

		w.held[a][r.Key] = true

		w.apply(TaskFinished{
			Worker: a,
			TaskFinished: &wire.TaskFinished{
				Key:        r.Key,
				RunID:      r.RunID,
				Nbytes:     int64(w.rng.IntN(5000)),
				StartStops: []wire.StartStop{{Action: "compute", Start: 1, Stop: 1 + w.rng.Float64()/1000}},
			},
		})
	}
}

// step performs a random action.
func (w *world) step() {
	as := w.workers()
	some := func(ks []wire.Key) []wire.Key {
		if len(ks) == 0 {
			return nil
		}
		i := w.rng.IntN(len(ks))
		return ks[i:min(len(ks), i+1+w.rng.IntN(3))]
	}

	n := w.rng.IntN(200)
	switch {
	case n < 3:
		w.graph(1 + w.rng.IntN(30))
	case n < 6:
		w.apply(ClientReleasesKeys{Client: "c", Keys: some(w.m.Wants("c"))})
	case n < 7:
		w.apply(CancelKeys{Client: "c", Keys: some(w.m.Wants("c")), Force: w.rng.IntN(2) == 0})
	case n < 8:
		w.apply(RetryKeys{Keys: some(w.m.Wants("c"))})
	case n < 9:
		w.apply(ClientDesiresKeys{Client: "c", Keys: some(w.m.Keys())})
	case n < 10 && len(as) > 1:
		w.leave(as[w.rng.IntN(len(as))], w.rng.IntN(2) == 0)
	case n < 11 && len(as) < 5:
		w.join()
	case n < 12 && len(as) > 0:
		a := as[w.rng.IntN(len(as))]
		w.apply(MissingData{Worker: a, Keys: some(w.m.HasWhat(a))})
	case n < 13 && len(as) > 0:
		status := []string{"paused", "running", "running"}[w.rng.IntN(3)]
		w.apply(WorkerStatus{Address: as[w.rng.IntN(len(as))], Status: status})
	case n < 14:
		w.next++
		k := wire.StrKey(fmt.Sprintf("data-%d", w.next))
		u := UpdateData{Client: "c", Nbytes: wire.KeySizes{{Key: k, Nbytes: 10}}}
		if len(as) > 0 {
			u.WhoHas = wire.KeyAddresses{{Key: k, Addresses: as[:1]}}
			w.held[as[0]][k] = true
		}
		w.apply(u)
	case n < 15:
		w.apply(Tick{})
	case n < 17:
		w.operation(as, some)
	case len(as) > 0:
		a := as[w.rng.IntN(len(as))]
		if n%2 == 0 {
			w.read(a)
		} else {
			w.work(a)
		}
	}
}

// finish runs all remaining work to completion, with no further worker failures.
func (w *world) finish() {
	w.join()

	for range 100_000 {
		for _, a := range w.workers() {
			w.apply(WorkerStatus{Address: a, Status: "running"})
			w.read(a)
			w.work(a)
		}

		idle := true // checked last: a worker can generate work for workers visited earlier
		for a := range w.held {
			idle = idle && len(w.mail[a])+len(w.running[a]) == 0
		}

		if idle && len(w.operations) == 0 {
			return
		}

		if idle {
			w.now = w.now.Add(10 * time.Second)
			w.apply(Tick{})
		}
	}

	w.t.Fatal("the work does not end")
}

func TestMachine_RandomHistories(t *testing.T) {
	requests := int64(0)
	copies := 0
	dropped := 0
	retired := 0

	seeds := uint64(40)
	if testing.Short() {
		seeds = 12
	}

	for seed := range seeds {
		w := newWorld(t, seed)
		w.join()
		for range 4000 {
			w.step()
		}
		w.finish()

		for _, k := range w.m.Wants("c") {
			s, _ := w.m.State(k)
			if (s != Memory && s != Erred) || w.latest[k] != s.String() {
				t.Fatalf("seed %d: %v ends %v, the client was told %q", seed, k, s, w.latest[k])
			}
		}

		for _, a := range w.workers() { // the scheduler and the worker must agree on what the worker holds
			for _, k := range w.m.HasWhat(a) {
				if !w.held[a][k] {
					t.Errorf("seed %d: %s is believed to hold %v", seed, a, k)
				}
			}
			if n := len(w.m.Processing(a)); n > 0 {
				t.Errorf("seed %d: %s still has %d tasks", seed, a, n)
			}
		}

		stealing := w.m.StealingStats()
		for _, n := range stealing.Requests {
			requests += n
		}
		if stealing.InFlight > 0 {
			t.Errorf("seed %d: %d requests to steal have no answer", seed, stealing.InFlight)
		}

		copies = copies + w.copies
		dropped = dropped + w.dropped
		retired = retired + w.retired

		w.apply(RemoveClient{ID: "c"})
		if ks := w.m.Keys(); len(ks) > 0 {
			t.Fatalf("seed %d: %d tasks are left that nobody wants: %v", seed, len(ks), ks)
		}
	}

	if requests < 20 {
		t.Errorf("only %d requests to steal in all histories", requests)
	}
	if copies < 100 || dropped < 100 || retired < 20 {
		t.Errorf("only %d copies made, %d dropped and %d workers retired in all histories", copies, dropped, retired)
	}
}

// checkReplicaRequests checks that the machine never drops the last replica and requests
// only missing replicas.
func checkReplicaRequests(t *testing.T, m *Machine, out Output) {
	t.Helper()

	for _, w := range out.WorkerMessages {
		switch msg := w.Msg.(type) {
		case *wire.RemoveReplicas:
			for _, k := range msg.Keys {
				if i, _ := m.Task(k); i.State != Memory || slices.Contains(i.WhoHas, w.Address) || i.Actor {
					t.Fatalf("%s is to drop %v, which is %v on %v", w.Address, k, i.State, i.WhoHas)
				}
			}

		case *wire.AcquireReplicas:
			for n, h := range msg.WhoHas {
				i, _ := m.Task(h.Key)
				if i.State != Memory || slices.Contains(i.WhoHas, w.Address) || len(h.Addresses) == 0 ||
					msg.Nbytes[n].Key != h.Key || i.Actor {
					t.Fatalf("%s is to fetch %v from %v, which is %v on %v", w.Address, h.Key, h.Addresses, i.State, i.WhoHas)
				}
			}
		}
	}
}

// copyOrDrop has a worker process replica requests. It randomly fails to carry them out
// or does not respond.
func (w *world) copyOrDrop(a string, m wire.Msg) {
	switch m := m.(type) {
	case *wire.AcquireReplicas:
		for _, h := range m.WhoHas {
			if w.rng.IntN(6) == 0 || !slices.ContainsFunc(h.Addresses, func(from string) bool { return w.held[from][h.Key] }) {
				continue
			}
			w.held[a][h.Key] = true
			w.copies++
			w.apply(AddKeys{Worker: a, AddKeys: &wire.AddKeys{Keys: []wire.Key{h.Key}}})
		}

	case *wire.RemoveReplicas:
		for _, k := range m.Keys {
			if w.held[a][k] && w.rng.IntN(5) == 0 {
				w.apply(AddKeys{Worker: a, AddKeys: &wire.AddKeys{Keys: []wire.Key{k}}})
				continue
			}
			delete(w.held[a], k)
			w.dropped++
			w.apply(ReleaseWorkerData{Worker: a, ReleaseWorkerData: &wire.ReleaseWorkerData{Key: k}})
		}
	}
}

// operation starts or cancels a random operation.
func (w *world) operation(as []string, some func([]wire.Key) []wire.Key) {
	w.next++
	id := int64(w.next)
	timeout := time.Duration(w.rng.IntN(3000)) * time.Millisecond
	kind := w.rng.IntN(8)
	if kind < 5 {
		w.operations[id] = ""
	}

	switch {
	case kind < 2:
		w.apply(Replicate{ID: id, Keys: some(w.m.Keys()), N: w.rng.IntN(4), Timeout: timeout})
	case kind < 3:
		w.apply(Rebalance{ID: id, Timeout: timeout})
	case kind < 5 && len(as) > 0:
		w.operations[id] = as[w.rng.IntN(len(as))]
		w.apply(Retire{ID: id, Address: w.operations[id], Timeout: timeout})
	case kind < 5:
		delete(w.operations, id)
	case kind < 6:
		for open := range w.operations {
			delete(w.operations, open)
			w.apply(CancelOperation{ID: open})
			break
		}
	default:
		w.apply(ManageMemory{Method: ManagerRunOnce})
	}
}

// operationsDone removes the workers that have been retired.
func (w *world) operationsDone(done []OperationResult) {
	for _, d := range done {
		address := w.operations[d.ID]
		delete(w.operations, d.ID)
		if _, alive := w.held[address]; alive && d.Status == OperationOK {
			w.retired++
			w.leave(address, true)
		}
	}
}
