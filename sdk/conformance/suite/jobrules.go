package suite

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gdask/gdask/sdk/clustermanager"
	clusterv1 "github.com/gdask/gdask/sdk/proto/gdask/cluster/v1"
)

// jobRules check a cluster manager's jobs.
var jobRules = []rule{
	{
		name:  "jobs/submit",
		check: with((*env).startConfigured, checkSubmit),
		reason: "Submit must start each job with the pool's command and the environment variables of both the pool " +
			"and the job, and List must show it",
		hint: "merge Pool.Env and Job.Env; store the ID with the job, for example in its name, so " +
			"that List can find it",
	},
	{
		name:  "jobs/submit-twice",
		check: with((*env).startConfigured, checkSubmitTwice),
		reason: "a job that is submitted again must not start again, even if it has finished, because gdask retries " +
			"calls whose response was lost",
		hint: "check for an existing job with the ID before starting one, while holding a lock; remember finished " +
			"jobs for a few minutes",
	},
	{
		name:   "jobs/pools",
		check:  with((*env).startConfigured, checkPools),
		reason: "jobs in different pools may have the same ID, and List and Cancel must only affect one pool",
		hint:   "identify a job by its pool ID and job ID together",
	},
	{
		name:  "jobs/cancel",
		check: with((*env).startConfigured, checkCancelJob),
		reason: "Cancel must send SIGTERM (or the system's equivalent) and give the job time to exit, so that " +
			"workers can transfer their results",
		hint: "only kill the job after the grace period",
	},
	{
		name:   "jobs/cancel-by-force",
		check:  with((*env).startConfigured, checkForcedCancel),
		reason: "a job that does not exit within the grace period must be killed",
		hint:   "send SIGKILL to the job's processes after the grace period, or let the system do so",
	},
	{
		name:   "jobs/cancel-unknown",
		check:  with((*env).startConfigured, checkCancelUnknown),
		reason: "Cancel must succeed for finished and unknown jobs, since gdask may cancel them late",
		hint:   "treat missing jobs as finished",
	},
	{
		name:  "jobs/exit",
		check: with((*env).startConfigured, checkExit),
		reason: "a job that exits must be unlisted or listed as ended; if a cause is reported, the cause and exit " +
			"code must be correct",
		hint: "leave the cause empty if the system does not report it",
	},
	{
		name:  "jobs/capabilities",
		check: with((*env).startConfigured, checkCapabilities),
		reason: "the optional calls Check, Render, Logs and Watch must work if the description lists them, and " +
			"return UNIMPLEMENTED otherwise",
		hint: "list the optional calls that you implement in capabilities: check, render, logs, watch (in Go, pass " +
			"clustermanager.New a function that returns your concrete type, not an interface)",
	},
}

// exitRules check that a plugin without workers or connections exits when it should. Their names start with group.
func exitRules(group string) []rule {
	return []rule{{
		name:   group + "/sigterm",
		check:  with((*env).startConfigured, checkExitOnSIGTERM),
		reason: "the plugin must exit on SIGTERM, which service managers and supervisors send before killing a process",
		hint:   "handle SIGTERM: stop the server and return from main",
	}, {
		name:  group + "/host-gone",
		check: with((*env).startConfigured, checkExitWithHost),
		reason: "when the host dies, closing the lifeline (file descriptor GDASK_LIFELINE), the " +
			"plugin must exit promptly",
		hint: "read the lifeline in the background; on EOF, terminate the process group and exit",
	}}
}

func checkSubmit(ctx context.Context, e *env, p *plugin) error {
	j, err := p.newJobs(e, "pool", nil)
	if err != nil {
		return err
	}
	if err := j.submit(ctx, "1", "2"); err != nil {
		return err
	}

	for _, id := range []string{"1", "2"} {
		// The jobs run until the case finishes.
		if s, err := j.status(ctx, id); err != nil || s == nil || s.State == string(clustermanager.Ended) {
			return errors.Join(err, fmt.Errorf("after Submit, List reports job %q as %v", id, s))
		}
		if err := j.await(ctx, id+" started pool"); err != nil {
			return err
		}
	}

	return eventually(ctx, func() error {
		s, err := j.status(ctx, "1")
		if err == nil && (s == nil || s.State != string(clustermanager.Running)) {
			err = fmt.Errorf("a job is running, but List reports it as %v", s)
		}
		return err
	})
}

func checkSubmitTwice(ctx context.Context, e *env, p *plugin) error {
	j, err := p.newJobs(e, "pool", nil)
	if err != nil {
		return err
	}

	errs := make(chan error, 4)
	for range cap(errs) {
		go func() { errs <- j.submit(ctx, "1") }()
	}

	for range cap(errs) {
		err = errors.Join(err, <-errs)
	}
	if err != nil {
		return err
	}

	// Submit the job again while it runs, and once more after it has finished.
	if err := j.start(ctx, "1"); err != nil {
		return err
	}
	if err := j.cancel(ctx, waitTimeout(ctx), "1"); err != nil {
		return err
	}
	if _, err := j.waitForExit(ctx); err != nil {
		return err
	}
	if err := j.submit(ctx, "1"); err != nil {
		return err
	}

	// By the time a later job runs, a duplicate would have started too.
	if err := j.start(ctx, "last"); err != nil {
		return err
	}

	lines, err := j.loggedEvents()
	starts := slices.DeleteFunc(lines, func(line string) bool { return line != "1 started pool" })
	if n := len(starts); n != 1 {
		return fmt.Errorf("a job that was submitted repeatedly was started %d times", n)
	}
	return err
}

func checkPools(ctx context.Context, e *env, p *plugin) error {
	one, err := p.newJobs(e, "one", nil)
	if err != nil {
		return err
	}

	two, err := p.newJobs(e, "two", nil)
	if err != nil {
		return err
	}
	if err := errors.Join(one.start(ctx, "1"), two.start(ctx, "1"), two.start(ctx, "2")); err != nil {
		return err
	}

	if s, err := one.status(ctx, "2"); err != nil || s != nil {
		return errors.Join(err, fmt.Errorf("List returned a job from another pool: %v", s))
	}
	if err := one.cancel(ctx, waitTimeout(ctx), "1", "2"); err != nil {
		return err
	}
	if _, err := one.waitForExit(ctx); err != nil {
		return err
	}

	for _, id := range []string{"1", "2"} {
		if s, err := two.status(ctx, id); err != nil || s == nil || s.State != string(clustermanager.Running) {
			return errors.Join(err, fmt.Errorf("Cancel affected a job in another pool: %v", s))
		}
	}

	return nil
}

func checkCancelJob(ctx context.Context, e *env, p *plugin) error {
	j, err := p.newJobs(e, "pool", nil)
	if err != nil {
		return err
	}
	if err := j.start(ctx, "1"); err != nil {
		return err
	}

	if err := j.cancel(ctx, waitTimeout(ctx), "1"); err != nil {
		return err
	}

	s, err := j.waitForExit(ctx)
	if err != nil {
		return err
	}

	// A system that only relays the signal sees the job exit normally, with code 0.
	validCauses := []string{"", string(clustermanager.Cancelled), string(clustermanager.Succeeded)}
	if !slices.Contains(validCauses, s.GetCause()) {
		return fmt.Errorf("List reports cause %q for a cancelled job that exited with code 0, "+
			"want cancelled, succeeded or none", s.Cause)
	}
	if err := j.await(ctx, "1 terminated"); err != nil {
		return fmt.Errorf("the job did not receive SIGTERM: %w", err)
	}

	return nil
}

func checkForcedCancel(ctx context.Context, e *env, p *plugin) error {
	j, err := p.newJobs(e, "pool", map[string]string{"SUITE_STUBBORN": "yes"})
	if err != nil {
		return err
	}
	if err := j.start(ctx, "1"); err != nil {
		return err
	}

	if err := j.cancel(ctx, time.Second, "1"); err != nil {
		return err
	}
	if err := j.await(ctx, "1 terminated"); err != nil {
		return fmt.Errorf("the job did not receive SIGTERM: %w", err)
	}

	_, err = j.waitForExit(ctx)
	return err
}

func checkCancelUnknown(ctx context.Context, e *env, p *plugin) error {
	j, err := p.newJobs(e, "pool", map[string]string{"SUITE_EXIT": "0"})
	if err != nil {
		return err
	}
	if err := j.cancel(ctx, time.Second, "nobody"); err != nil {
		return err
	}

	if s, err := j.status(ctx, "nobody"); err != nil || s != nil {
		return errors.Join(err, fmt.Errorf("List returned a job that was never submitted: %v", s))
	}
	if err := j.start(ctx, "1"); err != nil {
		return err
	}
	if _, err := j.waitForExit(ctx); err != nil {
		return err
	}
	return j.cancel(ctx, time.Second, "1", "nobody")
}

func checkExit(ctx context.Context, e *env, p *plugin) error {
	for code, want := range map[string]clustermanager.Cause{"0": clustermanager.Succeeded, "3": clustermanager.Failed} {
		j, err := p.newJobs(e, "exit-"+code, map[string]string{"SUITE_EXIT": code})
		if err != nil {
			return err
		}
		if err := j.start(ctx, "1"); err != nil {
			return err
		}

		s, err := j.waitForExit(ctx)
		if err != nil {
			return err
		}
		if s.GetCause() != "" && (s.GetCause() != string(want) || fmt.Sprint(s.GetExitCode()) != code) {
			return fmt.Errorf("for a job that exited with code %s, List reports cause %q and exit code %d, want %s or no cause",
				code, s.Cause, s.ExitCode, want)
		}
	}

	return nil
}

func checkCapabilities(ctx context.Context, e *env, p *plugin) error {
	d, err := p.description(ctx)
	if err != nil {
		return err
	}

	j, err := p.newJobs(e, "pool", map[string]string{"SUITE_SECRET": "hush-hush"})
	if err != nil {
		return err
	}

	checks := map[string]func(context.Context, *jobs) error{
		"check":  checkAccepts,
		"render": checkRender,
		"watch":  checkJobWatch,
		"logs":   checkJobLogs,
	}

	var errs []error
	for name, check := range checks {
		callCtx, cancel := withTimeout(ctx, name)
		err := check(callCtx, j)
		cancel()

		implemented := status.Code(errors.Unwrap(err)) != codes.Unimplemented
		listed := slices.Contains(d.Capabilities, name)
		switch {
		case listed != implemented:
			outcome := "succeeded"
			if err != nil {
				outcome = "failed: " + err.Error()
			}
			errs = append(errs, fmt.Errorf("capabilities are %q, but the %s call %s", d.Capabilities, name, outcome))
		case implemented && err != nil:
			errs = append(errs, err)
		}
	}

	return errors.Join(errs...)
}

func checkAccepts(ctx context.Context, j *jobs) error {
	if _, err := j.client.Check(ctx, &clusterv1.CheckRequest{Pool: j.pool}); err != nil {
		return fmt.Errorf("calling Check with a valid pool: %w", err)
	}
	return nil
}

func checkRender(ctx context.Context, j *jobs) error {
	r, err := j.client.Render(ctx, &clusterv1.RenderRequest{Pool: j.pool, Job: newSuiteJob("render")})
	if err != nil {
		return fmt.Errorf("calling Render: %w", err)
	}
	if r.Text == "" || strings.Contains(r.Text, "hush-hush") {
		return fmt.Errorf("the Render response is empty or contains the value of an environment variable, "+
			"which may be secret: %q", shorten(r.Text))
	}
	return nil
}

func checkJobWatch(ctx context.Context, j *jobs) error {
	stream, err := j.client.Watch(ctx, &clusterv1.WatchRequest{})
	if err != nil {
		return fmt.Errorf("calling Watch: %w", err)
	}

	received := make(chan error, 1)
	go func() {
		_, err := stream.Recv()
		received <- err
	}()

	for i := 0; ; i++ { // the watch may not be active yet when the first job starts
		if err := j.submit(ctx, fmt.Sprintf("watch-%d", i)); err != nil {
			return err
		}

		select {
		case err := <-received:
			if err != nil {
				return fmt.Errorf("calling Watch, waiting for a job event: %w", err)
			}
			return nil
		case <-time.After(time.Second):
		}
	}
}

func checkJobLogs(ctx context.Context, j *jobs) error {
	if err := j.start(ctx, "logs"); err != nil {
		return err
	}

	var lastErr error
	err := eventually(ctx, func() error {
		r, err := j.client.Logs(ctx, &clusterv1.LogsRequest{Pool: j.pool.Id, Job: "logs", Lines: 1})
		lastErr = err
		if status.Code(err) == codes.Unimplemented {
			return nil
		}
		if err == nil && (len(r.Lines) != 1 || !strings.Contains(r.Lines[0], "hello from logs")) {
			err = fmt.Errorf("last log line of the job is %q, want \"hello from logs\"", r.Lines)
		}
		return err
	})
	if err == nil && lastErr != nil {
		err = fmt.Errorf("calling Logs: %w", lastErr)
	}
	return err
}

func checkExitOnSIGTERM(ctx context.Context, e *env, p *plugin) error {
	if err := p.work(ctx, e); err != nil {
		return err
	}

	p.terminate()
	if err := p.waitForExit(ctx, "the process to exit after SIGTERM"); err != nil {
		return err
	}

	if s := p.signalled(); s != "" {
		return fmt.Errorf("the process was killed by signal %q instead of handling SIGTERM", s)
	}
	return p.checkNoLeaks(ctx)
}

func checkExitWithHost(ctx context.Context, e *env, p *plugin) error {
	if err := p.work(ctx, e); err != nil {
		return err
	}

	p.hangUp()
	if err := p.waitForExit(ctx, "the process to exit after its host died"); err != nil {
		return err
	}

	return eventually(ctx, func() error {
		if p.groupAlive() {
			return errors.New("processes in the plugin's process group outlived its host")
		}
		return nil
	})
}
