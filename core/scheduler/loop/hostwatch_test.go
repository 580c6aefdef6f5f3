package loop

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/hostwatch"
	"github.com/gdask/gdask/sdk/helper/testing/memorynet"
	"github.com/gdask/gdask/sdk/wire"
)

func TestHostWatch_RecognizesRunningProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transports, _ := comm.NewSet(memorynet.Transport())
		ln, err := transports.Listen(t.Context(), "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()

		go func() { // stops after one connection
			nc, _ := ln.Accept()
			_, _ = wire.AcceptConn(t.Context(), nc, wire.Settings{})
		}()

		h := &hostWatch{host: hostwatch.Host{Address: ln.ContactAddress(), Transports: transports}}
		for i, want := range []bool{true, false} {
			if got := h.isRunning(t.Context(), time.Unix(int64(i), 0)); got != want {
				t.Errorf("running = %v, want %v", got, want)
			}
		}
	})
}

func TestHostWatch_ExcusesOnlyStoppedProcess(t *testing.T) {
	for _, running := range []bool{false, true} {
		l, _ := runLoop(t, options.Options{})
		const address = "tcp://127.0.0.1:1"
		serve(t, func(c *wire.Conn) {
			l.ServeWorker(c, &wire.RegisterWorker{Address: address, Status: "running", NThreads: 1})
		})

		var w *session.Worker
		onLoop(t, l, func() { w = l.session.Worker(address) })
		w.SetLastSeen(time.Now().Add(-10 * time.Second))

		// A host without an address is presumed alive.
		k := workerConnOf(w)
		h := &hostWatch{peer: k, conn: k.conn, resumes: true, running: running, checkedAt: w.LastSeen()}
		h.host = hostwatch.Host{Stream: k.conn.NetConn()}
		expectAbsent := func(want bool) {
			h.checkHost(t.Context())
			onLoop(t, l, func() {
				if w.Absent() != want {
					t.Errorf("running = %v: absent = %v, want %v", running, w.Absent(), want)
				}
			})
		}

		expectAbsent(running)
		w.SetLastSeen(time.Now())
		expectAbsent(false)
	}
}
