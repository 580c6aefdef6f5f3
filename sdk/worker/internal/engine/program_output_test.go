package engine

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/options"
)

// A client may disconnect as soon as it has a result, so the task's output must arrive first.
func TestOutput_PrecedesResults(t *testing.T) {
	const tasks, lines = 50, 100
	_, _, ss := startWithPrograms(t, Settings{StartOptions: options.StartOptions{Name: "w1"}})
	for i := range tasks {
		key := fmt.Sprint("t", i)
		ss.Send(computeOther(t, key, "print", lines))

		var got []string
		for finished := false; !finished; {
			switch e := fakescheduler.Receive[wire.Msg](ss).(type) {
			case *wire.TaskFinished:
				finished = e.Key.String() == key

			case *wire.LogEvent:
				if e.Topic.Text() != wire.OutputTopic(otherProgram) {
					continue
				}

				v, err := task.DecodeValue(e.Msg, reflect.TypeFor[map[string]any]())
				if err != nil {
					t.Fatal(err)
				}

				event := v.(map[string]any)
				if event["worker"] != "w1" {
					t.Errorf("the worker is called %v", event["worker"])
				}

				for _, line := range event["lines"].([]any) {
					got = append(got, line.(string))
				}
			}
		}

		if len(got) != lines || got[lines-1] != fmt.Sprint("line ", lines-1) {
			t.Fatalf("%s: %d lines came before the result, want %d: %q", key, len(got), lines, got)
		}
	}
}

func TestOutput_Limited(t *testing.T) {
	var l outputLimit
	now := time.Now()
	for _, c := range []struct {
		after     time.Duration
		n         int
		ok, first bool
	}{
		{0, maxOutput, true, true}, {0, 1, false, true}, {time.Second - 1, 1, false, false}, {1, maxOutput, true, true}, {time.Second, 5, true, true},
	} {
		now = now.Add(c.after)
		if ok, first := l.add(c.n, now); ok != c.ok || first != c.first {
			t.Errorf("%+v: %v, %v", c, ok, first)
		}
	}
}

// A task that prints endlessly must not delay other tasks' results.
func TestOutput_FloodDoesNotDelayResults(t *testing.T) {
	_, _, ss := startWithPrograms(t, Settings{StartOptions: options.StartOptions{NThreads: 2}})
	ss.Send(computeOther(t, "flood", "print", 30_000))
	ss.Send(computeOther(t, "small", "pid"))

	sent := 0
	for finished := 0; finished < 2; {
		switch m := fakescheduler.Receive[wire.Msg](ss).(type) {
		case *wire.LogEvent:
			sent += len(m.Msg.Raw)
		case *wire.TaskFinished:
			finished++
		}
	}

	if sent == 0 {
		t.Error("nothing was sent")
	}
}
