package suite

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
)

// lifecycleRules check how workers start and stop.
var lifecycleRules = []rule{
	{
		name:    "lifecycle/start",
		applies: startsWorkers,
		check:   with((*env).startConfigured, checkStart),
		reason: "Start must return once the worker has registered with the scheduler under the name and address in the " +
			"response, and List must show it as running",
		hint: "only respond to Start after the scheduler has replied OK to register-worker",
	},
	{
		name:    "lifecycle/watch",
		applies: startsWorkers,
		check:   with((*env).startWithWorker, checkWatch),
		reason: "Watch must send the existing workers, one event with snapshot_end, and then every change; a " +
			"stopped worker must be reported as exited, without an error",
		hint: "send the snapshot first, and the EXITED state when a worker exits",
	},
	{
		name:    "lifecycle/order",
		applies: startsWorkers,
		check:   with((*env).startConfigured, checkOrder),
		reason: "calls in an unexpected order must be harmless: Stop succeeds for an unknown or already stopped " +
			"worker, Drain returns NotFound for an unknown worker, and Start fails without a scheduler",
		hint: "look up workers by id, and treat missing ones as exited",
	},
	{
		name:    "lifecycle/drain",
		applies: startsWorkers,
		check:   with((*env).startWithWorker, checkDrain),
		reason:  "Drain must retire the worker and return once it has exited",
		hint:    "notify the scheduler that the worker is leaving, finish the running tasks, and stop the worker",
	},
	{
		name:    "lifecycle/unreachable",
		applies: startsWorkers,
		check:   with((*env).startConfigured, checkUnreachable),
		reason: "if the scheduler is unreachable, Start must fail within its deadline, leave no worker behind, and " +
			"not affect the next Start",
		hint: "stop trying to register after death_timeout_ms or at the call's deadline",
	},
}

// pluginWithWorker is a plugin with one worker that has registered with the suite's scheduler.
type pluginWithWorker struct {
	*plugin
	scheduler *scheduler
	session   *session
	workerID  string
}

// startWithWorker starts a plugin, a scheduler and a worker.
func (e *env) startWithWorker(ctx context.Context) (*pluginWithWorker, error) {
	p, err := e.startConfigured(ctx)
	if err != nil {
		return nil, err
	}

	s, err := e.newScheduler(ctx)
	if err != nil {
		return nil, err
	}

	r, err := p.startWorker(ctx, e, s, "suite-worker")
	if err != nil {
		return nil, err
	}

	w, err := s.waitForWorker(ctx, "suite-worker", nil)
	if err != nil {
		return nil, err
	}
	return &pluginWithWorker{plugin: p, scheduler: s, session: w, workerID: r.Id}, nil
}

func checkStart(ctx context.Context, e *env, p *plugin) error {
	s, err := e.newScheduler(ctx)
	if err != nil {
		return err
	}

	response, err := p.startWorker(ctx, e, s, "suite-worker")
	if err != nil {
		return err
	}

	w := s.registered("suite-worker")
	if w == nil {
		return errors.New("the Start call returned before the worker had registered with the scheduler")
	}

	var errs []error
	if response.Id == "" {
		errs = append(errs, errors.New("the Start response has no id"))
	}
	if response.Address != w.reg.Address {
		errs = append(errs, fmt.Errorf("the Start response has address %q, but the worker registered as %q",
			response.Address, w.reg.Address))
	}

	infos, err := p.listWorkers(ctx)
	if err != nil {
		return err
	}
	if len(infos) != 1 || infos[0].Id != response.Id || infos[0].State != workerv1.WorkerState_WORKER_STATE_RUNNING {
		errs = append(errs, fmt.Errorf("the List call returned %v, want only worker %q, running", infos, response.Id))
	}

	return errors.Join(errs...)
}

// watchUntil reads the Watch stream until match returns true.
func (p *plugin) watchUntil(ctx context.Context, what string, match func(*workerv1.WatchResponse) bool) error {
	ctx, cancel := withTimeout(ctx, what)
	defer cancel()

	stream, err := p.workerClient.Watch(ctx, &workerv1.WatchRequest{})
	if err != nil {
		return fmt.Errorf("calling Watch: %w", err)
	}

	for {
		r, err := stream.Recv()
		if err != nil {
			return fmt.Errorf("calling Watch, waiting for %s: %w", what, err)
		}
		if match(r) {
			return nil
		}
	}
}

func checkWatch(ctx context.Context, _ *env, p *pluginWithWorker) error {
	var present, exited []*workerv1.WorkerInfo
	snapshotDone := false
	stopErr := make(chan error, 1)
	err := p.watchUntil(ctx, "the worker's exit event", func(r *workerv1.WatchResponse) bool {
		switch {
		case r.SnapshotEnd:
			snapshotDone = true
			go func() { stopErr <- p.stopWorker(ctx, p.workerID, "stopped by the conformance suite") }()
		case !snapshotDone:
			present = append(present, r.Worker)
		case r.Worker.GetState() == workerv1.WorkerState_WORKER_STATE_EXITED:
			exited = append(exited, r.Worker)
			return true
		}
		return false
	})
	if err != nil {
		return err
	}

	if err := <-stopErr; err != nil {
		return err
	}
	if len(present) != 1 || present[0].Id != p.workerID {
		return fmt.Errorf("snapshot contains %v, want only worker %q", present, p.workerID)
	}
	if exited[0].Id != p.workerID || exited[0].Error != "" {
		return fmt.Errorf("exit event is %v, want id %q and no error", exited[0], p.workerID)
	}

	return nil
}

func checkOrder(ctx context.Context, e *env, p *plugin) error {
	if err := p.stopWorker(ctx, "nobody", "before any Start"); err != nil {
		return fmt.Errorf("before any Start: %w", err)
	}

	callCtx, cancel := withTimeout(ctx, "Drain and Start")
	defer cancel()

	_, err := p.workerClient.Drain(callCtx, &workerv1.DrainRequest{Id: "nobody"})
	if status.Code(err) != codes.NotFound {
		return fmt.Errorf("Drain of an unknown worker returned %s, want NotFound", status.Code(err))
	}
	if _, err := p.workerClient.Start(callCtx, &workerv1.StartRequest{Nthreads: 1}); err == nil {
		return errors.New("a Start call without a scheduler address succeeded")
	}

	s, err := e.newScheduler(ctx)
	if err != nil {
		return err
	}

	r, err := p.startWorker(ctx, e, s, "w")
	if err != nil {
		return err
	}

	for _, turn := range []string{"first", "second"} {
		if err := p.stopWorker(ctx, r.Id, turn); err != nil {
			return fmt.Errorf("%s call: %w", turn, err)
		}
	}

	if err := p.noWorkers(ctx, "Stop"); err != nil {
		return err
	}

	_, err = p.startWorker(ctx, e, s, "again")
	return err
}

// noWorkers checks that the plugin lists no workers.
func (p *plugin) noWorkers(ctx context.Context, after string) error {
	infos, err := p.listWorkers(ctx)
	if err != nil {
		return err
	}
	if len(infos) > 0 {
		return fmt.Errorf("after %s, the plugin lists %v, want no workers", after, infos)
	}
	return nil
}

func checkDrain(ctx context.Context, _ *env, p *pluginWithWorker) error {
	callCtx, cancel := withTimeout(ctx, "Drain")
	defer cancel()

	request := &workerv1.DrainRequest{Id: p.workerID, TimeoutMs: (waitTimeout(ctx) / 2).Milliseconds()}
	if _, err := p.workerClient.Drain(callCtx, request); err != nil {
		return fmt.Errorf("calling Drain: %w", err)
	}
	if err := p.noWorkers(ctx, "Drain"); err != nil {
		return err
	}
	return p.session.waitForClose(ctx)
}

// unusedAddress returns an address that refuses connections.
func unusedAddress() (string, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	return "tcp://" + ln.Addr().String(), ln.Close()
}

func checkUnreachable(ctx context.Context, e *env, p *plugin) error {
	nowhere, err := unusedAddress()
	if err != nil {
		return err
	}

	request, err := e.startRequest(nowhere, time.Second)
	if err != nil {
		return err
	}

	// Use a timer instead of a deadline, which gRPC would pass to the plugin.
	callCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.AfterFunc(waitTimeout(ctx), cancel)
	defer timer.Stop()

	if _, err = p.workerClient.Start(callCtx, request); err == nil {
		return fmt.Errorf("the Start call succeeded, but nothing is listening on %s", nowhere)
	}
	if callCtx.Err() != nil {
		return fmt.Errorf("a Start call with a 1s death timeout had not failed after %v", waitTimeout(ctx))
	}
	if err := p.noWorkers(ctx, "the failed Start"); err != nil {
		return err
	}

	s, err := e.newScheduler(ctx)
	if err != nil {
		return err
	}

	_, err = p.startWorker(ctx, e, s, "w")
	return err
}
