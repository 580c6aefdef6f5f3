package parent

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// lines captures log output and signals each write.
type lines struct {
	mu    sync.Mutex
	text  string
	added chan struct{}
}

func newLines() (*lines, hclog.Logger) {
	l := &lines{added: make(chan struct{}, 1)}
	return l, hclog.New(&hclog.LoggerOptions{Output: l, Level: hclog.Debug})
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	l.text += string(b)
	l.mu.Unlock()

	select {
	case l.added <- struct{}{}:
	default:
	}
	return len(b), nil
}

// await waits until text has been logged n times.
func (l *lines) await(t *testing.T, text string, n int) {
	t.Helper()

	timeout := time.After(30 * time.Second)
	for {
		l.mu.Lock()
		found := strings.Count(l.text, text)
		l.mu.Unlock()

		if found >= n {
			return
		}

		select {
		case <-l.added:
		case <-timeout:
			t.Fatalf("%q was logged %d times, want %d, in:\n%s", text, found, n, l.text)
		}
	}
}

func TestHost_KilledWhenFrozen(t *testing.T) {
	p := newPrograms(t, Settings{FrozenAfter: 300 * time.Millisecond})
	s := borrow(t, p, "a")
	defer s.Return()

	waiting := prepare(t, s, "wait")
	_ = syscall.Kill(s.programHost.process.Pid(), syscall.SIGSTOP)

	err := run(s, []programhost.Run{waiting}, func(*programhost.Result) {})
	exit, ok := errors.AsType[*ExitError](err)
	if !ok || exit.Reason != process.ReasonFrozen || !strings.Contains(err.Error(), "has been suspended for") {
		t.Errorf("got %v", err)
	}
}

func TestHost_ExitsWhenIdle(t *testing.T) {
	p := newPrograms(t, Settings{IdleTimeout: time.Hour})
	s := borrow(t, p, "a")
	h := s.programHost
	later := time.Now().Add(2 * time.Hour)
	if h.stopIfIdle(later) {
		t.Error("it ends while somebody has borrowed it")
	}

	v := do(t, s, prepare(t, s, "keep 10"))[0].(*Value)
	s.Return()
	if h.stopIfIdle(later) {
		t.Error("it ends while it has a value")
	}

	v.Release()
	if h.stopIfIdle(time.Now()) {
		t.Error("it ends at once")
	}

	if !h.stopIfIdle(later) {
		t.Fatal("it does not end")
	}
	if got := call(t, p, "a", "return 1"); got[0] != 1 {
		t.Errorf("the next program host returned %v", got)
	}

	<-h.gone
	if exit, ok := errors.AsType[*ExitError](h.exit); !ok || exit.Reason != process.ReasonShutdown || exit.Code != 0 {
		t.Errorf("it ended with %v", h.exit)
	}
}

func TestMemory_KillsLargestHost(t *testing.T) {
	p := newPrograms(t, Settings{})
	small := call(t, p, "small", "hold 1")
	s := borrow(t, p, "large")
	defer s.Return()

	do(t, s, prepare(t, s, "hold 200"))
	p.meter.measured = time.Time{}

	total := p.Usage().Memory
	if total < 200<<20 {
		t.Errorf("the program hosts use %d bytes, want more than 200 MiB", total)
	}
	if p.KillLargest(0, total+1<<30) {
		t.Error("one is ended although there is enough memory")
	}
	if p.KillLargest(2<<30, 1<<30) {
		t.Error("one is ended although the worker's own process is too large")
	}
	if !p.KillLargest(1000, total-100<<20) {
		t.Fatal("none is ended")
	}

	<-s.programHost.gone
	exit, ok := errors.AsType[*ExitError](s.programHost.exit)
	if !ok || !exit.OOM || exit.Program != "large" || !strings.Contains(exit.Error(), "give workers more memory") {
		t.Fatalf("got %v", s.programHost.exit)
	}
	if used := exit.Death().UsedBytes; used < 200<<20 {
		t.Errorf("the report has %d used bytes, want more than 200 MiB", used)
	}
	if after := call(t, p, "small", "return 1"); len(small) != 1 || after[0] != 1 {
		t.Error("the small program host has ended too")
	}
}

func TestMemory_HeapLimitsLeaveHeadroom(t *testing.T) {
	p := newPrograms(t, Settings{})
	s := borrow(t, p, "a")
	defer s.Return()

	used := p.Usage().Memory
	const limit = 10 << 30
	if own := p.LimitMemory(1<<30, limit); own != limit-used {
		t.Errorf("the own process may use %d bytes, want %d", own, limit-used)
	}
	if got := s.programHost.heapLimit.Load(); got != limit-1<<30 {
		t.Errorf("the program host may use %d bytes", got)
	}
	if own := p.LimitMemory(limit, limit); own != limit-used || s.programHost.heapLimit.Load() != limit/2 {
		t.Errorf("a program host may use %d bytes when the own process uses all", s.programHost.heapLimit.Load())
	}
}

func TestRequests_Bidirectional(t *testing.T) {
	p := newPrograms(t, Settings{HandleRequest: func(_ context.Context, program string, r *programhost.Request) (wire.Opaque, error) {
		if r.Op == "fail" {
			return wire.Opaque{}, errors.New("it cannot be done")
		}
		return wire.OpaqueOf(len(program) + len(r.Op))
	}})
	if got := call(t, p, "abc", "ask keys"); got[0] != 7 {
		t.Errorf("the program host got the answer %v", got)
	}

	s := borrow(t, p, "abc")
	defer s.Return()

	asking := prepare(t, s, "ask fail")
	err := run(s, []programhost.Run{asking}, func(r *programhost.Result) {
		if r.Failure == nil || r.Failure.Text != "it cannot be done" {
			t.Errorf("got %+v", r)
		}
	})
	if err != nil {
		t.Error(err)
	}
	if got, err := p.Request(t.Context(), "abc", "echo", wire.StringOpaque("hello")); err != nil || got.Text() != "hello" {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := p.Request(t.Context(), "abc", "nonsense", wire.Opaque{}); err == nil ||
		!strings.Contains(err.Error(), "nonsense") {
		t.Errorf("an unknown request: %v", err)
	}

	if all := p.RequestAll(t.Context(), "echo", wire.StringOpaque("hi")); len(all) != 1 ||
		all[0].Body.Text() != "hi" || all[0].Program != "abc" {
		t.Errorf("all answered %+v", all)
	}
}

// A plugin is installed in every host of its program, including after a restart.
func TestPlugins(t *testing.T) {
	log, logger := newLines()
	p := newPrograms(t, Settings{Logger: logger})
	body := wire.StringOpaque("my plugin")
	if response, err := p.AddPlugin(t.Context(), "a", "mine", body); err != nil {
		t.Fatalf("%v, %v", response, err)
	}
	if !p.FollowsTasks() {
		t.Error("the plugin's wish for transitions is unknown")
	}

	p.SendTransitions(wire.Opaque{})
	log.await(t, "told transitions", 1)

	h := p.programHosts("a")[0]
	if h.stopIfIdle(time.Now().Add(time.Hour)) {
		t.Error("a program host with a plugin is idle")
	}

	h.kill(process.ReasonSignal, errors.New("the test wants it"))
	log.await(t, "plugin-add my plugin", 2) // once in each of the two program hosts
	if _, found, err := p.RemovePlugin(t.Context(), anyProgram, "mine", body); !found || err != nil {
		t.Errorf("removed: %v, %v", found, err)
	}

	log.await(t, "plugin-remove my plugin", 1)
	if _, found, _ := p.RemovePlugin(t.Context(), anyProgram, "mine", body); found || p.FollowsTasks() {
		t.Error("the plugin is still there")
	}
}

// The runs can be retried on another program host and are not blamed for the exit.
func TestRuns_NotStartedAfterHostExit(t *testing.T) {
	s := borrow(t, newPrograms(t, Settings{}), "a")
	defer s.Return()

	waiting := prepare(t, s, "wait")
	s.programHost.kill(process.ReasonSignal, errors.New("the test wants it"))
	<-s.programHost.gone
	if err := run(s, []programhost.Run{waiting}, func(*programhost.Result) {}); !errors.Is(err, ErrNotStarted) {
		t.Errorf("got %v", err)
	}
}

// Runs keep completing while program hosts are killed repeatedly.
func TestRuns_DuringHostKills(t *testing.T) {
	p := newPrograms(t, Settings{Slots: 2})
	var wg sync.WaitGroup
	for worker := range 2 {
		wg.Go(func() {
			for i := 0; i < 2000; {
				s, err := p.Borrow(t.Context(), "a", nil)
				if _, finished := errors.AsType[*ExitError](err); finished {
					continue
				}
				if err != nil {
					t.Error(err)
					return
				}

				group := make([]programhost.Run, 20)
				for j := range group {
					group[j] = prepare(t, s, fmt.Sprint("return ", i+j))
				}

				done := 0
				err = run(s, group, func(r *programhost.Result) {
					if got := s.Stored(r); got != i+done {
						t.Errorf("run %d returned %v", i+done, got)
					}
					done++
				})

				i += done
				if _, finished := errors.AsType[*ExitError](err); err != nil && !finished && !errors.Is(err, ErrNotStarted) {
					t.Error(err)
				}
				if worker == 0 && i%500 == 0 && err == nil {
					_ = syscall.Kill(s.programHost.process.Pid(), syscall.SIGKILL)
				}
				s.Return()
			}
		})
	}

	wg.Wait()
}

func TestOutput_Forwarded(t *testing.T) {
	printed := make(chan string, 10)
	p := newPrograms(t, Settings{Print: func(_ string, lines []string) { printed <- lines[0] }})
	call(t, p, "a", "print hello")
	if got := <-printed; got != "hello" {
		t.Errorf("printed %q", got)
	}
}

// Clients may disconnect as soon as they have a result, even if the machine is too busy
// to print immediately.
func TestOutput_PrecedesResults(t *testing.T) {
	var printed atomic.Bool
	result := make(chan struct{})
	p := newPrograms(t, Settings{printTimeout: time.Hour, Print: func(string, []string) {
		select {
		case <-result:
		case <-time.After(150 * time.Millisecond): // enough time for the result to arrive if it did not wait
			printed.Store(true)
		}
	}})
	call(t, p, "a", "print hello")

	close(result)
	if !printed.Load() {
		t.Error("the result came first")
	}
}

// Callers must not block on a plugin setup whose process has exited.
func TestPlugins_HostExitsDuringSetup(t *testing.T) {
	log, logger := newLines()
	p := newPrograms(t, Settings{Logger: logger})
	if _, err := p.AddPlugin(t.Context(), "a", "mine", wire.StringOpaque("once "+t.TempDir()+"/x")); err != nil {
		t.Fatal(err)
	}

	p.programHosts("a")[0].kill(process.ReasonSignal, errors.New("the test wants it"))
	log.await(t, "exit code 5", maxPluginRestarts)
	for _, h := range p.programHosts("a") { // the last one may still be shutting down
		<-h.gone
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if n := p.started["a"].backoff.failures; n != maxPluginRestarts+1 {
		t.Errorf("it was started until it had died %d times", n)
	}
}

// The unread responses would exhaust the worker's memory.
func TestHost_KilledIfNotReading(t *testing.T) {
	p := newPrograms(t, Settings{})
	s := borrow(t, p, "a")
	defer s.Return()

	err := run(s, []programhost.Run{prepare(t, s, "flood")}, func(*programhost.Result) {})
	if exit, ok := errors.AsType[*ExitError](err); !ok || exit.Reason != process.ReasonFrozen ||
		!strings.Contains(err.Error(), "stopped reading") {
		t.Errorf("got %v", err)
	}
}

func anyProgram(string) bool { return true }
