package child

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// slot simulates a worker slot with its own connection.
type slot struct {
	worker  *fakeWorker
	conn    *wire.Conn
	random  *rand.Rand
	firstID uint64 // first run ID used by this slot
	held    []heldValue
}

// heldValue is a value that the program host stores for the slot.
type heldValue struct {
	handle uint64
	length int
}

// Several slots concurrently call functions, cancel them and read their values. Every run
// must produce exactly one correct final result.
func TestRuns_ConcurrentSlots(t *testing.T) {
	const slots, messages = 4, 100
	w := startProgramHost(t, map[string]any{
		"length": func(b []byte) int { return len(b) },
		"bytes":  func(n int) []byte { return make([]byte, n) },
		"wait": func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		},
		"secede": func(ctx context.Context) error {
			r := exec.FromContext(ctx)
			r.Secede()
			return r.Rejoin(ctx)
		},
	})

	w.send(w.control, &programhost.ToHost{Connect: slots - 1})
	conns := []*wire.Conn{w.work}
	for range slots - 1 {
		c, _ := w.accept()
		conns = append(conns, c)
	}

	stop := make(chan struct{})
	var control, work sync.WaitGroup
	control.Go(func() { w.replyToRejoins(stop) })

	errs := make([]error, slots)
	for i, c := range conns {
		s := &slot{worker: w, conn: c, random: rand.New(rand.NewPCG(1, uint64(i))), firstID: uint64(i+1) << 32}
		work.Go(func() {
			for n := 0; n < messages && errs[i] == nil; n++ {
				errs[i] = s.message()
			}
		})
	}

	work.Wait()
	close(stop)

	control.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Error(err)
	}
}

// replyToRejoins grants every rejoin request, and requests call stacks in between.
func (w *fakeWorker) replyToRejoins(stop <-chan struct{}) {
	for {
		select {
		case r := <-w.requests:
			m := &programhost.ToHost{
				Answer:  &programhost.Answer{ID: r.ID},
				Request: &programhost.Request{ID: r.ID, Op: programhost.OpCallStack},
			}
			if w.control.SendValue(m) != nil {
				return
			}
		case <-w.responses:
		case <-stop:
			return
		}
	}
}

// message sends one message with random runs and checks the results.
func (s *slot) message() error {
	m := &programhost.ToHost{}
	wants := map[uint64]func(r *programhost.Result) error{}
	for range 1 + s.random.IntN(8) {
		s.firstID++
		run := programhost.Run{ID: s.firstID, Key: wire.StrKey(fmt.Sprint("r", s.firstID))}
		var err error
		if run.Call, run.Inputs, wants[run.ID], err = s.call(run.ID); err != nil {
			return err
		}
		m.Runs = append(m.Runs, run)

		if wants[run.ID] == nil { // it blocks until cancelled
			wants[run.ID] = wantsNoValue
			if err := s.worker.control.SendValue(&programhost.ToHost{Cancel: []programhost.Cancel{{Run: run.ID, Cause: "cancelled"}}}); err != nil {
				return err
			}
		}
	}

	if err := s.conn.SendValue(m); err != nil {
		return err
	}

	for len(wants) > 0 {
		var in programhost.ToWorker
		if err := s.conn.RecvValue(&in); err != nil {
			return err
		}

		for i := range in.Results {
			r := &in.Results[i]
			check := wants[r.Run]
			switch {
			case check == nil:
				return fmt.Errorf("run %d has a second result, or was never sent: %+v", r.Run, r)
			case r.Outcome == programhost.Seceded:
				continue
			case r.Outcome != programhost.NotBegun:
				if err := check(r); err != nil {
					return fmt.Errorf("run %d: %w", r.Run, err)
				}
			}
			delete(wants, r.Run)
		}
	}

	return s.releaseSome()
}

func wantsNoValue(r *programhost.Result) error {
	if r.Outcome == "" {
		return errors.New("a cancelled run has returned a value")
	}
	return nil
}

// call returns a random call, its inputs, and a function that checks its result. A nil
// check means that the run must be cancelled.
func (s *slot) call(id uint64) (call wire.Opaque, in []programhost.Input, check func(*programhost.Result) error, err error) {
	encode := func(name string, args ...any) (wire.Opaque, error) {
		c, err := s.worker.registry.Lookup(name).NewCall(args...)
		if err != nil {
			return wire.Opaque{}, err
		}
		return c.Encode()
	}

	switch n := s.random.IntN(10); {
	case n == 0:
		call, err = encode("wait")

	case n == 1:
		call, err = encode("secede")
		check = func(r *programhost.Result) error {
			if r.Outcome != "" {
				return fmt.Errorf("%+v", r.Failure)
			}
			return nil
		}

	case n < 6 || len(s.held) == 0:
		length := s.random.IntN(1000)
		call, err = encode("bytes", length)

		check = func(r *programhost.Result) error {
			if r.Outcome != "" || !r.Kept {
				return fmt.Errorf("got %+v, want a value that is kept", r)
			}
			s.held = append(s.held, heldValue{id, length})
			return nil
		}

	default:
		v := s.held[s.random.IntN(len(s.held))]
		key := wire.StrKey("input")
		call, err = encode("length", result{key})
		in = []programhost.Input{{Key: key, Handle: v.handle}}

		check = func(r *programhost.Result) error {
			n, err := task.DecodeValue(r.Value, nil)
			if err == nil && n != v.length {
				err = fmt.Errorf("got %v (%+v), want %d", n, r.Failure, v.length)
			}
			return err
		}
	}

	return call, in, check, err
}

// releaseSome reads and then releases a few values.
func (s *slot) releaseSome() error {
	if len(s.held) < 10 {
		return nil
	}

	some := s.held[:5]
	s.held = s.held[5:]

	m := &programhost.ToHost{}
	for _, v := range some {
		m.Get = append(m.Get, v.handle)
	}

	if err := s.conn.SendValue(m); err != nil {
		return err
	}

	var in programhost.ToWorker
	if err := s.conn.RecvValue(&in); err != nil {
		return err
	}

	for i, v := range some {
		b, err := task.DecodeValue(in.Values[i].Value, nil)
		if err != nil {
			return err
		}
		if got, _ := b.([]byte); len(got) != v.length {
			return fmt.Errorf("value %d has %d bytes (%s), want %d", v.handle, len(got), in.Values[i].Error, v.length)
		}
	}

	return s.conn.SendValue(&programhost.ToHost{Release: m.Get})
}
