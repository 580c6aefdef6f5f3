//go:build unix

package plugins

import (
	"context"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/plugins/internal/fakeclass"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/wire"
)

// The worker's error includes the scheduler's address, the death timeout and a hint.
func TestDeathTimeout_NoRestart(t *testing.T) {
	t.Parallel() // it mostly waits
	set, err := comm.NewSet(comm.TCP())
	if err != nil {
		t.Fatal(err)
	}
	scheduler, stop := schedulerForNannies(t, set)
	f := newFixture(t, func(s *Settings, _ *ClassSettings) { s.Transports = set })
	o := options(fakeclass.Plain)
	o.Scheduler = scheduler
	o.Security.AllowUnauthenticated = !peeruid.IdentifiesTCP() // the fake scheduler has no token
	o.DeathTimeout = 10 * time.Second                          // also applies to the starts that must succeed
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	w, err := f.StartWorker(ctx, "mycustom", false, o)
	if err != nil {
		t.Fatal(err)
	}

	pid := w.Pid()
	if err := unix.Kill(pid, unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	testprofile.Eventually(t, "the next start with the scheduler there", func() bool { return w.Pid() != pid && w.Pid() != 0 })

	stop()
	if err := unix.Kill(w.Pid(), unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	done(t, w)
	for _, want := range []string{"scheduler " + scheduler, "death timeout of 10s", "start the scheduler and then restart its workers"} {
		if err := w.Err(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is missing in the error %v", want, err)
		}
	}
}

// schedulerForNannies returns the address of a scheduler that handles only
// register_nanny, until stop is called.
func schedulerForNannies(t *testing.T, set *comm.Set) (address string, stop func()) {
	t.Helper()

	l, err := set.Listen(t.Context(), "tcp://127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	done := make(chan struct{})
	go func() {
		defer close(done)

		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}

			c, err := wire.NewConn(context.Background(), nc, wire.Settings{})
			if err != nil {
				continue
			}

			if _, err = c.Recv(); err == nil &&
				c.SendValue(map[string]any{"status": "OK", "nanny-plugins": map[string]any{}}) == nil {
				_, _ = c.Recv() // the nanny's acknowledgment
			}
			_ = c.Close()
		}
	}()

	stop = func() {
		_ = l.Close()
		<-done
	}
	t.Cleanup(stop)
	return l.ContactAddress(), stop
}
