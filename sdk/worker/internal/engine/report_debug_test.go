package engine

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/options"
)

func TestStory_TaskTransitions(t *testing.T) {
	w, ss := newScheduler(t, tcpTransport(t)).start(Settings{Execute: taskFuncs{"a": returns("x")}.run})
	c := compute("a")
	c.StimulusID = "graph-7"
	ss.Send(c)
	waitFinished(t, ss, "a")

	rows, _ := decodeAny(t, mustRequest(t, w, "get_story", map[string]any{"keys_or_stimuli": []any{"a"}})).([]any)
	if len(rows) != 4 {
		t.Fatalf("%v", rows)
	}

	first := rows[0].([]any)
	last := rows[3].([]any)
	if fmt.Sprint(first[:6]) != "[a released waiting waiting map[] graph-7]" ||
		fmt.Sprint(last[:6]) != "[a executing memory memory map[] run-ended]" {
		t.Errorf("%v ... %v", first, last)
	}
	if at, ok := last[6].(float64); !ok || at < 1e9 || at < first[6].(float64) {
		t.Errorf("times %v, %v", first[6], last[6])
	}
	if rows := decodeAny(t, mustRequest(t, w, "get_story", map[string]any{"keys_or_stimuli": []any{}})); len(rows.([]any)) != 0 {
		t.Errorf("without keys: %v", rows)
	}
	if _, err := request(t, w, "get_story", map[string]any{"keys_or_stimuli": 7}); err == nil ||
		!strings.Contains(err.Error(), "keys_or_stimuli") {
		t.Error(err)
	}
}

// waitsInside is the function expected in the call stack.
func waitsInside(ctx context.Context) { <-ctx.Done() }

func TestCallStack_IncludesGoroutines(t *testing.T) {
	up := make(chan struct{}, 3)
	blocks := func(ctx context.Context, _ *exec.Run) (any, error) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			up <- struct{}{}
			waitsInside(ctx)
		}()

		up <- struct{}{}
		<-done
		return nil, ctx.Err()
	}

	other := func(ctx context.Context, _ *exec.Run) (any, error) {
		up <- struct{}{}
		<-ctx.Done()
		return nil, nil
	}

	w, ss := newScheduler(t, tcpTransport(t)).start(Settings{
		StartOptions: options.StartOptions{NThreads: 2},
		Execute:      taskFuncs{"a": blocks, "b": other}.run,
	})
	ss.Send(compute("a"), compute("b"))

	for range 3 {
		<-up
	}

	all, _ := decodeAny(t, mustRequest(t, w, "call_stack", nil)).(map[string]any)
	if len(all) != 2 {
		t.Fatalf("stacks of %v", all)
	}

	some, _ := decodeAny(t, mustRequest(t, w, "call_stack", map[string]any{"keys": []any{"a", "nowhere"}})).(map[string]any)
	stacks, _ := some["a"].([]any)
	if len(some) != 1 || len(stacks) != 2 {
		t.Fatalf("%v", some)
	}
	if s := stacks[0].(string); !strings.Contains(s, "exec.(*Executor).runSlot") || strings.Contains(s, "waitsInside") {
		t.Errorf("the task's own stack:\n%s", s)
	}
	if s := stacks[1].(string); !strings.Contains(s, "waitsInside") {
		t.Errorf("the stack of what it started:\n%s", s)
	}
	ss.Send(&wire.FreeKeys{Keys: []wire.Key{wire.StrKey("a"), wire.StrKey("b")}})
}

func TestDump_ExcludesFields(t *testing.T) {
	fails := func(context.Context, *exec.Run) (any, error) { return nil, fmt.Errorf("it broke") }
	w, ss := newScheduler(t, tcpTransport(t)).start(Settings{
		StartOptions: options.StartOptions{Name: "bob", Options: options.Options{Resources: map[string]float64{"GPU": 2}}},
		Execute:      taskFuncs{"a": returns("x"), "bad": fails}.run,
	})
	ss.Send(compute("a"), compute("bad"))
	waitFinished(t, ss, "a")
	waitFailed(t, ss, "bad")

	d, _ := decodeAny(t, mustRequest(t, w, "dump_state", map[string]any{"exclude": []any{"nbytes", "logs"}})).(map[string]any)
	tasks, _ := d["tasks"].(map[string]any)
	a, _ := tasks["a"].(map[string]any)
	bad, _ := tasks["bad"].(map[string]any)
	if a["state"] != "memory" || a["type"] != "string" || bad["state"] != "error" || bad["exception_text"] != "it broke" {
		t.Errorf("tasks %v", tasks)
	}
	if _, there := a["nbytes"]; there || d["logs"] != nil {
		t.Errorf("what was excluded is there: %v", d)
	}
	if log, _ := d["log"].([]any); len(log) != 8 {
		t.Errorf("log %v", d["log"])
	}
	if d["name"] != "bob" || d["type"] != "Worker" || fmt.Sprint(d["resources"]) != "map[GPU:2]" {
		t.Errorf("%v", d)
	}
}
