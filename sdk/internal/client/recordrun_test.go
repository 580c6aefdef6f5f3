package client

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/actor"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/wire"
)

type cutOffTask struct {
	caller     actor.Caller
	hasSeceded bool
}

func (*cutOffTask) Key() wire.Key           { return wire.StrKey("split-1") }
func (*cutOffTask) Scheduler() string       { return "tcp://127.0.0.1:1" }
func (t *cutOffTask) Actors() *actor.Caller { return &t.caller }
func (t *cutOffTask) Secede()               { t.hasSeceded = true }

func TestRecordRun_WaitsForTheSchedulerAndNeverSkipsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dials := 0
		pool := wire.NewPool(func(context.Context, string) (net.Conn, error) {
			dials++
			return nil, errors.New("the scheduler is down")
		}, wire.Settings{}, 0)
		defer func() { _ = pool.Close() }()

		running := &cutOffTask{caller: actor.Caller{Pool: pool}}
		_, err := RecordRun(t.Context(), running, "name", "value")
		if !errors.Is(err, knownerrors.ErrSchedulerLost) || dials < 10 || !running.hasSeceded {
			t.Errorf("got %v after %d dials; seceded: %v", err, dials, running.hasSeceded)
		}
	})
}
