package supervise

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/process"
)

// fakeProcess is a configurable Instance that records its calls.
type fakeProcess struct {
	pid       int
	done      chan struct{}
	ended     chan struct{}
	workErr   error
	stops     atomic.Uint64                       // counts suspends and resumes; odd while suspended
	shutdown  func(ctx context.Context) error     // if nil, the process exits cleanly
	signal    func(f *fakeProcess, sig os.Signal) // if nil, SIGTERM terminates the process
	cleanedUp chan struct{}                       // if not nil, Close blocks until it is closed
	stderr    []string                            // reported by Exit
	started   time.Time                           // reference time for recorded calls
	mu        sync.Mutex                          // guards the fields below
	exit      process.Exit
	dead      bool
	recorded  []string
}

func newFakeProcess(pid int) *fakeProcess {
	return &fakeProcess{pid: pid, done: make(chan struct{}), ended: make(chan struct{}), started: time.Now()}
}

func (f *fakeProcess) record(format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.recorded = append(f.recorded, fmt.Sprintf("%v ", time.Since(f.started))+fmt.Sprintf(format, args...))
}

func (f *fakeProcess) calls() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.recorded)
}

// exitWith makes the process exit with a code or signal. Only the first call has any effect.
func (f *fakeProcess) exitWith(code int, sig string) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.dead {
		return
	}

	f.dead = true
	f.exit = process.Exit{Code: code, Signal: sig, Stderr: f.stderr, Panicked: code == 2}
	close(f.done)
}

// finishWork stops the work but leaves the process running.
func (f *fakeProcess) finishWork(err error) {
	f.workErr = err
	close(f.ended)
}

func (f *fakeProcess) Pid() int                  { return f.pid }
func (f *fakeProcess) Address() string           { return fmt.Sprintf("tcp://127.0.0.1:%d", f.pid) }
func (f *fakeProcess) Done() <-chan struct{}     { return f.done }
func (f *fakeProcess) Exit() process.Exit        { return f.exit }
func (f *fakeProcess) WorkDone() <-chan struct{} { return f.ended }
func (f *fakeProcess) WorkErr() error            { return f.workErr }

func (f *fakeProcess) Shutdown(ctx context.Context, grace time.Duration, reason string) error {
	f.record("shutdown within %v: %s", grace, reason)
	if f.shutdown != nil {
		return f.shutdown(ctx)
	}
	f.exitWith(0, "")
	return nil
}

func (f *fakeProcess) Signal(sig os.Signal) {
	if sig == syscall.SIGCONT {
		f.wake()
		return
	}

	f.record("%v", sig)
	switch {
	case f.signal != nil:
		f.signal(f, sig)
	case sig == syscall.SIGTERM && f.stops.Load()%2 == 0:
		f.exitWith(0, "")
	}
}

func (f *fakeProcess) Kill() { f.exitWith(-1, "killed") }

func (f *fakeProcess) Close() {
	f.record("close")
	if f.cleanedUp != nil {
		<-f.cleanedUp
	}
}

// waitForever simulates a call that never gets a response.
func waitForever(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func ignoreSignals(*fakeProcess, os.Signal) {}

// hang makes the process ignore all calls and SIGTERM.
func hang(f *fakeProcess) { f.shutdown, f.signal = waitForever, ignoreSignals }

// stop suspends the process, like SIGSTOP.
func (f *fakeProcess) stop() { f.stops.Store(f.stops.Load() | 1) }

// wake resumes the process. The call is recorded only if the process was suspended.
func (f *fakeProcess) wake() {
	if n := f.stops.Load(); n%2 == 1 {
		f.record("goes on")
		f.stops.Store(n + 1)
	}
}

// fakeLauncher starts fake processes, with PIDs counting from 1, and collects the
// supervisor's reports about them.
type fakeLauncher struct {
	setup          func(n int, f *fakeProcess) // optional; configures the process before it runs
	failStart      func(n int) error           // optional; makes the start fail
	launched       chan *fakeProcess
	mu             sync.Mutex
	starts         int
	processes      map[int]*fakeProcess
	times          []time.Time
	unexpected     []*ExitError
	memoryExceeded []*ExitError
	expected       []*ExitError
}

func newFakeLauncher() *fakeLauncher {
	return &fakeLauncher{launched: make(chan *fakeProcess, 100), processes: map[int]*fakeProcess{}}
}

// suspendState reports whether a fake process is suspended.
func (n *fakeLauncher) suspendState(pid int) (number uint64, stopped bool) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if f := n.processes[pid]; f != nil {
		number = f.stops.Load()
	}
	return number, number%2 == 1
}

func (n *fakeLauncher) launch(context.Context) (Instance, error) {
	n.mu.Lock()
	n.starts++
	n.times = append(n.times, time.Now())
	number := n.starts
	n.mu.Unlock()

	if n.failStart != nil {
		if err := n.failStart(number); err != nil {
			return nil, err
		}
	}

	f := newFakeProcess(number)
	if n.setup != nil {
		n.setup(number, f)
	}

	n.mu.Lock()
	n.processes[number] = f
	n.mu.Unlock()

	n.launched <- f
	return f, nil
}

func (n *fakeLauncher) settings() Settings {
	keep := func(to *[]*ExitError) func(*ExitError) {
		return func(e *ExitError) {
			n.mu.Lock()
			defer n.mu.Unlock()
			*to = append(*to, e)
		}
	}

	return Settings{
		Name:             `plugin "mycustom"`,
		Launch:           n.launch,
		Logger:           hclog.NewNullLogger(),
		OnExit:           keep(&n.unexpected),
		OnMemoryExceeded: keep(&n.memoryExceeded),
		OnExpectedExit:   keep(&n.expected),
		system:           system{suspendState: n.suspendState, readUsage: func(int) usage { return usage{} }},
	}
}

// unexpectedExits returns the unexpected exits reported so far.
func (n *fakeLauncher) unexpectedExits() []*ExitError {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.unexpected)
}

func (n *fakeLauncher) startTimes() []time.Time {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.times)
}

func (n *fakeLauncher) start(t *testing.T, set Settings) *Supervisor {
	t.Helper()
	s, err := Start(t.Context(), set)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// checkNear fails the test if got differs from want by more than the jitter.
func checkNear(t *testing.T, what string, got, want time.Duration) {
	t.Helper()
	if got < want*8/10 || got > want*12/10 {
		t.Errorf("%s: %v, want %v give or take a fifth", what, got, want)
	}
}

// advance advances the fake clock and waits until all goroutines are blocked.
func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// stop stops s within a minute of fake time.
func stop(t *testing.T, s *Supervisor) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	if err := s.Stop(ctx, "the test is over"); err != nil {
		t.Errorf("stop: %v", err)
	}
}

// checkState checks the supervisor's snapshot.
func checkState(t *testing.T, s *Supervisor, want State, pid, restarts int) {
	t.Helper()
	address := fmt.Sprintf("tcp://127.0.0.1:%d", pid)
	if got := s.Snapshot(); got != (Snapshot{want, pid, address, restarts}) {
		t.Errorf("is %+v, want %s with process %d after %d restarts", got, want, pid, restarts)
	}
}

var errTest = errors.New("no such model")
