package suite

import (
	"context"
	"errors"
	"fmt"

	"github.com/gdask/gdask/sdk/programhost"
)

func checkLongRun(ctx context.Context, _ *env, p *startedProgram) error {
	before, err1 := p.newRun(echoName, int64(1))
	long, err2 := p.newRun(waitName)
	behind, err3 := p.newRun(echoName, int64(2))
	if err := errors.Join(err1, err2, err3, p.send(before, long, behind)); err != nil {
		return err
	}

	first, err := p.result(ctx, before)
	if err != nil {
		return err
	}

	last, err := p.result(ctx, behind)
	switch {
	case err != nil:
		return err
	case first.Outcome != "":
		return fmt.Errorf("the first run has outcome %q, want a value", first.Outcome)
	case last.Outcome != programhost.NotBegun:
		return fmt.Errorf("the run queued behind a long run has outcome %q, want %q", last.Outcome, programhost.NotBegun)
	}

	_, err = p.cancel(ctx, long)
	return err
}

// cancel cancels a run and waits for its result.
func (p *startedProgram) cancel(ctx context.Context, run programhost.Run) (programhost.Result, error) {
	request := &programhost.ToHost{Cancel: []programhost.Cancel{{Run: run.ID, Cause: "cancelled"}}}
	if err := p.control.send(request); err != nil {
		return programhost.Result{}, err
	}

	r, err := p.result(ctx, run)
	if err == nil && r.Outcome == "" {
		err = errors.New("the cancelled run returned a value")
	}
	return r, err
}

func checkCancelledRun(ctx context.Context, _ *env, p *startedProgram) error {
	for started := false; !started; { // the cancellation may arrive before the function starts
		run, err := p.newRun(waitName)
		if err != nil {
			return err
		}
		if err := p.send(run); err != nil {
			return err
		}

		r, err := p.cancel(ctx, run)
		if err != nil {
			return err
		}
		started = r.Outcome != programhost.NotBegun
	}

	if err := checkEarlyCancellation(ctx, p); err != nil {
		return err
	}

	_, err := callFor[int64](ctx, p, echoName, int64(1))
	return err
}

// checkEarlyCancellation cancels a run before the program receives it.
func checkEarlyCancellation(ctx context.Context, p *startedProgram) error {
	run, err := p.newRun(waitName)
	if err != nil {
		return err
	}

	err = p.control.send(&programhost.ToHost{
		Cancel: []programhost.Cancel{{Run: run.ID, Cause: "cancelled"}},

		// The response to this request confirms that the cancellation arrived.
		Request: &programhost.Request{ID: 1, Op: "gdask_conformance_unknown"},
	})
	if err != nil {
		return err
	}
	if _, err := p.readResponse(ctx, 1); err != nil {
		return err
	}
	if err := p.send(run); err != nil {
		return err
	}

	_, err = p.result(ctx, run)
	return err
}

func checkTimeout(ctx context.Context, _ *env, p *startedProgram) error {
	run, err := p.newRun(waitName)
	if err != nil {
		return err
	}

	run.Timeout = 0.05
	if err := p.send(run); err != nil {
		return err
	}

	r, err := p.result(ctx, run)
	if err != nil {
		return err
	}
	return wantFailure(r, "timeout")
}

func checkStopWhileRunning(ctx context.Context, _ *env, p *startedProgram) error {
	run, err := p.newRun(waitName)
	if err != nil {
		return err
	}
	if err := p.send(run); err != nil {
		return err
	}

	if err := p.control.send(&programhost.ToHost{Stop: &programhost.Stop{Patience: 1}}); err != nil {
		return err
	}
	return p.process.waitForExit(ctx, "the process to exit after stop, with a function running")
}

func checkWorkerGoneWhileRunning(ctx context.Context, e *env, p *startedProgram) error {
	run, err := p.newRun(waitName)
	if err != nil {
		return err
	}
	if err := p.send(run); err != nil {
		return err
	}
	return checkWorkerGone(ctx, e, p)
}
