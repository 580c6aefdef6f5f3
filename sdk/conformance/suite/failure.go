package suite

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// failureRules check how a plugin handles the death of its host and excessive output.
var failureRules = []rule{
	{
		name:  "failure/host-gone",
		check: with((*env).startWithWorker, checkHostGone),
		reason: "when the host dies, closing the lifeline (file descriptor GDASK_LIFELINE) and the output pipes, " +
			"the plugin, its subprocesses and their workers must exit promptly",
		hint: "read the lifeline in the background; on EOF, stop the workers, terminate the process group and " +
			"exit; handle SIGPIPE, or a log line will kill the process too early",
	},
	{
		name:   "failure/host-gone-early",
		check:  checkHostGoneEarly,
		reason: "a plugin must also exit if its host dies before the first call",
		hint:   "start reading the lifeline before the handshake",
	},
	{
		name:  "failure/sigterm",
		check: with((*env).startWithWorker, checkSIGTERM),
		reason: "on SIGTERM, which service managers and supervisors send before killing a process, the plugin must " +
			"stop its workers and exit",
		hint: "handle SIGTERM: stop the workers, stop the server, and return from main",
	},
	{
		name:    "failure/long-line",
		applies: startsWorkers,
		check:   with((*env).startWithWorker, checkLongLine),
		reason:  "a 70 KiB line in a log or in a task's output must not block the plugin or reach stdout",
		hint:    "write logs to stderr; let go-plugin or your own goroutine consume task output",
	},
}

func checkHostGone(ctx context.Context, _ *env, p *pluginWithWorker) error {
	p.hangUp()
	_ = p.stopEngine(ctx) // a layer may wait for its engine, or exit first

	if err := p.waitForExit(ctx, "the process to exit after its host died"); err != nil {
		return err
	}

	if s := p.signalled(); s == "broken pipe" {
		return errors.New("writing to the host's pipes killed the process (SIGPIPE) before it could stop its workers")
	}
	if err := p.session.waitForClose(ctx); err != nil {
		return err
	}

	return eventually(ctx, func() error {
		if p.groupAlive() {
			return fmt.Errorf("processes in the plugin's process group outlived its host")
		}
		return nil
	})
}

func checkHostGoneEarly(ctx context.Context, e *env) error {
	p, err := e.startPluginProcess()
	if err != nil {
		return err
	}
	if _, err := p.readHandshake(ctx); err != nil {
		return err
	}

	p.hangUp()
	return p.waitForExit(ctx, "the process to exit after its host died")
}

func checkSIGTERM(ctx context.Context, _ *env, p *pluginWithWorker) error {
	p.terminate()
	_ = p.stopEngine(ctx) // a layer may wait for its engine, or exit first

	if err := p.waitForExit(ctx, "the process to exit after SIGTERM"); err != nil {
		return err
	}

	if s := p.signalled(); s != "" {
		return fmt.Errorf("the process was killed by signal %q instead of handling SIGTERM", s)
	}
	return p.session.waitForClose(ctx)
}

func checkLongLine(ctx context.Context, e *env, p *pluginWithWorker) error {
	specs, err := e.findSpecs(ctx, p) // the task cases report its error
	if err == nil && specs.canRun && specs.Runtime == "go" {
		spec, err := encodeCall(printName, longLine)
		if err != nil {
			return err
		}
		if err := p.session.compute("prints", specs.Runtime, spec); err != nil {
			return err
		}

		if err := p.session.waitFinished(ctx, "prints"); err != nil {
			return err
		}
	}

	if err := p.stopWorker(ctx, p.workerID, strings.Repeat("x", longLine)); err != nil {
		return err
	}
	if err := p.shutdown(ctx); err != nil {
		return err
	}
	return p.checkStdoutEmpty()
}
