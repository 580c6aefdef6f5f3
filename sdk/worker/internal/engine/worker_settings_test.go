package engine

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/options"
)

func TestSettings_Invalid(t *testing.T) {
	for name, k := range map[string]struct {
		set  Settings
		want string
	}{
		"no scheduler":  {Settings{Transports: memoryTransport(t)}, "missing scheduler address"},
		"no transports": {Settings{StartOptions: options.StartOptions{Scheduler: "mem://x"}}, "missing transports"},
		"unknown scheme": {
			Settings{StartOptions: options.StartOptions{Scheduler: "men://x"}, Transports: memoryTransport(t)},
			"mem",
		},
		"listen": {
			Settings{
				StartOptions: options.StartOptions{Scheduler: "mem://x", ListenAddress: "nix://y"},
				Transports:   memoryTransport(t),
			},
			`address "nix://y"`,
		},
		"dashboard": {
			Settings{StartOptions: options.StartOptions{
				Scheduler: "mem://x",
				Options:   options.Options{DashboardAddress: "256.0.0.1:0"},
			}, Transports: memoryTransport(t)},
			"dashboard on 256.0.0.1:0",
		},
	} {
		dir := t.TempDir()
		k.set.LocalDirectory = dir

		_, err := Start(t.Context(), k.set)
		if err == nil || !strings.Contains(err.Error(), k.want) {
			t.Errorf("%s: got %v, want %q", name, err, k.want)
		}
		if !isEmpty(t, dir) {
			t.Errorf("%s: the local directory was left behind", name)
		}
	}
}

func TestSettings_InvalidMemory(t *testing.T) {
	s := newScheduler(t, memoryTransport(t))
	for want, m := range map[string]options.Memory{
		"Memory.Spill is 1.5":   {Spill: 1.5},
		"Memory.MaxSpill is -1": {MaxSpill: -1},
		`"zip"`:                 {Compression: "zip"},
	} {
		_, err := Start(t.Context(), Settings{StartOptions: options.StartOptions{
			Scheduler: s.Address,
			Options:   options.Options{Memory: &m, LocalDirectory: t.TempDir()},
		}, Transports: s.set})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v does not say %q", err, want)
		}
	}
}

func TestSettings_Tuning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		var now, most atomic.Int32
		slow := func(n int, m *wire.GetData) any {
			defer now.Add(-1)
			most.Store(max(most.Load(), now.Add(1)))
			<-time.After(time.Second)
			return sendAll(n, m)
		}

		one, two := newPeer(t, s.set, slow), newPeer(t, s.set, slow)
		w, ss := s.start(Settings{StartOptions: options.StartOptions{Options: options.Options{Tuning: options.Tuning{
			LogLength:      2,
			StoryLength:    5,
			Outgoing:       1,
			MessageBytes:   10e6,
			PeerTimeout:    time.Hour,
			ConnectTimeout: time.Second,
		}}}, Execute: returnInputs})

		deps := []wire.KeyAddress{heldBy("a", one.Address), heldBy("b", one.Address), heldBy("c", two.Address)}
		m := compute("sum", deps...)
		m.Nbytes = sizes(20e6, deps...)
		ss.Send(m)

		waitFinished(t, ss, "sum")
		if n := len(one.requests()); n != 2 {
			t.Errorf("2 keys of 20 MB were asked for in %d requests", n)
		}
		if n := most.Load(); n != 1 {
			t.Errorf("%d peers were asked at once", n)
		}

		for range 10 {
			w.logs.Info("a line")
		}
		if n := len(w.logs.Newest(0)); n != 2 {
			t.Errorf("%d lines of the log are kept", n)
		}

		w.inbox.Do(func(ts *taskState) {
			if n := len(ts.machine.Story()); n != 5 {
				t.Errorf("%d transitions are kept", n)
			}
		})
		if w.settings.Wire.WriteTimeout != time.Hour {
			t.Errorf("a peer may read nothing for %v", w.settings.Wire.WriteTimeout)
		}

		startTime := time.Now()
		if _, err := w.dial(t.Context(), "mem://nobody"); err == nil || time.Since(startTime) > time.Second {
			t.Errorf("%v after %v", err, time.Since(startTime))
		}
	})
}
