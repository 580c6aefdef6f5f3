package child

import (
	"context"
	"errors"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/programhost"
)

func TestServe_Hello(t *testing.T) {
	w := startProgramHost(t, map[string]any{"add": func(a, b int) int { return a + b }})
	h := w.hello
	if h.Connection != programhost.ControlConnection || h.Version != programhost.Version || h.Language != "go" || h.Pid == 0 {
		t.Errorf("hello is %+v", h)
	}
	if want := []programhost.Function{{Name: "add", Signature: "func(int, int) int"}}; !slices.Equal(h.Functions, want) {
		t.Errorf("functions are %v, want %v", h.Functions, want)
	}
	if !slices.Contains(h.Operations, programhost.OpCallStack) {
		t.Errorf("operations are %v", h.Operations)
	}
}

// When the worker goes away, the program host cancels its functions and then exits.
func TestServe_ExitsWithWorker(t *testing.T) {
	started := make(chan struct{})
	cause := make(chan error, 1)
	w := startProgramHost(t, map[string]any{"wait": func(ctx context.Context) {
		close(started)
		<-ctx.Done()
		cause <- ctx.Err()
	}})
	w.send(w.work, &programhost.ToHost{Runs: []programhost.Run{w.run("wait")}})
	<-started

	_ = w.control.Close()
	if err := w.wait(); err != nil {
		t.Error(err)
	}
	if err := <-cause; !errors.Is(err, errStopping) {
		t.Errorf("the function's context ended with %v", err)
	}
}

// A function that ignores its context delays shutdown only for the worker's grace period.
func TestServe_StopGracePeriod(t *testing.T) {
	started := make(chan struct{})
	goOn := make(chan struct{})
	w := startProgramHost(t, map[string]any{"ignore": func() {
		close(started)
		<-goOn
	}})
	defer close(goOn)

	w.send(w.work, &programhost.ToHost{Runs: []programhost.Run{w.run("ignore")}})
	<-started

	w.send(w.control, &programhost.ToHost{Stop: &programhost.Stop{Patience: 0.001}})
	if err := w.wait(); err == nil {
		t.Error("want an error, since a function still runs")
	}
}

func TestHeapLimit_SetByWorker(t *testing.T) {
	before := debug.SetMemoryLimit(-1)
	defer debug.SetMemoryLimit(before)

	w := startProgramHost(t, nil)
	w.send(w.control, &programhost.ToHost{HeapLimit: 1 << 33, Request: &programhost.Request{ID: 1, Op: "unknown"}})
	<-w.responses // the request is handled after the limit is set
	if now := debug.SetMemoryLimit(-1); now != 1<<33 {
		t.Errorf("the limit is %d bytes", now)
	}
}

// A limit set by the user is not overridden.
func TestHeapLimit_KeepsUserValue(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "8GiB")
	before := debug.SetMemoryLimit(-1)
	w := startProgramHost(t, nil)
	w.send(w.control, &programhost.ToHost{HeapLimit: 1 << 33, Request: &programhost.Request{ID: 1, Op: "unknown"}})
	<-w.responses
	if now := debug.SetMemoryLimit(-1); now != before {
		t.Errorf("the limit is %d bytes, was %d", now, before)
	}
}

// wait waits for the program host to exit.
func (w *fakeWorker) wait() error {
	w.t.Helper()

	select {
	case err := <-w.ended:
		w.ended <- err // put it back for the test's cleanup
		return err
	case <-time.After(testTimeout):
		w.t.Fatal("the program host has not ended")
		return nil
	}
}
