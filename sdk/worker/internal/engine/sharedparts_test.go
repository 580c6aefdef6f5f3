package engine

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/specparts"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
)

func TestSharedParts_LastAsLongAsStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spec, err := (&task.Call{Name: "f", Args: []task.Arg{{Value: make([]byte, task.FrameSize)}}}).Encode()
		if err != nil {
			t.Fatal(err)
		}

		packed := func(key string) *wire.ComputeTask {
			pieces := specparts.Of(spec)
			pieces[2].Shared = true

			m := compute(key)
			m.RunSpec = specparts.Pack(pieces, func(p specparts.Piece) int64 {
				if p.Shared {
					return 7
				}
				return 0
			})
			return m
		}

		modify := func(_ context.Context, r *exec.Run) (any, error) {
			argument := r.Spec().Frames[1]
			if len(argument) != task.FrameSize || argument[0] != 0 {
				return nil, errors.New("wrong argument")
			}
			argument[0] = 1
			return 1, nil
		}

		s := newScheduler(t, memoryTransport(t))
		s.OnRegister = func(*wire.RegisterWorker) any { return accept("c", 1) }
		_, ss := s.start(Settings{Execute: modify})

		ss.Send(specparts.KeepMessage(7, spec.Frames[1]))
		for _, key := range []string{"a", "b"} {
			ss.Send(packed(key))
			waitFinished(t, ss, key)
		}

		s.CloseConns()
		ss = s.NextSession()
		ss.Send(packed("c"))
		if m := fakescheduler.Receive[*wire.TaskErred](ss); !strings.Contains(m.ExceptionText, "part 7 did not arrive") {
			t.Errorf("got %q", m.ExceptionText)
		}
	})
}
