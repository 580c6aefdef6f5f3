package scheduler

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/actorcall"
)

func TestProxy_RepeatsActorCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		l, err := s.options.Transports.Listen(t.Context(), "tcp://127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = l.Close() }()
		newWorker(t, s, l.ContactAddress(), 1)

		done := make(chan error, 1)
		go func() {
			call := message.OrderedMap{{"op", "actor_execute"}, {"actor", "a"}}
			_, err := request(t, s, "proxy", "worker", l.ContactAddress(), "msg", call)
			done <- err
		}()

		var calls []string
		for _, isFirst := range []bool{true, false} {
			nc, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			conn, err := wire.NewConn(t.Context(), nc, wire.Settings{})
			if err != nil {
				t.Fatal(err)
			}

			if isFirst {
				_, _ = conn.Recv()
				_ = conn.SendValue(map[string]any{actorcall.IdentityField: true})
			}

			in, err := conn.Recv()
			if err != nil {
				t.Fatal(err)
			}
			calls = append(calls, string(in.Msgs[0].(*wire.UnknownMsg).Map.Raw))

			if !isFirst {
				_ = conn.SendValue(map[string]any{"status": "OK"})
			}
			_ = conn.Close()
		}

		if err := <-done; err != nil || calls[0] != calls[1] || !strings.Contains(calls[0], "gdask_lane") {
			t.Errorf("got %v after %q", err, calls)
		}
	})
}

func TestShuffle_SlowBarrierNamesWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startShuffle(t)
		f.ask(t, "shuffle_get_or_create", "shuffle_id", "s", "key", "in", "worker", f.address(0))

		thaw := make(chan struct{})
		defer close(thaw)
		f.servers[1].inputsDone = func() any {
			<-thaw
			return nil
		}

		pool := wire.NewPool(f.options.Transports.Dial, wire.Settings{}, 0)
		defer func() { _ = pool.Close() }()

		barrier, _ := wire.NewRequest("shuffle_barrier", "id", "s", "run_id", 1)
		go func() { _, _ = pool.CallRaw(t.Context(), f.Address(), barrier) }()
		<-time.After(45 * time.Second)

		warnings := fmt.Sprint(mustRequest(t, f.Scheduler, "events", "topic", "warn"))
		if !strings.Contains(warnings, f.address(1)) || strings.Contains(warnings, f.address(0)) {
			t.Errorf("warnings: %s", warnings)
		}
	})
}
