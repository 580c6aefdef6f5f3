package engine

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/specparts"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/options"
)

// The worker has already listed its values, so the scheduler would never learn of a new one.
func TestSession_NoStoresWhileDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		w, _ := s.start(Settings{StartOptions: options.StartOptions{NThreads: 1}})
		data := wire.DataMap{{Key: wire.StrKey("x"), Value: wire.StringOpaque("v")}}
		var between any
		s.Configure(func() {
			s.OnRegister = func(*wire.RegisterWorker) any {
				between = w.updateData(&wire.UpdateData{Data: data}, true)
				return &wire.RegisterWorkerReply{Status: "OK", HeartbeatInterval: 0.5}
			}
		})

		s.CloseConns()
		s.NextSession()

		synctest.Wait()
		if _, refused := between.(*wire.Failure); !refused {
			t.Errorf("between the sessions it says %+v", between)
		}
		if keys := w.storedKeys(); len(keys) > 0 {
			t.Error("the value stays")
		}
		if r, ok := w.updateData(&wire.UpdateData{Data: data}, true).(*wire.UpdateDataReply); !ok || r.Status != "OK" {
			t.Errorf("back again it says %+v", r)
		}
	})
}

func TestRegister_DescribesWorker(t *testing.T) {
	s := newScheduler(t, tcpTransport(t))
	dir := t.TempDir()
	w, ss := s.start(Settings{
		StartOptions: options.StartOptions{
			Name:        "alice",
			NThreads:    3,
			MemoryLimit: 1 << 40,
			Nanny:       "tcp://127.0.0.1:9",
			Options: options.Options{
				Resources:        map[string]float64{"GPU": 2},
				LocalDirectory:   dir,
				DashboardAddress: "127.0.0.1:0",
			},
		},
		Runtimes: exec.Runtimes{exec.GoRuntime(), {Name: "command"}},
	})

	r := ss.Registration
	if r.Address != w.Address() || r.NThreads != 3 || r.MemoryLimit != 1<<40 || r.Resources["GPU"] != 2 || r.Status != "init" {
		t.Errorf("registration: %+v", r)
	}
	if name, _ := r.Name.AsString(); name != "alice" || w.Name() != "alice" {
		t.Errorf("name %q", name)
	}
	if nanny, _ := r.Nanny.AsString(); nanny != "tcp://127.0.0.1:9" {
		t.Errorf("nanny %q", nanny)
	}
	if !slices.Equal(r.Runtimes, []string{"go", "command"}) || len(r.Held) > 0 {
		t.Errorf("runtimes %v, held %v", r.Runtimes, r.Held)
	}
	if r.Pid <= 0 || r.ServerID == "" || r.Now <= 0 || !strings.HasPrefix(r.LocalDirectory, dir) ||
		r.LocalDirectory != w.LocalDirectory() {
		t.Errorf("registration: %+v", r)
	}

	if port, ok := r.Services.Field("dashboard"); !ok || port.IsNil() {
		t.Errorf("services %v have no dashboard", r.Services)
	}
	ss.WaitStatus("running")
}

func TestRegister_NameDefaultsToAddress(t *testing.T) {
	w, ss := newScheduler(t, tcpTransport(t)).start(Settings{})
	if name, _ := ss.Registration.Name.AsString(); name != w.Address() || !strings.HasPrefix(name, "tcp://127.0.0.1:") {
		t.Errorf("name %q, address %q", name, w.Address())
	}
}

func TestRegister_RejectionNotRetried(t *testing.T) {
	for name, k := range map[string]struct {
		reply any
		want  string
	}{
		"by message": {&wire.RegisterWorkerReply{Status: "error", Message: "name taken, alice"}, "name taken, alice"},
		"by failure": {wire.FailureOf(errors.New("no room here")), "no room here"},
		"by no map":  {"go away", "registration rejected: invalid response"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScheduler(t, memoryTransport(t))
				requested := 0
				s.OnRegister = func(*wire.RegisterWorker) any {
					requested++
					return k.reply
				}

				dir := t.TempDir()
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()

				_, err := Start(ctx, Settings{StartOptions: startOptions(s.Address, dir), Transports: s.set})
				if err == nil || !strings.Contains(err.Error(), k.want) || !strings.Contains(err.Error(), s.Address) {
					t.Errorf("got %v", err)
				}
				if requested != 1 || ctx.Err() != nil {
					t.Errorf("asked %d times for a definite answer", requested)
				}
				if !isEmpty(t, dir) {
					t.Error("the local directory was left behind")
				}
			})
		})
	}
}

// futureHandshake returns the handshake of a newer scheduler.
func futureHandshake(t *testing.T) []byte {
	t.Helper()

	near, far := net.Pipe()
	go func() { _, _ = wire.NewConn(t.Context(), near, wire.Settings{}) }()
	b := make([]byte, 4096)
	n, err := far.Read(b)
	_ = far.Close()

	if err != nil {
		t.Fatal(err)
	}

	return bytes.ReplaceAll(b[:n], append([]byte("gdask"), wire.ProtocolVersion), []byte("gdask\x09"))
}

func TestRegister_VersionMismatchNotRetried(t *testing.T) {
	says := futureHandshake(t)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	var calls atomic.Int32
	done := make(chan struct{})
	go func() {
		defer close(done)

		for {
			nc, err := ln.Accept()
			if err != nil {
				return
			}

			calls.Add(1)
			_, _ = nc.Write(says)
			_, _ = io.Copy(io.Discard, nc)
			_ = nc.Close()
		}
	}()
	defer func() {
		_ = ln.Close()
		<-done
	}()

	_, err = Start(t.Context(), Settings{
		StartOptions: startOptions("tcp://"+ln.Addr().String(), t.TempDir()),
		Transports:   tcpTransport(t),
	})
	if err == nil || !strings.Contains(err.Error(), "protocol version 9") ||
		!strings.Contains(err.Error(), "; upgrade gdask here") || calls.Load() != 1 {
		t.Errorf("after %d calls: %v", calls.Load(), err)
	}
}

func TestRegister_WaitsForLateScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := memoryTransport(t)
		go func() {
			<-time.After(3 * time.Minute)
			schedulerAt(t, set, "mem://late")
		}()

		w, err := Start(t.Context(), Settings{StartOptions: startOptions("mem://late", t.TempDir()), Transports: set})
		if err != nil {
			t.Fatal(err)
		}
		if err := w.Stop(t.Context(), "test"); err != nil {
			t.Error(err)
		}
	})
}

func TestJoin_ReportsTimeoutOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		_, err := Start(ctx, Settings{
			StartOptions: options.StartOptions{Scheduler: "mem://nobody", Options: options.Options{LocalDirectory: t.TempDir()}},
			Transports:   newScheduler(t, memoryTransport(t)).set,
		})
		if !errors.Is(err, context.DeadlineExceeded) || strings.Contains(err.Error(), "deadline exceeded") { // it says "Timed out"
			t.Errorf("got %v", err)
		}
	})
}

func TestDeathTimeout_LimitsJoin(t *testing.T) {
	for name, k := range map[string]func(s scheduler) string{
		"nobody listens": func(scheduler) string { return "mem://nobody" },
		"frozen": func(s scheduler) string {
			s.OnRegister = func(*wire.RegisterWorker) any { return fakescheduler.NeverReply{} }
			return s.Address
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScheduler(t, memoryTransport(t))
				start := time.Now()

				_, err := Start(context.Background(), Settings{
					StartOptions: options.StartOptions{
						Scheduler: k(s),
						Options:   options.Options{LocalDirectory: t.TempDir(), DeathTimeout: 70 * time.Second},
					},
					Transports: s.set,
				})
				if err == nil || strings.Count(err.Error(), "death timeout of 1m10s") != 1 || strings.Contains(err.Error(), "\n") {
					t.Errorf("got %v", err)
				}
				if took := time.Since(start); took != 70*time.Second {
					t.Errorf("gave up after %v", took)
				}
			})
		})
	}
}

func TestRegister_RetriesWithoutReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		first := true
		s.OnRegister = func(*wire.RegisterWorker) any {
			if first {
				first = false
				return fakescheduler.NeverReply{}
			}
			return &wire.RegisterWorkerReply{Status: "OK"}
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()

		w, err := Start(ctx, Settings{StartOptions: startOptions(s.Address, t.TempDir()), Transports: s.set})
		if err != nil {
			t.Fatal(err)
		}
		if err := w.Stop(t.Context(), "test"); err != nil {
			t.Error(err)
		}
	})
}

func TestReconnect_KeepsData(t *testing.T) {
	for name, end := range map[string]func(s scheduler, ss *fakescheduler.Session){
		"hangs up": func(s scheduler, _ *fakescheduler.Session) { s.CloseConns() },
		"knows it no more": func(s scheduler, _ *fakescheduler.Session) {
			first := true
			s.Configure(func() {
				s.OnHeartbeat = func(*wire.HeartbeatWorker) any {
					if first {
						first = false
						return &wire.HeartbeatReply{Status: "missing"}
					}
					return &wire.HeartbeatReply{Status: "OK"}
				}
			})
		},
		"freezes for a while": func(s scheduler, _ *fakescheduler.Session) {
			start := time.Now()
			s.Configure(func() {
				s.OnHeartbeat = func(*wire.HeartbeatWorker) any {
					if time.Since(start) < 40*time.Second {
						return fakescheduler.NeverReply{}
					}
					return &wire.HeartbeatReply{Status: "OK"}
				}
			})
		},
		"sends garbage": func(_ scheduler, ss *fakescheduler.Session) {
			_, _ = ss.Conn.NetConn().Write([]byte(strings.Repeat("x", 64)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScheduler(t, memoryTransport(t))
				done := make(chan error, 1)
				w, ss := s.start(Settings{StartOptions: options.StartOptions{NThreads: 2}, Execute: taskFuncs{
					"a": returns("kept"),
					"long": func(ctx context.Context, _ *exec.Run) (any, error) {
						<-ctx.Done()
						done <- ctx.Err()
						return nil, ctx.Err()
					},
				}.run})
				ss.Send(compute("a"), compute("long"))
				waitFinished(t, ss, "a")
				end(s, ss)

				back := s.NextSession()
				if err := <-done; err == nil {
					t.Error("a task of the lost session was not cancelled")
				}

				held := back.Registration.Held
				if len(held) != 1 || held[0].Key.String() != "a" || held[0].Nbytes <= 0 {
					t.Errorf("came back with %v", held)
				}
				if back.Registration.Address != w.Address() ||
					back.Registration.ServerID != ss.Registration.ServerID || back.Registration.Status != "running" {
					t.Errorf("came back as %+v", back.Registration)
				}
				if got := getResult[string](t, w, "a"); got != "kept" {
					t.Errorf("got %q", got)
				}

				back.Send(compute("next"))
				waitFinished(t, back, "next")
			})
		})
	}
}

func TestReconnect_ExitsWithoutScheduler(t *testing.T) {
	for name, k := range map[string]struct {
		rejoin time.Duration
		within time.Duration
		end    func(scheduler)
	}{
		"killed":    {30 * time.Second, 31 * time.Second, func(s scheduler) { s.Kill() }},
		"no rejoin": {-1, time.Second, func(s scheduler) { s.CloseConns() }},
		"refuses": {time.Hour, 5 * time.Second, func(s scheduler) {
			refuse(s)
			s.CloseConns()
		}},
		"frozen for good":   {30 * time.Second, 100 * time.Second, freeze},
		"frozen, impatient": {-1, 40 * time.Second, freeze},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScheduler(t, memoryTransport(t))
				w, ss := s.start(Settings{Rejoin: k.rejoin, Execute: taskFuncs{}.run})
				ss.Send(compute("a"))
				waitFinished(t, ss, "a")
				start := time.Now()
				k.end(s)

				waitStopped(t, w)
				if took := time.Since(start); took > k.within {
					t.Errorf("gave up after %v, want %v at most", took, k.within)
				}

				err := w.Err()
				if err == nil || !strings.Contains(err.Error(), "lost connection to scheduler") {
					t.Errorf("got %v", err)
				}
				if waited := k.rejoin > 0; errors.Is(err, knownerrors.ErrSchedulerLost) != waited {
					t.Errorf("%v must wrap ErrSchedulerLost exactly if the worker waited for its scheduler", err)
				}
			})
		})
	}
}

func TestDeathTimeout_LimitsRejoin(t *testing.T) {
	const want = time.Minute
	for _, nanny := range []string{"", "mem://nanny"} {
		synctest.Test(t, func(t *testing.T) {
			s := newScheduler(t, memoryTransport(t))
			w, _ := s.start(Settings{
				StartOptions: options.StartOptions{Nanny: nanny, Options: options.Options{DeathTimeout: time.Minute}},
				Execute:      taskFuncs{}.run,
			})

			start := time.Now()
			s.Kill()

			waitStopped(t, w)
			if took := time.Since(start); took < want || took > want+time.Second {
				t.Errorf("nanny %q: gave up after %v, want %v", nanny, took, want)
			}
		})
	}
}

func refuse(s scheduler) {
	s.Configure(func() {
		s.OnRegister = func(*wire.RegisterWorker) any { return &wire.RegisterWorkerReply{Status: "error", Message: "go away"} }
	})
}

func freeze(s scheduler) {
	s.Configure(func() {
		s.OnRegister = func(*wire.RegisterWorker) any { return fakescheduler.NeverReply{} }
		s.OnHeartbeat = func(*wire.HeartbeatWorker) any { return fakescheduler.NeverReply{} }
		s.OnRetire = func(wire.Opaque) any { return fakescheduler.NeverReply{} }
	})
}

func TestStop_DuringRejoin(t *testing.T) {
	for name, end := range map[string]func(scheduler){
		"gone": func(s scheduler) { s.Kill() },
		"frozen": func(s scheduler) {
			freeze(s)
			s.CloseConns()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScheduler(t, memoryTransport(t))
				w, ss := s.start(Settings{Rejoin: time.Hour, Execute: taskFuncs{}.run})
				ss.Send(compute("a"))
				waitFinished(t, ss, "a")
				end(s)
				synctest.Wait()

				start := time.Now()
				if err := w.Stop(t.Context(), "test"); err != nil || w.Err() != nil {
					t.Errorf("%v, %v", err, w.Err())
				}
				if took := time.Since(start); took > closeStreamTimeout {
					t.Errorf("took %v", took)
				}
			})
		})
	}
}

func TestRetire_ExitsWithScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		w, ss := s.start(Settings{Execute: taskFuncs{}.run})
		s.Configure(func() { s.OnRetire = func(wire.Opaque) any { return fakescheduler.NeverReply{} } })
		ss.Send(compute("a"))
		waitFinished(t, ss, "a")

		drained := make(chan error)
		go func() { drained <- w.Drain(t.Context()) }()
		synctest.Wait()
		start := time.Now()
		s.CloseConns()
		waitStopped(t, w)

		<-drained
		if took := time.Since(start); took > closeStreamTimeout {
			t.Errorf("took %v", took)
		}
	})
}

func TestSession_StalledSchedulerIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		deaf := true
		s.Configure(func() {
			s.OnRegister = func(*wire.RegisterWorker) any {
				if deaf { // the first time, accept and then stop reading
					deaf = false
					return &fakescheduler.AcceptThenFreeze{}
				}
				return &wire.RegisterWorkerReply{Status: "OK"}
			}
		})

		w, ss := s.start(Settings{Execute: taskFuncs{}.run})
		ss.Send(compute("a"))

		waitFinished(t, ss, "a")
		if w.Status() != "running" {
			t.Errorf("status %s", w.Status())
		}
	})
}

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
