package scheduler

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// awaitEvent waits until the history has an event that starts with text, and returns it.
func awaitEvent(t *testing.T, s *Scheduler, text string) (e status.Event) {
	t.Helper()

	eventually(t, s, "the event "+text, func() bool {
		return slices.ContainsFunc(s.loop.Machine().History().Events(time.Time{}), func(x status.Event) bool {
			e = x
			return strings.HasPrefix(x.Text, text)
		})
	})
	return e
}

func TestHistory_WorkerDepartureReason(t *testing.T) {
	const address = "tcp://127.0.0.1:1001"
	for want, leave := range map[string]func(*testing.T, *Scheduler){
		"it was retired": func(t *testing.T, s *Scheduler) { mustRequest(t, s, "retire_workers", "workers", []string{address}) },
		"it was asked to restart": func(t *testing.T, s *Scheduler) {
			mustRequest(t, s, "restart_workers", "workers", []string{address}, "wait_for_workers", false)
		},
		"it shut down": func(t *testing.T, s *Scheduler) { mustRequest(t, s, "unregister", "address", address) },
		"its pool was scaled down": func(t *testing.T, s *Scheduler) {
			if _, err := s.RetireWorkers(t.Context(), []string{address}, time.Minute); err != nil {
				t.Fatal(err)
			}
			mustRequest(t, s, "unregister", "address", address)
		},
	} {
		t.Run(want, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := start(t, nil)
				newWorker(t, s, address, 1)
				leave(t, s)
				if e := awaitEvent(t, s, "worker name of "+address+" left: "+want); e.Type != status.WorkerLeft || e.Cause != "" {
					t.Errorf("%+v", e)
				}
			})
		})
	}
}

func TestHistory_LostClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		polite, _ := resume(t, s, "polite")
		polite.send(&wire.CloseStream{})
		c, _ := resume(t, s, "c")
		_ = c.conn.Close()
		awaitEvent(t, s, "client c lost its connection")
		resume(t, s, "c")
		awaitEvent(t, s, "client c reconnected after ")
		resume(t, s, "c")
		awaitEvent(t, s, "client c lost its connection and reconnected")
		eventually(t, s, "only those three events", func() bool {
			return s.loop.Session().Client("polite") == nil && len(s.loop.Machine().History().Events(time.Time{})) == 3
		})

		for grace, want := range map[time.Duration]string{
			time.Millisecond: "client c did not reconnect within 1ms; released 1 future",
			-1:               "client c lost its connection, or exited without closing it; released 1 future",
		} {
			s = start(t, func(o *Options) { o.ClientGrace = grace })
			c, _ = resume(t, s, "c")
			c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a")}, Keys: keysOf("a")}, &wire.ConfirmMessages{})
			next[*wire.MessagesConfirmed](c)
			_ = c.conn.Close()
			awaitEvent(t, s, want)
		}
	})
}

func TestHistory_KeepsCrashAcrossRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, directory := withState(t)
		mustRequest(t, s, "set_metadata", "keys", keysOf("a"), "value", "x")
		next := after(s, directory)
		losePower(t, s)
		suspend(t, start(t, next))
		s = start(t, next)

		crash := awaitEvent(t, s, "the scheduler restarted after it crashed")
		planned := awaitEvent(t, s, "the scheduler restarted after it was stopped")
		if crash.Cause != "crashed" || planned.Cause != "" {
			t.Errorf("got %+v and %+v", crash, planned)
		}
	})
}
