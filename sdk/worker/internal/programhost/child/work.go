package child

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// flushAfter is how long the runs in one message may take in total before the program
// host sends the finished results and returns the unstarted runs.
const flushAfter = 300 * time.Microsecond

// A workConnection is a connection on which the worker sends runs. They execute
// sequentially on the goroutine that reads the messages.
type workConnection struct {
	programHost *programHost
	executor    *exec.Executor
	timer       *time.Timer       // calls flushEarly
	received    []programhost.Run // buffer reused for each message; owned by next

	mu         sync.Mutex
	conn       *wire.Conn // nil until connected
	runs       []sentRun  // runs from the latest message
	first      int        // runs[:first] have finished
	unfinished int
	flushAt    time.Time            // when flushEarly is due
	early      bool                 // the runs are slow, so results are sent individually
	results    []programhost.Result // results not yet sent
	spare      []programhost.Result // buffer reused for results
}

// A sentRun is a run received from the worker.
type sentRun struct {
	id      uint64
	run     *exec.Run // nil once finished
	seceded bool

	// secessions counts how often the function has seceded, in order to detect stale
	// responses to OpRejoin.
	secessions int
}

func newWorkConnection(h *programHost) *workConnection {
	w := &workConnection{programHost: h}
	w.executor = exec.New(exec.Settings{
		Registry:       h.settings.Registry,
		Post:           w.post,
		Spiller:        h.spiller,
		Worker:         h.worker,
		NewActor:       func(key wire.Key, object any) (any, error) { return h.actors.Create(key, object) },
		AwaitFunctions: true,
	})

	w.timer = time.AfterFunc(time.Hour, w.flushEarly)
	w.timer.Stop()
	return w
}

// open connects to the worker and starts serving its runs.
func (w *workConnection) open() {
	c, err := w.connect()
	if err != nil {
		w.closeAndRemove(err)
		return
	}

	if w.programHost.worker.welcome.SharedMemory {
		c.ShareMemory()
	}
	if w.programHost.worker.welcome.LargeValues {
		c.ReadLargeValues()
	}

	w.mu.Lock()
	w.conn = c
	w.mu.Unlock()

	if !w.executor.RunFrom(w.next) { // closed in the meantime
		w.closeAndRemove(c.Close())
	}
}

// connectBackoff is the delay between attempts to connect to the worker.
var connectBackoff = retry.Policy{Initial: 10 * time.Millisecond, Max: time.Second}

// connect dials the worker, retrying until the program host stops. The process may be
// temporarily out of file descriptors, and the worker is waiting for the connection.
func (w *workConnection) connect() (*wire.Conn, error) {
	for attempt := 0; ; attempt++ {
		hello := &programhost.Hello{Connection: programhost.WorkConnection}
		c, err := connect(w.programHost.ctx, w.programHost.settings, hello)
		if err == nil || w.programHost.ctx.Err() != nil {
			return c, err
		}

		if attempt == 0 {
			w.programHost.worker.logger.Warn("program failed to open another connection to its worker; retrying",
				"error", err)
		}
		_ = connectBackoff.Wait(w.programHost.ctx, attempt) // the next attempt detects cancellation
	}
}

// next waits for the next batch of runs. It returns false once the connection is closed.
func (w *workConnection) next() ([]*exec.Run, bool) {
	for {
		m := programhost.ToHost{Runs: w.received[:0]}
		err := w.conn.RecvValue(&m)
		if errors.Is(err, wire.ErrFilesLost) {
			w.refuse(m.Runs, err)
			m.Runs = nil
			err = nil
		}

		if m.NoFiles {
			w.conn.PauseSharing()
		}

		if err == nil {
			w.programHost.values.release(m.Release, w.programHost.actors)
			if len(m.Get) > 0 {
				encoded := w.programHost.values.encode(m.Get, m.Exact, w.conn.SharesMemory())
				err = w.conn.SendValue(&programhost.ToWorker{Values: encoded})
			}
		}
		if err != nil {
			w.closeAndRemove(err)
			return nil, false
		}

		w.programHost.cancelRuns(m.Cancel)
		runs := w.prepare(m.Runs)
		clear(m.Runs)
		w.received = m.Runs

		if len(runs) > 0 {
			return runs, true
		}
	}
}

// refuse asks the worker to resend runs.
func (w *workConnection) refuse(runs []programhost.Run, cause error) {
	w.programHost.worker.logger.Warn("program has too many open files, so large task inputs must be resent, " +
		"which is slower; close files or raise the limit (ulimit -n)")

	w.mu.Lock()
	for i := range runs {
		w.results = append(w.results, programhost.Result{
			Run:     runs[i].ID,
			Outcome: programhost.NotReceived,
			Failure: &programhost.Failure{Text: cause.Error()},
		})
	}
	w.mu.Unlock()

	w.send()
}

// closeAndRemove closes the connection and removes it from the program host.
func (w *workConnection) closeAndRemove(err error) {
	if err != nil && !errors.Is(err, io.EOF) && w.programHost.ctx.Err() == nil {
		w.programHost.worker.logger.Warn("lost connection to worker", "error", err)
	}
	w.close()

	w.programHost.mu.Lock()
	defer w.programHost.mu.Unlock()
	delete(w.programHost.work, w)
}

// close cancels the connection's runs and returns a channel that is closed when they have
// finished.
func (w *workConnection) close() <-chan struct{} {
	w.mu.Lock()
	c := w.conn
	w.mu.Unlock()

	w.timer.Stop()
	done := w.executor.Close(errStopping)
	if c != nil {
		_ = c.Close()
	}
	return done
}

// prepare registers the runs in a message and returns those that can be executed.
func (w *workConnection) prepare(sent []programhost.Run) []*exec.Run {
	if len(sent) == 0 {
		return nil
	}

	messages := make([]wire.ComputeTask, len(sent))
	runs := make([]*exec.Run, 0, len(sent))

	w.mu.Lock()
	if w.unfinished == 0 {
		w.runs = w.runs[:0]
		w.first = 0
		w.early = false
	}
	w.unfinished += len(sent)

	for i := range sent {
		s := &sent[i]
		messages[i] = wire.ComputeTask{
			Key:         s.Key,
			RunSpec:     s.Call,
			Runtime:     exec.RuntimeGo,
			Timeout:     s.Timeout,
			Priority:    s.Priority,
			Annotations: s.Annotations,
			Actor:       s.Actor,
		}

		r := w.executor.NewRunFromMessage(&messages[i], len(s.Inputs))
		r.SetAssigned(s.Assigned)
		w.runs = append(w.runs, sentRun{id: s.ID, run: r})

		if err := w.addInputs(r, s.Inputs); err != nil {
			w.recordResultLocked(len(w.runs)-1, programhost.Result{
				Outcome: programhost.Failed,
				Failure: &programhost.Failure{Text: err.Error()},
			})
			continue
		}

		if w.programHost.cancelled.has(s.ID) {
			w.recordResultLocked(len(w.runs)-1, programhost.Result{Outcome: programhost.NotBegun})
			continue
		}
		runs = append(runs, r)
	}

	if len(runs) > 1 {
		w.flushAt = time.Now().Add(flushAfter)
		w.timer.Reset(flushAfter)
	}
	w.mu.Unlock()

	if len(runs) == 0 {
		w.send()
	}

	return runs
}

func (w *workConnection) addInputs(r *exec.Run, inputs []programhost.Input) error {
	for i := range inputs {
		v, err := w.programHost.values.input(&inputs[i])
		if err != nil {
			return err
		}
		r.AddInput(inputs[i].Key, v)
	}
	return nil
}
