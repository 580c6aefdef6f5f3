package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// script applies events to a machine and records the output as lines, such as "w1:
// compute x" or "c: x in memory", for expect to compare.
type script struct {
	t         *testing.T
	m         *Machine
	now       time.Time
	lines     []string
	runs      map[string]*wire.ComputeTask  // latest assignments, keyed by "worker key"
	last      []Transition                  // transitions caused by the latest event
	requested map[string]*wire.StealRequest // latest steal requests, by key
	ends      []string                      // operation results; see done
	reason    string                        // Reason field of the latest result

	slowDownloads bool // the test reports the downloads of environments; otherwise they finish immediately
}

func newScript(t *testing.T, change ...func(*Config)) *script {
	t.Helper()

	c := DefaultConfig()
	c.WorkerSaturation = 1
	c.Validate = true

	for _, f := range change {
		f(&c)
	}

	s := &script{
		t:         t,
		m:         New(c),
		now:       time.Unix(1e9, 0),
		runs:      map[string]*wire.ComputeTask{},
		requested: map[string]*wire.StealRequest{},
	}
	s.do(AddClient{ID: "c"})
	return s
}

// do advances the clock by one millisecond and applies an event.
func (s *script) do(e Event) {
	s.t.Helper()

	if w, ok := e.(AddWorker); ok {
		e = s.withCurrentGenerations(w)
	}

	s.now = s.now.Add(time.Millisecond)
	before := s.m.Transitions()
	s.m.Apply(s.now, e)

	out := s.m.Drain()
	if len(out.Errors) > 0 {
		s.t.Fatalf("%T: %q", e, out.Errors)
	}

	story := s.m.Story()
	s.last = story[len(story)-min(len(story), int(s.m.Transitions()-before)):]

	for _, l := range s.last {
		if !declared[[2]State{l.From, l.To}] {
			s.t.Fatalf("%T: undeclared transition of %v from %v to %v", e, l.Key, l.From, l.To)
		}
	}
	s.note(out)

	for _, m := range slices.Clone(out.WorkerMessages) { // the next event reuses the slice
		if download, ok := m.Msg.(*wire.DownloadEnvironment); ok && !s.slowDownloads {
			binding, _ := s.m.Binding(m.Address)
			s.do(ReportBinding{Worker: m.Address, Binding: binding, Downloaded: download.ID})
		}
	}
}

func (s *script) note(out Output) {
	say := func(format string, a ...any) { s.lines = append(s.lines, fmt.Sprintf(format, a...)) }
	for _, r := range out.RejectedWorkers {
		say("reject %s: %s", r.Address, r.Reason)
	}

	for _, m := range out.WorkerMessages {
		if msg, ok := m.Msg.(*wire.ComputeTask); ok {
			s.runs[m.Address+" "+msg.Key.String()] = msg
		}
		if r, ok := m.Msg.(*wire.StealRequest); ok {
			s.requested[r.Key.String()] = r
		}
		if _, ok := m.Msg.(*wire.DownloadEnvironment); !ok || s.slowDownloads {
			say("%s: %s", m.Address, messageText(m.Msg))
		}
	}

	for _, m := range out.ClientMessages {
		say("%s: %s", m.Client, messageText(m.Msg))
	}

	for _, d := range out.OperationResults {
		s.ends = append(s.ends, strings.TrimSpace(fmt.Sprint(d.ID, " ", d.Status, " ", names(d.Keys))))
		s.reason = d.Reason
	}
}

func messageText(m wire.Msg) string {
	switch m := m.(type) {
	case *wire.ComputeTask:
		return "compute " + m.Key.String()
	case *wire.FreeKeys:
		return "free " + names(m.Keys)
	case *wire.RemoveWorker:
		return "gone " + m.Worker
	case *wire.StealRequest:
		return "give up " + m.Key.String()
	case *wire.RemoveReplicas:
		return "drop " + names(m.Keys)
	case *wire.AcquireReplicas:
		r := "fetch"
		for _, w := range m.WhoHas {
			r += fmt.Sprintf(" %v=%v", w.Key, w.Addresses)
		}
		return r
	case *wire.WorkerStatusChange:
		return "status " + m.Status
	case *wire.RefreshWhoHas:
		r := "who has"
		for _, w := range m.WhoHas {
			r += fmt.Sprintf(" %v=%v", w.Key, w.Addresses)
		}
		return r
	case *wire.KeyInMemory:
		return m.Key.String() + " in memory"
	case *wire.TaskErred:
		return m.Key.String() + " erred: " + m.ExceptionText
	case *wire.CancelledKeys:
		return fmt.Sprintf("%s cancelled: %s: %s", names(m.Keys), m.Reason, m.Msg)
	case *wire.TaskRetried:
		return m.Key.String() + " retried"
	case *wire.LostData:
		return m.Key.String() + " lost"
	case *wire.Restart:
		return "restart"
	case *wire.ShuffleFail:
		return fmt.Sprintf("end run %d of shuffle %s", m.RunID, m.ShuffleID)
	}

	return fmt.Sprintf("%T", m)
}

func names(ks []wire.Key) string {
	addresses := make([]string, len(ks))
	for i, k := range ks {
		addresses[i] = k.String()
	}
	return strings.Join(addresses, " ")
}

// expect checks that the lines recorded since the last call match want, in any order.
func (s *script) expect(want ...string) {
	s.t.Helper()

	got := slices.Sorted(slices.Values(s.lines))
	slices.Sort(want)
	if !slices.Equal(got, want) {
		s.t.Fatalf("the machine said\n  %s\nwant\n  %s", strings.Join(got, "\n  "), strings.Join(want, "\n  "))
	}
	s.lines = nil
}

// skip discards the lines recorded so far.
func (s *script) skip() { s.lines = nil }

// said returns the line that starts with prefix. Exactly one line must match.
func (s *script) said(prefix string) string {
	s.t.Helper()

	var addresses []string
	for _, l := range s.lines {
		if strings.HasPrefix(l, prefix) {
			addresses = append(addresses, l)
		}
	}
	if len(addresses) != 1 {
		s.t.Fatalf("%d lines begin with %q:\n  %s", len(addresses), prefix, strings.Join(s.lines, "\n  "))
	}
	return addresses[0]
}

// contains checks that the line contains each of the parts.
func (s *script) contains(line string, parts ...string) {
	s.t.Helper()
	for _, p := range parts {
		if !strings.Contains(line, p) {
			s.t.Errorf("%q does not say %q", line, p)
		}
	}
}

// states checks task states, given as strings such as "x memory" or "z forgotten".
func (s *script) states(want ...string) {
	s.t.Helper()

	for _, w := range want {
		key, state, _ := strings.Cut(w, " ")
		if got, _ := s.m.State(wire.StrKey(key)); got.String() != state {
			s.t.Fatalf("%s is %v, want %s", key, got, state)
		}
	}
}

// ks converts names to string keys.
func ks(names ...string) []wire.Key {
	r := make([]wire.Key, len(names))
	for i, n := range names {
		r[i] = wire.StrKey(n)
	}
	return r
}

// taskDef parses "x", or "z<-x,y" for a task with dependencies.
func taskDef(text string) wire.TaskDef {
	name, inputs, found := strings.Cut(text, "<-")
	d := wire.TaskDef{Key: wire.StrKey(name), RunSpec: wire.StringOpaque("f")}
	if found {
		d.Dependencies = ks(strings.Split(inputs, ",")...)
	}
	return d
}

// graph returns an event in which client c submits the given tasks and requests the keys
// in wants.
func graph(wants string, defs ...any) UpdateGraph {
	u := UpdateGraph{Client: "c", Keys: ks(strings.Fields(wants)...)}
	for i, d := range defs {
		t, ok := d.(wire.TaskDef)
		if !ok {
			t = taskDef(d.(string))
		}
		t.Order = int64(i)
		u.Tasks = append(u.Tasks, t)
	}
	return u
}

func (s *script) submit(wants string, defs ...any) {
	s.t.Helper()
	s.do(graph(wants, defs...))
}

// join adds running single-threaded workers.
func (s *script) join(names ...string) {
	s.t.Helper()
	for _, n := range names {
		s.do(AddWorker{Address: n, NThreads: 1, Status: "running"})
	}
}

// finish reports that the current run of a key succeeded.
func (s *script) finish(worker, key string, nbytes ...int64) {
	s.t.Helper()
	f := &wire.TaskFinished{Key: wire.StrKey(key), RunID: s.run(worker, key).RunID, Nbytes: 8}
	if len(nbytes) > 0 {
		f.Nbytes = nbytes[0]
	}
	s.do(TaskFinished{Worker: worker, TaskFinished: f})
}

// timed is like finish but also reports a duration.
func (s *script) timed(worker, key string, d time.Duration) {
	s.t.Helper()

	s.do(TaskFinished{Worker: worker, TaskFinished: &wire.TaskFinished{
		Key:        wire.StrKey(key),
		RunID:      s.run(worker, key).RunID,
		Nbytes:     8,
		StartStops: []wire.StartStop{{Action: "compute", Start: 1, Stop: 1 + d.Seconds()}},
	}})
}

func (s *script) fail(worker, key string) {
	s.t.Helper()
	s.do(TaskErred{Worker: worker, TaskErred: &wire.TaskErred{
		Key:           wire.StrKey(key),
		RunID:         s.run(worker, key).RunID,
		ExceptionText: "boom " + key,
	}})
}

// run returns the latest assignment of a key to a worker.
func (s *script) run(worker, key string) *wire.ComputeTask {
	s.t.Helper()
	msg := s.runs[worker+" "+wire.StrKey(key).String()]
	if msg == nil {
		s.t.Fatalf("%s was never told to compute %s; runs: %q", worker, key, slices.Sorted(maps.Keys(s.runs)))
	}
	return msg
}

func (s *script) secede(worker, key string) {
	s.t.Helper()
	s.do(LongRunning{Worker: worker, LongRunning: &wire.LongRunning{Key: wire.StrKey(key), RunID: s.run(worker, key).RunID}})
}

func (s *script) reschedule(worker, key string) {
	s.t.Helper()
	s.do(Reschedule{Worker: worker, Reschedule: &wire.Reschedule{Key: wire.StrKey(key)}})
}

// lose removes a worker unexpectedly; leave removes it cleanly.
func (s *script) lose(worker string) {
	s.t.Helper()
	s.do(RemoveWorker{Address: worker})
}
func (s *script) leave(worker string) {
	s.t.Helper()
	s.do(RemoveWorker{Address: worker, Expected: true})
}

func (s *script) status(worker, status string) {
	s.t.Helper()
	s.do(WorkerStatus{Address: worker, Status: status})
}

func (s *script) release(keys ...string) {
	s.t.Helper()
	s.do(ClientReleasesKeys{Client: "c", Keys: ks(keys...)})
}

// scatter places 8-byte values on a worker. If client is empty, no client wants them.
func (s *script) scatter(client, worker string, keys ...string) {
	s.t.Helper()

	u := UpdateData{Client: client}
	for _, k := range ks(keys...) {
		u.WhoHas = append(u.WhoHas, wire.KeyAddress{Key: k, Addresses: []string{worker}})
		u.Nbytes = append(u.Nbytes, wire.KeySize{Key: k, Nbytes: 8})
	}
	s.do(u)
}

// replica reports that a worker fetched the given keys.
func (s *script) replica(worker string, keys ...string) {
	s.t.Helper()
	s.do(AddKeys{Worker: worker, AddKeys: &wire.AddKeys{Keys: ks(keys...)}})
}

// yields responds to the latest steal request for a key with the given task state.
func (s *script) yields(worker, key, state string) {
	s.t.Helper()
	r := s.requested[wire.StrKey(key).String()]
	if r == nil {
		s.t.Fatalf("nobody was asked to give up %s", key)
	}
	s.do(StealResponse{Worker: worker, StealResponse: &wire.StealResponse{Key: r.Key, State: state, StimulusID: r.StimulusID}})
}

// wait advances the clock and sends a Tick.
func (s *script) wait(d time.Duration) {
	s.t.Helper()
	s.now = s.now.Add(d)
	s.do(Tick{})
}

// noFailFast makes unrunnable tasks wait instead of failing.
func noFailFast(c *Config) { c.FailFast = false }
