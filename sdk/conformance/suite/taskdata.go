package suite

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"

	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

func checkResult(ctx context.Context, e *env) error {
	p, s, err := e.startWithSpecs(ctx)
	if err != nil {
		return err
	}

	if s.canRun {
		err = p.produce(ctx, "result", s.Runtime, s.Quick)
	} else {
		err = p.scatter(ctx, "result", s.Value)
	}

	if err != nil {
		return err
	}

	first, err := p.session.value(ctx, "result")
	if err != nil {
		return err
	}

	second, err := p.session.value(ctx, "result")
	if err != nil {
		return err
	}
	if !equalValues(first, second) {
		return errors.New("two requests for the same result returned different bytes")
	}

	if !s.canRun && !equalValues(first, s.Value) {
		return errors.New("a value sent to the worker with update_data came back modified")
	}
	if s.canRun && s.own {
		return wantResult(ctx, p.session, "result", quickResult)
	}

	return nil
}

// wantResult waits for a task to finish and checks its result.
func wantResult[V comparable](ctx context.Context, w *session, key string, want V) error {
	if err := w.waitFinished(ctx, key); err != nil {
		return err
	}

	encoded, err := w.value(ctx, key)
	if err != nil {
		return err
	}

	got, err := task.DecodeValue(encoded, reflect.TypeFor[V]())
	if err != nil {
		return fmt.Errorf("the result of task %s is not %v: %w", key, want, err)
	}
	if got != any(want) {
		return fmt.Errorf("the result of task %s is %s, want %v", key, shorten(fmt.Sprint(got)), want)
	}
	return nil
}

// produce runs a task on the worker and waits for it to finish.
func (p *pluginWithWorker) produce(ctx context.Context, key, runtime string, spec wire.Opaque) error {
	if err := p.session.compute(key, runtime, spec); err != nil {
		return err
	}
	return p.session.waitFinished(ctx, key)
}

// scatter sends a value to the worker, as a client would.
func (p *pluginWithWorker) scatter(ctx context.Context, key string, value wire.Opaque) error {
	ctx, cancel := withTimeout(ctx, "update_data")
	defer cancel()

	var r wire.UpdateDataReply
	m := &wire.UpdateData{Data: wire.DataMap{{Key: wire.StrKey(key), Value: value}}}
	if err := p.scheduler.pool.Call(ctx, p.session.reg.Address, m, &r); err != nil {
		return err
	}
	if r.Status != "OK" {
		return fmt.Errorf("update_data returned status %q, want OK", r.Status)
	}
	return nil
}

func equalValues(a, b wire.Opaque) bool {
	if !bytes.Equal(a.Raw, b.Raw) || len(a.Frames) != len(b.Frames) {
		return false
	}

	for i := range a.Frames {
		if !bytes.Equal(a.Frames[i], b.Frames[i]) {
			return false
		}
	}
	return true
}

func checkDependency(ctx context.Context, e *env) error {
	p, s, err := e.startWithSpecs(ctx)
	if err != nil {
		return err
	}
	if s.Use == nil {
		return fmt.Errorf("%w: no run spec with a dependency was provided", errNotChecked)
	}

	dep := wire.StrKey("elsewhere")
	p.scheduler.addData(dep, s.Value)
	holder := wire.KeyAddress{Key: dep, Addresses: []string{p.scheduler.address()}}
	if err := p.session.compute("uses", s.Runtime, s.Use(dep), holder); err != nil {
		return err
	}

	if s.canRun {
		err = p.session.waitFinished(ctx, "uses")
	} else {
		err = p.session.waitForRefusal(ctx, "uses", echoName)
	}

	if err != nil {
		return err
	}
	if p.scheduler.requestCount(dep) == 0 {
		return fmt.Errorf("the task completed, but the worker never requested its dependency from peer %s",
			p.scheduler.address())
	}
	if !s.canRun || s.Runtime != "go" {
		return nil
	}

	if s.own { // a program host may encode the same value differently
		if err := wantResult(ctx, p.session, "uses", peerValue); err != nil {
			return fmt.Errorf("the task returned its dependency, but the value differs from the peer's: %w", err)
		}
		return nil
	}

	got, err := p.session.value(ctx, "uses")
	if err != nil {
		return err
	}
	if !equalValues(got, s.Value) {
		return errors.New("the task returned its dependency, but the value differs from the peer's")
	}
	return nil
}

func checkLarge(ctx context.Context, e *env) error {
	p, s, err := e.startWithSpecs(ctx)
	if err != nil {
		return err
	}

	switch {
	case s.canRun && len(s.Large.Raw) > 0:
		err = p.produce(ctx, "large", s.Runtime, s.Large)
	case s.Runtime == "go":
		var v wire.Opaque
		if v, err = task.EncodeValue(large(largeSize)); err == nil {
			err = p.scatter(ctx, "large", v)
		}
	default:
		return fmt.Errorf("%w: no run spec with a large result was provided", errNotChecked)
	}

	if err != nil {
		return err
	}

	got, err := p.session.value(ctx, "large")
	if err != nil {
		return err
	}
	if got.Nbytes() < largeSize {
		return fmt.Errorf("result has %d bytes, want at least %d", got.Nbytes(), largeSize)
	}
	if !s.own {
		return nil
	}

	value, err := task.DecodeValue(got, reflect.TypeFor[[]byte]())
	if err != nil {
		return err
	}
	if b, _ := value.([]byte); !bytes.Equal(b, large(largeSize)) {
		return errors.New("the result differs from the bytes that the function returned")
	}
	return nil
}

func checkClose(ctx context.Context, _ *env, p *pluginWithWorker) error {
	if err := p.session.send(&wire.CloseWorker{Reason: "closed by the conformance suite"}); err != nil {
		return err
	}
	if err := p.session.waitForClose(ctx); err != nil {
		return err
	}
	if err := p.waitForWorkerExit(ctx); err != nil {
		return err
	}
	if p.exited() {
		return fmt.Errorf("the process exited (%s) along with its worker; only the host may stop the process",
			p.cmd.ProcessState)
	}
	return p.health(ctx)
}

// waitForWorkerExit waits until the plugin reports that the worker has exited.
func (p *pluginWithWorker) waitForWorkerExit(ctx context.Context) error {
	present := false
	return p.watchUntil(ctx, "the worker's exit event", func(r *workerv1.WatchResponse) bool {
		if r.GetWorker().GetId() == p.workerID {
			present = true
			return r.Worker.State == workerv1.WorkerState_WORKER_STATE_EXITED
		}
		return r.SnapshotEnd && !present // it may have exited before the call
	})
}

func checkReconnects(ctx context.Context, _ *env, p *pluginWithWorker) error {
	if err := p.session.conn.Close(); err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// Either outcome is acceptable, so the first one cancels the wait for the other.
	var registerErr, exitErr error
	var wg sync.WaitGroup
	wg.Go(func() {
		_, registerErr = p.scheduler.waitForWorker(ctx, "suite-worker", p.session)
		if registerErr == nil {
			cancel()
		}
	})
	wg.Go(func() {
		exitErr = p.waitForWorkerExit(ctx)
		if exitErr == nil {
			cancel()
		}
	})
	wg.Wait()

	if registerErr != nil && exitErr != nil {
		return errors.Join(registerErr, exitErr)
	}

	return nil
}
