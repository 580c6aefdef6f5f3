package suite

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// failureRules check how a plugin handles the death of its host and excessive output.
var failureRules = []rule{
	{name: "failure/host-gone", check: with((*env).startWithWorker, checkHostGone),
		why:    "when the host dies, which closes the lifeline (file descriptor GDASK_LIFELINE) and breaks the pipes of its output, the plugin and all that it started end soon, with their workers",
		remedy: "read the lifeline in the background; at end of file stop the workers, end the process group, exit; handle SIGPIPE, or a log line then ends the process too early"},
	{name: "failure/host-gone-early", check: checkHostGoneEarly,
		why:    "a plugin also ends when its host dies before the first call",
		remedy: "begin to read the lifeline before the handshake"},
	{name: "failure/sigterm", check: with((*env).startWithWorker, checkSIGTERM),
		why:    "SIGTERM ends the plugin by itself, its workers first: it is what service managers and supervisors send before they kill",
		remedy: "handle SIGTERM: stop the workers, stop the server, return from main"},
	{name: "failure/long-line", check: with((*env).startWithWorker, checkLongLine),
		why:    "70 KiB in one line of a log or of a task's output do not block the plugin, and do not get to standard output",
		remedy: "write logs to standard error; let go-plugin, or a goroutine of your own, take what tasks print"},
}

func checkHostGone(ctx context.Context, _ *env, p *pluginWithWorker) error {
	p.hangUp()
	if err := p.waitForExit(ctx, "end of the process after its host was gone"); err != nil {
		return err
	}
	if s := p.signalled(); s == "broken pipe" {
		return errors.New("a write to the host's pipes ended the process (SIGPIPE) before it could end what it runs")
	}
	if err := p.session.waitForEnd(ctx); err != nil {
		return err
	}
	return eventually(ctx, func() error {
		if p.groupAlive() {
			return fmt.Errorf("processes of the plugin's process group outlive its host")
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
	return p.waitForExit(ctx, "end of the process after its host was gone")
}

func checkSIGTERM(ctx context.Context, _ *env, p *pluginWithWorker) error {
	p.terminate()
	if err := p.waitForExit(ctx, "end of the process after SIGTERM"); err != nil {
		return err
	}
	if s := p.signalled(); s != "" {
		return fmt.Errorf("SIGTERM ended the process by the signal %q instead of being handled", s)
	}
	return p.session.waitForEnd(ctx)
}

func checkLongLine(ctx context.Context, e *env, p *pluginWithWorker) error {
	specs, err := e.findSpecs(ctx, p)
	if err != nil && !errors.Is(err, errNoSpecs) {
		return err
	}
	if specs.canRun && specs.Runtime == "go" {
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
