package parent

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

func writeProgress(t *testing.T, path string, started uint64, key string, finished ...uint64) {
	t.Helper()

	data := make([]byte, resultsOffset)
	copy(data[keyOffset:], key)

	for _, id := range finished {
		var err error
		if data, err = (&programhost.Result{Run: id}).MarshalMsg(data); err != nil {
			t.Fatal(err)
		}
	}

	binary.NativeEndian.PutUint64(data[startedOffset:], started)
	binary.NativeEndian.PutUint64(data[resultsSizeOffset:], uint64(len(data)-resultsOffset))
	if err := os.WriteFile(path, append(data, "rest of earlier results"...), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestProgressFile_RunningTasks(t *testing.T) {
	directory := t.TempDir()
	writeProgress(t, filepath.Join(directory, "idle"), 1, "\xc0rest of an earlier key")

	writeProgress(t, filepath.Join(directory, "busy"), 2, string(wire.StrKey("x"))+"\xc0\xc0")
	if keys := RunningKeys(directory); !slices.Equal(keys, wire.KeySet{wire.StrKey("x")}) {
		t.Errorf("running: %v", keys)
	}

	writeProgress(t, filepath.Join(directory, "with a key that is too long"), 3, "\xc1")
	if keys := RunningKeys(directory); keys != nil {
		t.Errorf("%v are blamed, though another task ran as well", keys)
	}
}

// The thread has runs 5, 6 and 7, and responds only after the worker has read its progress file.
func TestProgressFile_ReportsBlockedRunsOnce(t *testing.T) {
	for name, c := range map[string]struct {
		started       uint64
		finished      []uint64
		before, after []string
	}{
		"it has not read the message": {4, []uint64{3, 4}, []string{"blocked", "5 not-begun", "6 not-begun", "7 not-begun"}, []string{"free"}},
		"the second holds the lock":   {6, []uint64{5}, []string{"blocked", "5 ", "7 not-begun"}, []string{"free", "6 late"}},
	} {
		t.Run(name, func(t *testing.T) {
			events := make(chan string, 10)
			p := newPrograms(t, Settings{BlockedAfter: time.Millisecond, Blocked: func(blocked bool) {
				events <- map[bool]string{true: "blocked", false: "free"}[blocked]
			}})

			h := borrow(t, p, "a").programHost
			near, far := net.Pipe()
			defer func() { _ = far.Close() }()

			thread := wire.NewPlainConn(far, wire.Settings{})
			path := filepath.Join(t.TempDir(), "progress")
			writeProgress(t, path, c.started, "", c.finished...)

			go func() {
				defer close(events)

				connection := &Connection{programHost: h, conn: wire.NewPlainConn(near, wire.Settings{}), progressFile: path}
				x := wire.StrKey("x")
				err := run(connection, []programhost.Run{{ID: 5, Key: x}, {ID: 6, Key: x}, {ID: 7, Key: x}}, func(r *programhost.Result) {
					events <- fmt.Sprint(r.Run, " ", r.Outcome)
				})
				if err != nil {
					t.Error(err)
				}
			}()

			if err := thread.RecvValue(&programhost.ToHost{}); err != nil {
				t.Fatal(err)
			}

			for _, want := range c.before {
				if got := <-events; got != want {
					t.Errorf("got %q, want %q", got, want)
				}
			}
			if data, _ := os.ReadFile(path); binary.NativeEndian.Uint64(data[withdrawnOffset:]) != 7 {
				t.Errorf("the thread may still begin runs: % x", data[:keyOffset])
			}

			late := []programhost.Result{{Run: 5, Outcome: "late"}, {Run: 6, Outcome: "late"}, {Run: 7, Outcome: "late"}}
			if err := thread.SendValue(&programhost.ToWorker{Results: late}); err != nil {
				t.Fatal(err)
			}

			var after []string
			for event := range events {
				after = append(after, event)
			}
			if !slices.Equal(after, c.after) {
				t.Errorf("then got %q, want %q", after, c.after)
			}
		})
	}
}

// The thread has started none of its runs. The clock is simulated.
func TestProgressFile_WithdrawsGroupBeforeSingleRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const blockedAfter = time.Second

		timeToWithdraw := func(runs ...uint64) time.Duration {
			path := filepath.Join(t.TempDir(), "progress")
			writeProgress(t, path, 0, "")
			h := &programHost{programs: &Programs{settings: Settings{BlockedAfter: blockedAfter}}}
			c := &Connection{programHost: h, progressFile: path, pending: runs}

			start := time.Now()
			reports := make(chan []programhost.Result, 1)
			stopWatching := c.watchProgress(func(results []programhost.Result) { reports <- results })
			defer stopWatching()

			if results := <-reports; len(results) != len(runs) {
				t.Errorf("got results %v, want one for each of the runs %v", results, runs)
			}
			return time.Since(start)
		}

		single := timeToWithdraw(1)
		group := timeToWithdraw(1, 2)
		if single < blockedAfter {
			t.Errorf("a single run was withdrawn after %v, before BlockedAfter (%v)", single, blockedAfter)
		}
		if group >= single {
			t.Errorf("a group was withdrawn after %v, want it sooner than a single run (%v)", group, single)
		}
	})
}

func TestBlockedProcess_ValuesAwaited(t *testing.T) {
	p := newPrograms(t, Settings{Open: openAsOwn, BlockedAfter: time.Hour})
	v := call(t, p, "python", "keep 100000")[0].(*Value)
	defer v.Release()

	c := borrow(t, p, "python")
	p.settings.StartTimeout = 300 * time.Millisecond // now applies only to new connections

	resume := stop(t, c.programHost.pid())
	time.AfterFunc(4*p.settings.StartTimeout, func() {
		c.Return() // the resumed process might not open another connection within the timeout
		resume()
	})
	if _, err := v.Encode(); err != nil {
		t.Error(err)
	}
}

func TestBlockedProcess_RunsSkipConnectWait(t *testing.T) {
	blocked := make(chan bool, 2)
	p := newPrograms(t, Settings{Open: openAsOwn, BlockedAfter: time.Hour, Blocked: func(b bool) { blocked <- b }})
	c := borrow(t, p, "python")
	defer c.Return()

	p.settings.BlockedAfter = 10 * time.Millisecond
	resume := stop(t, c.programHost.pid())
	_, err := p.Borrow(t.Context(), "python", nil)

	resume()
	if !errors.Is(err, ErrNotStarted) || !<-blocked || <-blocked {
		t.Errorf("got %v, and the worker is told that it is blocked and then free in another order", err)
	}
}

// openAsOwn makes the fake program host part of the worker.
func openAsOwn(_ context.Context, id string) (*program.Executable, error) {
	path, err := os.Executable()
	return &program.Executable{ID: id, Name: "python", Path: path}, err
}

// stop suspends a process and waits until it has stopped, simulating a task that holds the GIL.
func stop(t *testing.T, pid int) (resume func()) {
	t.Helper()

	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	if _, err := syscall.Wait4(pid, nil, syscall.WUNTRACED, nil); err != nil {
		t.Fatal(err)
	}
	return func() { _ = syscall.Kill(pid, syscall.SIGCONT) }
}
