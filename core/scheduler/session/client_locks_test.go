package session

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

func (h *harness) connectHolder(worker string) (*Client, *fakeConn) {
	conn := new(fakeConn)
	c := h.AddClient(&wire.RegisterClient{Client: "c", Worker: worker}, Origin{GDask: true}, conn)
	caller := coord.Caller{Owner: coord.Owner{Client: c.ID}}
	h.Coordinate(coord.MultiAcquire{Caller: caller, ID: "id", Locks: []wire.Key{wire.StrKey("a")}, Need: 1})
	return c, conn
}

// keptFor returns how long it takes until c is removed.
func (h *harness) keptFor(c *Client) (d time.Duration) {
	for ; !c.removed && d < time.Hour; d += time.Second {
		h.run(time.Second)
	}
	return d
}

func TestLockHolder_OutlivesWorker(t *testing.T) {
	endings := map[string]time.Duration{"exit": 0, "release": 0, "cut": 29 * time.Second, "reset": 29 * time.Second}
	for ending, want := range endings {
		h := newHarness(t, Config{WorkerGrace: 28 * time.Second, ClientGrace: time.Minute})
		w, _ := h.join(&wire.RegisterWorker{Address: "tcp://w:1", Status: "running", NThreads: 1})
		c, conn := h.connectHolder(w.Address)

		h.RemoveWorker(w, "test")
		revoked := slices.ContainsFunc(conn.sent, func(m wire.Msg) bool { return m.Op() == wire.RevokeLocksOp })
		if !revoked || !h.holdsLocks(c) {
			t.Fatalf("revoked: %v, held: %v", revoked, h.holdsLocks(c))
		}

		w.contact = state.Lost
		if ending == "exit" || ending == "reset" {
			w.contact = state.Exited
		}
		c.CutOff = ending == "reset"
		if ending == "release" {
			h.Coordinate(coord.MultiRelease{ID: "id"})
			h.run(time.Second)
			if conn.closes == 0 {
				t.Error("an orphan without locks stays connected")
			}
		}

		h.ClientDisconnected(c, conn, false)
		if got := h.keptFor(c); got != want {
			t.Errorf("%s: kept for %v, want %v", ending, got, want)
		}
	}
}

func TestTaskClient_LateGraphIsReleased(t *testing.T) {
	h := newHarness(t, Config{})
	w, _ := h.join(&wire.RegisterWorker{Address: "tcp://w:1", Status: "running", NThreads: 1})
	conn := new(fakeConn)
	c := h.AddClient(&wire.RegisterClient{Client: "c", Worker: w.Address}, Origin{GDask: true}, conn)

	h.RemoveWorker(w, "test")
	if conn.closes == 0 {
		t.Fatal("the client of a lost worker stays connected")
	}

	key := wire.StrKey("late")
	task := wire.TaskDef{Key: key, RunSpec: wire.BytesOpaque([]byte("spec"))}
	h.Apply(state.UpdateGraph{Client: c.ID, Tasks: []wire.TaskDef{task}, Keys: []wire.Key{key}})
	if _, known := h.machine.State(key); !known {
		t.Fatal("the graph was not added")
	}

	h.ClientDisconnected(c, conn, false)
	if current, known := h.machine.State(key); known || h.Client(c.ID) != nil {
		t.Errorf("the client is %v, and its task is %v", h.Client(c.ID), current)
	}
}

func TestLockHolder_MinimumGrace(t *testing.T) {
	for moved, want := range map[bool]time.Duration{false: minLockGrace, true: minLockGrace + movedGrace} {
		h := newHarness(t, Config{ClientGrace: -1})
		c, conn := h.connectHolder("")
		h.ClientDisconnected(c, conn, false)
		c.restored = moved
		h.coordination.address = "tcp://elsewhere:1"

		if got := h.keptFor(c); got != want+time.Second {
			t.Errorf("kept for %v, want %v", got, want)
		}
	}
}

func TestLockHolder_GraceStartsWhenWorkerFindsMovedScheduler(t *testing.T) {
	h := newHarness(t, Config{WorkerGrace: 28 * time.Second})
	c, conn := h.connectHolder("tcp://w:1")
	h.ClientDisconnected(c, conn, false)
	c.restored = true
	h.coordination.address = "tcp://elsewhere:1"

	h.run(time.Minute)
	h.join(&wire.RegisterWorker{Address: "tcp://w:1", Status: "running", NThreads: 1})
	if got := h.keptFor(c); got != 29*time.Second {
		t.Errorf("kept for %v", got)
	}
}

func TestAdmitRequest_RejectsEarlierConnection(t *testing.T) {
	c := new(Client)
	got := []bool{c.AdmitRequest(1), c.AdmitRequest(2), c.AdmitRequest(1), c.AdmitRequest(0)}
	if !slices.Equal(got, []bool{true, true, false, true}) {
		t.Error(got)
	}
}

func TestBatch_IgnoresAndReportsSupersededSuccess(t *testing.T) {
	h := newBatchHarness(t)
	w, task := h.assign(map[string]any{})
	h.reportOutcome(w, &wire.Outcome{Task: task.Item.Task, Status: "exit code 1"})

	late, _ := h.join(&wire.RegisterWorker{Address: "tcp://late:1", Name: wire.StringOpaque("late"), Status: "running", NThreads: 1})
	h.reportOutcome(late, &wire.Outcome{Task: task.Item.Task})
	if got := h.summary(); got.Failed != 1 || !strings.Contains(got.Warning, "unreachable worker") {
		t.Errorf("got %+v", got)
	}
}

func TestBatch_WarnsOfAbandonedAttempt(t *testing.T) {
	h := newBatchHarness(t)
	w, task := h.assign(map[string]any{})
	h.Apply(WorkerEvent(w.Address, &wire.TaskStarted{Key: task.Key, RunID: task.RunID}))
	w.ttlViolation = "it was unreachable"
	h.RemoveWorker(w, w.ttlViolation)
	h.FinishTurn()

	w, task = h.assign(map[string]any{})
	h.reportOutcome(w, &wire.Outcome{Task: task.Item.Task})
	page, _, _ := h.Batches().Tasks(h.machine, batch.TasksRequest{Batch: "a"})
	if got := page.Tasks[0]; got.State != batch.Done || !strings.Contains(got.Warning, "unreachable worker") {
		t.Errorf("got %+v", got)
	}
}
