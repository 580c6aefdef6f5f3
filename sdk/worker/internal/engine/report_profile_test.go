package engine

import (
	"context"
	"fmt"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/options"
)

// worksInside is the function expected in the profile.
func worksInside(ctx context.Context) {
	for ctx.Err() == nil {
	}
}

// functionsOf returns the function names in the worker's profile.
func functionsOf(t *testing.T, w *Worker, fields map[string]any) string {
	t.Helper()

	var names []string
	var add func(tree map[string]any)
	add = func(tree map[string]any) {
		names = append(names, fmt.Sprint(tree["description"].(map[string]any)["name"]))
		for _, c := range tree["children"].(map[string]any) {
			add(c.(map[string]any))
		}
	}

	add(decodeAny(t, mustRequest(t, w, "profile", fields)).(map[string]any))
	return strings.Join(names, " ")
}

// awaitFunction waits until the named function appears in the profile.
func awaitFunction(t *testing.T, w *Worker, fields map[string]any, name string) {
	t.Helper()

	for limit := time.Now().Add(time.Minute); ; {
		got := functionsOf(t, w, fields)
		if strings.Contains(got, name) {
			return
		}
		if time.Now().After(limit) {
			t.Fatalf("%s is not in the profile: %s", name, got)
		}
	}
}

func TestProfile_Tasks(t *testing.T) {
	waits := func(ctx context.Context, _ *exec.Run) (any, error) {
		pprof.Do(ctx, pprof.Labels("mine", "x"), func(context.Context) {}) // must not hide the task from the profiler
		waitsInside(ctx)
		return nil, nil
	}

	works := func(ctx context.Context, _ *exec.Run) (any, error) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			worksInside(ctx)
		}()
		<-done
		return nil, nil
	}

	w, ss := newScheduler(t, tcpTransport(t)).start(Settings{
		StartOptions: options.StartOptions{NThreads: 2},
		Execute:      taskFuncs{"wait-1": waits, "work-1": works}.run,
	})

	startTime := time.Now()
	ss.Send(compute("wait-1"), compute("work-1"))
	awaitFunction(t, w, nil, "waitsInside")
	awaitFunction(t, w, nil, "worksInside")

	for _, c := range []struct {
		fields       map[string]any
		waits, works bool
	}{
		{map[string]any{"key": "wait", "start": float64(startTime.Unix()), "stop": nil}, true, false},
		{map[string]any{"key": "work"}, false, true},
		{map[string]any{"start": startTime.Unix() + 1000}, false, false},
		{map[string]any{"server": true}, false, false},
	} {
		got := functionsOf(t, w, c.fields)
		if strings.Contains(got, "waitsInside") != c.waits || strings.Contains(got, "worksInside") != c.works {
			t.Errorf("%v: got %s", c.fields, got)
		}
		if strings.Contains(got, "runSlot") {
			t.Errorf("%v: the profile has the functions that call a task: %s", c.fields, got)
		}
	}

	ss.Send(&wire.FreeKeys{Keys: []wire.Key{wire.StrKey("wait-1"), wire.StrKey("work-1")}})
}

func TestProfile_OtherPrograms(t *testing.T) {
	_, w, ss := startWithPrograms(t, Settings{})
	ss.Send(computeOther(t, "waits", "wait for end"))
	awaitFunction(t, w, map[string]any{"key": "waits"}, "waitForEnd")
	ss.Send(&wire.FreeKeys{Keys: []wire.Key{wire.StrKey("waits")}})
}

func TestProfile_Disabled(t *testing.T) {
	up := make(chan struct{})
	waits := func(ctx context.Context, _ *exec.Run) (any, error) {
		close(up)
		waitsInside(ctx)
		return nil, nil
	}

	w, ss := newScheduler(t, tcpTransport(t)).start(Settings{
		StartOptions: options.StartOptions{Options: options.Options{Tuning: options.Tuning{NoProfiles: true}}},
		Execute:      taskFuncs{"a": waits}.run,
	})
	ss.Send(compute("a"))
	<-up

	w.settings.Process.sampleTasks(time.Nanosecond) // as another worker in the process would
	if got := functionsOf(t, w, nil); strings.TrimSpace(got) != "" {
		t.Errorf("got %s", got)
	}
	ss.Send(&wire.FreeKeys{Keys: []wire.Key{wire.StrKey("a")}})
}
