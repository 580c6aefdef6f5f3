package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/placeholder"
	"github.com/gdask/gdask/sdk/internal/runtimespec"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

func batchTask(index int) *wire.ComputeTask {
	return &wire.ComputeTask{
		Key:     wire.StrKey(fmt.Sprint("b#1-", index)),
		RunID:   1,
		Runtime: "own",
		RunSpec: wire.StringOpaque("spec"),
		Item:    &wire.BatchItem{Task: wire.BatchTask{Batch: 1, ID: "id", Index: index}},
	}
}

type runFunc = func(context.Context, *exec.Run) (any, error)

// startBatchWorker starts a worker whose runtimes "own" and "command" call f.
func startBatchWorker(t *testing.T, settings Settings, f runFunc) (scheduler, *Worker, *fakescheduler.Session) {
	t.Helper()
	s := newScheduler(t, memoryTransport(t))
	s.OnRegister = func(*wire.RegisterWorker) any { return accept("c", 2) }
	settings.Runtimes = exec.Runtimes{{Name: "own", Call: f}, {Name: command.Runtime, Call: f}}
	w, ss := s.start(settings)
	return s, w, ss
}

func nextOutcome(ss *fakescheduler.Session) (o *wire.Outcome) {
	ss.WaitFor("an outcome", func(m wire.Msg) bool {
		switch m := m.(type) {
		case *wire.TaskFinished:
			o = m.Outcome
		case *wire.TaskErred:
			o = m.Outcome
		case *wire.Outcome:
			o = m
		}
		return o != nil
	})
	return o
}

func printing(text string, value any, err error) runFunc {
	return func(_ context.Context, r *exec.Run) (any, error) {
		stdout, _ := r.Output()
		_, _ = io.WriteString(stdout, text)
		return value, err
	}
}

func encoded(value any) runFunc {
	return func(_ context.Context, r *exec.Run) (any, error) {
		o, err := runtimespec.EncodeResult(value)
		return &exec.Result{Data: values.NewEncoded(o), Run: r}, err
	}
}

func untilCancelled(ctx context.Context, _ *exec.Run) (any, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestBatchTask_Outcomes(t *testing.T) {
	long := strings.Repeat("é", 200)
	odd := map[string]any{
		"b": []byte{255},
		"f": []float64{math.NaN(), math.Inf(-1), 0.5},
		"m": map[int]string{1: "<\n>"},
		"n": uint64(math.MaxUint64),
		"t": time.Date(2020, 1, 2, 3, 4, 5, 0, time.FixedZone("", 3600)),
	}

	const oddJSON = `{"b":"/w==","f":["NaN","-Infinity",0.5],"m":{"1":"<\n>"},"n":18446744073709551615,"t":"2020-01-02T02:04:05Z"}` + "\n"
	for name, c := range map[string]struct {
		run                            runFunc
		change                         func(*wire.ComputeTask)
		code                           int
		status, detail, stdout, stderr string
	}{
		"command": {
			run:    printing("a", 1, nil),
			change: func(m *wire.ComputeTask) { m.Runtime = command.Runtime },
			stdout: "a",
		},
		"result":         {run: printing("a", []int{1}, nil), stdout: "a\n[1]\n"},
		"only output":    {run: printing("a", nil, nil), stdout: "a"},
		"nothing":        {run: printing("", nil, nil), stdout: "null\n"},
		"encoded result": {run: encoded(odd), stdout: oddJSON},
		"Go result":      {run: printing("", odd, nil), stdout: oddJSON},
		"array": {
			run:    encoded(task.Array[int64]{Shape: []int{2, 1}, Data: []int64{1, 2}}),
			stdout: `{"Data":[1,2],"Shape":[2,1]}` + "\n",
		},
		"not JSON": {
			run:    printing("", make(chan int), nil),
			code:   1,
			status: "error",
			detail: "cannot print the task's result as JSON: result is a chan int, which cannot be sent",
			stderr: "cannot print the task's result as JSON: result is a chan int, which cannot be sent\n",
		},
		"exit code": {
			run:    printing("a", nil, fmt.Errorf("wrapped: %w", &command.Error{ExitCode: 3, Status: "exit code 3", Detail: "why"})),
			code:   3,
			status: "exit code 3",
			detail: "why",
			stdout: "a",
		},
		"error": {
			run:    printing("", nil, errors.New("one\ntwo")),
			code:   1,
			status: "error",
			detail: "one",
			stderr: "one\ntwo\n",
		},
		"long error": {
			run:    printing("", nil, errors.New(long)),
			code:   1,
			status: "error",
			detail: long[:296] + "...",
			stderr: long + "\n",
		},
		"time limit": {
			run:    untilCancelled,
			change: func(m *wire.ComputeTask) { m.Timeout = 60 },
			code:   124,
			status: "time limit of 1m exceeded",
		},
		"overdue": {
			run: func(context.Context, *exec.Run) (any, error) {
				<-time.After(time.Minute + 20*time.Second)
				return 1, nil
			},
			change: func(m *wire.ComputeTask) { m.Timeout = 70 },
			code:   124,
			status: "time limit of 1m10s exceeded",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, _, ss := startBatchWorker(t, Settings{}, c.run)
				m := batchTask(7)
				if c.change != nil {
					c.change(m)
				}
				ss.Send(m)

				o := nextOutcome(ss)
				if o.Task != m.Item.Task || o.ExitCode != c.code || o.Status != c.status || o.Detail != c.detail ||
					o.Interrupted ||
					string(o.Stdout.Data) != c.stdout || string(o.Stderr.Data) != c.stderr {
					t.Errorf("got %+v with stdout %q and stderr %q", o, o.Stdout.Data, o.Stderr.Data)
				}
				<-time.After(time.Minute) // for the overdue function
			})
		})
	}
}

func TestBatchTask_LiveOutputAndClassRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		next := make(chan struct{})
		calls := 0

		twice := func(ctx context.Context, r *exec.Run) (any, error) {
			_, _ = r.Invoke(ctx)
			return r.Invoke(ctx)
		}

		_, w, ss := startBatchWorker(t, Settings{Execute: twice}, func(_ context.Context, r *exec.Run) (any, error) {
			calls++
			_, stderr := r.Output()
			fmt.Fprint(stderr, "call ", calls)
			<-next
			return 1, nil
		})

		read := func() (live wire.LiveOutput) {
			synctest.Wait()
			if err := wire.DecodeBody(mustRequest(t, w, wire.LiveOutputOp, map[string]any{"key": "b#1-1", "stderr": 2}), &live); err != nil {
				t.Fatal(err)
			}
			return live
		}

		ss.Send(batchTask(1))
		first := read()
		next <- struct{}{}
		second := read()

		next <- struct{}{}
		if first.Run != 1 || first.Stderr.Offset != 2 || string(first.Stderr.Data) != "ll 1" || second.Run <= 1 ||
			string(second.Stderr.Data) != "ll 2" {
			t.Errorf("got %+v, then %+v", first, second)
		}
		if o := nextOutcome(ss); string(o.Stderr.Data) != "call 2" || read().Run != 0 {
			t.Errorf("stderr %q, live output %+v", o.Stderr.Data, read())
		}
	})
}

func TestBatchTask_CancelDiffersFromShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, w, ss := startBatchWorker(t, Settings{}, untilCancelled)
		ss.Send(batchTask(1), batchTask(2))
		synctest.Wait()

		ss.Send(&wire.FreeKeys{Keys: []wire.Key{batchTask(1).Key}})
		if o := fakescheduler.Receive[*wire.Outcome](ss); !o.Interrupted || o.Task.Index != 1 ||
			o.Status != "cancelled" || o.Shutdown || o.Stderr.Size > 0 {
			t.Errorf("got %+v", o)
		}

		synctest.Wait()
		w.startLeaving(nil)
		if o := fakescheduler.Receive[*wire.Outcome](ss); !o.Interrupted || !o.Shutdown || o.Task.Index != 2 {
			t.Errorf("got %+v", o)
		}
		if left := ss.WaitClosed(); hasOp(left, "gdask-outcome") || hasOp(left, "task-erred") {
			t.Errorf("the shutdown sent %v", fakescheduler.OpsOf(left))
		}
	})
}

func TestBatchTask_InterruptedCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, ss := startBatchWorker(t, Settings{}, printing("saved", nil, command.ErrInterrupted))
		ss.Send(batchTask(1))

		o := fakescheduler.Receive[*wire.Outcome](ss)
		if !o.Interrupted || !o.Shutdown || o.Status != "interrupted" || string(o.Stdout.Data) != "saved" {
			t.Errorf("got %+v", o)
		}
		fakescheduler.Receive[*wire.Reschedule](ss)
	})
}

func TestBatchTask_CommandReport(t *testing.T) {
	t.Setenv("SLURM_JOB_ID", "12")
	synctest.Test(t, func(t *testing.T) {
		_, _, ss := startBatchWorker(t, Settings{}, func(_ context.Context, r *exec.Run) (any, error) {
			r.SetCommandReport(command.Report{PeakMemory: 7, Warning: "killed", OutOfMemory: true})
			return nil, &command.Error{ExitCode: 137, Status: "signal KILL, out of memory"}
		})
		ss.Send(batchTask(1))

		o := nextOutcome(ss)
		if o.Host == "" || o.Job != "12" || o.PeakMemory != 7 || o.Warning != "killed" ||
			!strings.Contains(o.Detail, "--memory") {
			t.Errorf("got %+v", o)
		}
	})
}

func TestBatchTask_OutcomesListedUntilSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		finish := make(chan struct{})
		s, _, ss := startBatchWorker(t, Settings{}, func(context.Context, *exec.Run) (any, error) {
			<-finish
			return 1, nil
		})

		ss.Send(batchTask(1), batchTask(2), batchTask(3))
		finish <- struct{}{}
		ss.Send(&wire.OutcomesSaved{Numbers: []uint64{nextOutcome(ss).Number}})
		finish <- struct{}{}
		nextOutcome(ss)
		synctest.Wait()

		s.Configure(func() {
			s.OnRegister = func(*wire.RegisterWorker) any {
				finish <- struct{}{} // between the snapshot and the session
				synctest.Wait()
				return accept("another cluster", 1)
			}
		})

		s.CloseConns()
		ss = s.NextSession()
		if r := ss.Registration; len(r.Outcomes) != 1 || r.Outcomes[0].Task.Index != 2 || len(r.Running) != 1 || len(r.Held) > 0 {
			t.Errorf("outcomes %v, running %v, held %v", r.Outcomes, r.Running, r.Held)
		}
		if o := nextOutcome(ss); o.Task.Index != 3 || o.Status != "" {
			t.Errorf("got %+v", o)
		}
	})
}

func TestBatchTask_StopWaitsForSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, w, ss := startBatchWorker(t, Settings{}, func(ctx context.Context, _ *exec.Run) (any, error) {
			<-ctx.Done()
			<-time.After(saveOutcomesTimeout / 4)
			return 1, nil
		})
		ss.Send(batchTask(1))
		synctest.Wait()

		start := time.Now()
		w.startLeaving(nil)
		o := nextOutcome(ss)
		<-time.After(saveOutcomesTimeout / 4)
		ss.Send(&wire.OutcomesSaved{Numbers: []uint64{o.Number}})

		waitStopped(t, w)
		if took := time.Since(start); took < saveOutcomesTimeout/2 || took >= saveOutcomesTimeout {
			t.Errorf("stopped after %v", took)
		}
	})
}

func TestBatchTask_LongQueueDelaysReports(t *testing.T) {
	for name, c := range map[string]struct {
		tasks  int
		err    error
		plain  bool // the tasks belong to no batch
		finish int
		delay  time.Duration
	}{
		"long queue":  {tasks: 10, finish: 3, delay: maxReportDelay},
		"half used":   {tasks: 10, finish: 5},
		"short queue": {tasks: 3, finish: 1},
		"failure":     {tasks: 10, finish: 1, err: errors.New("no")},
		"other tasks": {tasks: 10, finish: 1, plain: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				finish := make(chan struct{}, c.finish)
				_, _, ss := startBatchWorker(t, Settings{}, func(ctx context.Context, _ *exec.Run) (any, error) {
					select {
					case <-finish:
						return 1, c.err
					case <-ctx.Done():
						return nil, ctx.Err()
					}
				})

				for i := range c.tasks {
					m := batchTask(i + 1)
					if c.plain {
						m.Item = nil
					}
					ss.Send(m)
				}

				synctest.Wait()
				start := time.Now()
				for range c.finish {
					finish <- struct{}{}
				}

				for range c.finish {
					ss.WaitFor("a report", func(m wire.Msg) bool { return strings.HasPrefix(m.Op(), "task-") })
				}
				if took := time.Since(start); took != c.delay {
					t.Errorf("reported after %v, want %v", took, c.delay)
				}
			})
		})
	}
}

func TestBatchTask_FillsSpecBeforeExecute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		echo := func(_ context.Context, r *exec.Run) (any, error) { return r.Spec().Text(), nil }
		_, w, ss := startBatchWorker(t, Settings{Execute: echo}, nil)

		template, _ := placeholder.Template{
			Type:  placeholder.String,
			Parts: []placeholder.Part{{Field: 1}, {Text: "-"}, {}},
		}.MarshalMsg(nil)

		good, bad := batchTask(4), batchTask(5)
		good.RunSpec.Raw = template
		good.Item.Fields = []string{"item"}
		bad.RunSpec.Raw = template

		w.post([]wire.Msg{good, bad}) // by reference, as from an in-process scheduler
		if o := nextOutcome(ss); string(o.Stdout.Data) != "\"item-4\"\n" || !bytes.Equal(good.RunSpec.Raw, template) {
			t.Errorf("stdout %q, shared spec %q", o.Stdout.Data, good.RunSpec.Raw)
		}
		if o := nextOutcome(ss); o.Status != "error" || !strings.HasPrefix(o.Detail, "cannot fill in") || o.Stdout.Size > 0 {
			t.Errorf("got %+v", o)
		}
	})
}

func TestHeldReports_SuccessReplacesStart(t *testing.T) {
	messages := []wire.Msg{
		&wire.TaskStarted{Key: wire.StrKey("short")},
		&wire.TaskStarted{Key: wire.StrKey("long")},
		&wire.TaskFinished{Key: wire.StrKey("short")},
	}

	var held heldReports
	for _, m := range messages {
		held.add(m)
	}
	if !slices.Equal(held.messages, messages[1:]) {
		t.Errorf("got %+v", held.messages)
	}
}
