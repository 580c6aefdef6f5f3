package scheduler

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/sharedspec"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/specparts"
)

// keepingWorker is a fake worker with one thread that keeps parts.
type keepingWorker struct {
	*peer
	parts    specparts.Store
	received int64 // bytes of run specs, environments and parts
}

func newKeepingWorker(t *testing.T, s *Scheduler) *keepingWorker {
	t.Helper()

	m := batchWorker(t, 1)
	m.NThreads = 1
	m.Runtimes = append(m.Runtimes, "go")

	p, _ := register(t, s, m)
	return &keepingWorker{peer: p, parts: specparts.Store{}}
}

// receive handles one message. It returns the task, with its complete run spec, if the message is one.
func (w *keepingWorker) receive() *wire.ComputeTask {
	m := next[wire.Msg](w.peer)
	if u, ok := m.(*wire.UnknownMsg); ok {
		w.received += u.Map.Nbytes()
	}

	ct, _ := m.(*wire.ComputeTask)
	if ct != nil {
		w.received += ct.RunSpec.Nbytes()
		if ct.Item != nil {
			w.received += int64(len(ct.Item.Environment))
		}
	}

	w.parts.Receive([]wire.Msg{m}, func(_ *wire.ComputeTask, err error) { w.t.Fatal(err) })
	if ct != nil {
		ct.RunSpec = sharedspec.Expand(ct.RunSpec)
	}
	return ct
}

func (w *keepingWorker) nextTask() *wire.ComputeTask {
	for {
		if ct := w.receive(); ct != nil {
			return ct
		}
	}
}

const sharedSize = 100_000

func sharedBytes() []byte {
	data := make([]byte, sharedSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

// sharingSpecs returns the run spec of the i'th task, for each place in which it can have the shared bytes.
var sharingSpecs = map[string]func(i int) wire.Opaque{
	"in the value": func(i int) wire.Opaque {
		return wire.BytesOpaque(slices.Concat(fmt.Append(nil, i*i), sharedBytes(), fmt.Append(nil, i)))
	},
	"in the pickle": func(i int) wire.Opaque {
		pickle := slices.Concat(fmt.Append(nil, i), sharedBytes(), fmt.Append(nil, i*i))
		header := msgp.AppendBytes([]byte("\x81\xabpickled-obj"), pickle)
		return wire.Opaque{Raw: []byte("\x81\xab__Pickled__\x00"), Frames: [][]byte{header}}
	},
	"in a frame": func(i int) wire.Opaque {
		header := msgp.AppendInt([]byte("\x82\xaenum-sub-frames\x01\xa1i"), i)
		return wire.Opaque{Raw: []byte("\x81\xab__Pickled__\x00"), Frames: [][]byte{header, sharedBytes()}}
	},
}

func TestSharedParts_SubmitLoop(t *testing.T) {
	const tasks = 20
	for name, specOf := range sharingSpecs {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", restart: ", restarts), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s, directory := withState(t)
					c := newClient(t, s, "c")

					want := map[wire.Key]wire.Opaque{}
					for i := range tasks {
						d := noop(fmt.Sprint("f-", i))
						d.RunSpec = specOf(i)
						want[d.Key] = specOf(i)
						c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{d}, Keys: []wire.Key{d.Key}},
							&wire.ClientDesiresKeys{Keys: []wire.Key{d.Key}, Client: "fire-and-forget"})
					}
					synctest.Wait()

					if restarts {
						suspend(t, s)
						s = start(t, after(s, directory))
					}

					w := newKeepingWorker(t, s)
					for range tasks {
						ct := w.nextTask()
						if !reflect.DeepEqual(ct.RunSpec, want[ct.Key]) {
							t.Fatalf("the run spec of %s has changed", ct.Key)
						}

						<-time.After(5 * time.Second) // a part outlasts a long task
						w.send(finish(ct))
					}
					if w.received > 3*sharedSize {
						t.Errorf("the worker received %d bytes", w.received)
					}

					for len(w.parts) > 0 { // it fails unless the part is dropped
						w.receive()
					}
				})
			})
		}
	}
}

func TestSharedParts_BatchEnvironment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		r := arrayOf("many", 10)
		r.Environment = slices.Concat([]byte("A="), bytes.Repeat([]byte("a"), sharedSize), []byte{0})
		submitBatch(t, s, r)

		w := newKeepingWorker(t, s)
		for range 10 {
			ct := w.nextTask()
			if !bytes.Equal(ct.Item.Environment, r.Environment) || !bytes.Equal(ct.RunSpec.Raw, r.Spec) {
				t.Fatalf("task %s has another environment or template", ct.Key)
			}
			w.send(finishBatchTask(ct))
		}

		if w.received > 3*sharedSize {
			t.Errorf("the worker received %d bytes", w.received)
		}
	})
}

// An in-process client's arguments are its own memory, which it may modify between jobs.
func TestSharedParts_BorrowedArgument(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newKeepingWorker(t, s)
		newClient(t, s, "c")

		argument := sharedBytes()
		for i := range 20 {
			if i == 10 {
				argument[100]++
			}

			d := noop(fmt.Sprint("f-", i))
			d.RunSpec.Raw = nil
			d.RunSpec.Ref = &task.Call{Name: "f", Args: []task.Arg{{Value: i}, {Value: argument}}}
			s.loop.Push(state.UpdateGraph{Client: "c", Tasks: []wire.TaskDef{d}, Keys: []wire.Key{d.Key}})

			m := w.nextTask()
			if !bytes.Equal(m.RunSpec.Frames[1], argument) {
				t.Fatalf("task %d has another version of the argument", i)
			}
			w.send(finish(m))
			synctest.Wait()
		}

		if w.received > 4*sharedSize {
			t.Errorf("the worker received %d bytes", w.received)
		}
	})
}
