package nanny

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// maxLogLines is the maximum number of lines that get_logs returns.
const maxLogLines = 1000

// Default operation timeouts, matching Dask's.
const (
	killTimeout    = 5 * time.Second
	restartTimeout = 30 * time.Second
)

// serveRequest handles one request and reports whether the connection should be closed.
func (n *Nanny) serveRequest(c *wire.Conn, in wire.Incoming) (closeConn bool) {
	request := in.Msgs[0]
	op := request.Op()
	if op == "close" || op == "close-stream" {
		return true
	}

	var resp any
	if err := hook.Blocked(op, "Nanny", n.settings.Blocked); err != nil {
		resp = wire.FailureOf(err)
	} else {
		ctx := n.ctx
		stop := func() {}
		mayBeSlow := op == "run" || op == "plugin_add" || op == "plugin_remove"
		if in.Reply && mayBeSlow {
			ctx, stop = c.EndWithPeer(ctx)
		}
		defer stop()

		resp = wire.AnswerOperation(request, func(op string, m wire.Opaque) (any, error) {
			return n.execute(ctx, op, m)
		})
	}

	if !in.Reply {
		return false
	}
	err := c.SendValue(resp)
	return err != nil
}

// execute runs an operation. ctx is cancelled when the nanny closes or, for slow
// operations, when the caller disconnects.
func (n *Nanny) execute(ctx context.Context, op string, m wire.Opaque) (any, error) {
	switch op {
	case "identity":
		return n.identity(), nil
	case "ping", "echo":
		return "pong", nil
	case "get_logs":
		return n.logs(m), nil
	case "run":
		if _, isGo := m.Field(hook.CallField); !isGo {
			return n.callPython(ctx, op, m)
		}
		return hook.Run(n.ctx, n, n.settings.Registry, m, n.wg.Go), nil //nolint:contextcheck // bound to the nanny's lifetime
	case "plugin_add":
		return n.addPlugin(ctx, m)
	case "plugin_remove":
		return n.removePlugin(ctx, m)
	case "switch_environment":
		return nil, n.switchEnvironment(m) //nolint:contextcheck // bound to the nanny's lifetime
	case "kill", "replace", "restart", "instantiate", "close_gracefully", "terminate":
		return n.controlWorker(op, m) //nolint:contextcheck // stop the worker even if the caller disconnects
	}

	return nil, fmt.Errorf("nanny: unknown operation %q; supported operations are kill, restart, instantiate, "+
		"close_gracefully, terminate, run, get_logs, plugin_add, plugin_remove and identity", op)
}

// logs returns the nanny's log or, on request, the worker's output as lines without a level.
func (n *Nanny) logs(m wire.Opaque) any {
	if _, wantsOutput := m.Field("gdask_output"); !wantsOutput || n.settings.Output == nil {
		return n.log.Reply(m)
	}

	field, _ := m.Field("n")
	limit, _, _ := msgp.ReadIntBytes(field.Raw) // nil means all lines

	rows := []any{}
	for _, line := range n.settings.Output(limit) {
		rows = append(rows, []any{"", line})
	}
	return rows
}

func (n *Nanny) identity() map[string]any {
	return map[string]any{
		"type":      "Nanny",
		"id":        n.Address(),
		"name":      n.settings.Name,
		"address":   n.Address(),
		"scheduler": n.settings.Scheduler,
		"worker":    n.Worker(),
		"pid":       n.Pid(),
	}
}

// A Switcher is a Control that can replace its worker with one that is bound to another Python
// environment. It keeps the worker rather than lose a result.
type Switcher interface {
	SwitchEnvironment(ctx context.Context, binding string) error
}

func (n *Nanny) switchEnvironment(m wire.Opaque) error {
	ctx, cancel := context.WithTimeout(n.ctx, restartTimeout)
	defer cancel()

	control, err := n.awaitControl(ctx)
	if err != nil {
		return err
	}

	binding, _ := m.Field("binding")
	switcher, ok := control.(Switcher)
	if !ok || binding.Text() == "" {
		return fmt.Errorf("nanny: cannot switch to environment %q", binding.Text())
	}

	n.log.Info("replacing worker for another Python environment", "environment", binding.Text(), "worker", control.Worker())
	requester, _ := m.Field("worker")
	return switcher.SwitchEnvironment(context.WithValue(n.ctx, requesterKey{}, requester.Text()), binding.Text())
}

type requesterKey struct{}

// Requester returns the address of the worker that asks for a switch.
func Requester(ctx context.Context) string {
	address, _ := ctx.Value(requesterKey{}).(string)
	return address
}

// controlWorker forwards an operation to the supervisor.
func (n *Nanny) controlWorker(op string, m wire.Opaque) (any, error) {
	reason := "nanny-" + op
	if o, ok := m.Field("reason"); ok && o.Text() != "" {
		reason = o.Text()
	}

	defaultTimeout := killTimeout
	if op == "restart" || op == "instantiate" {
		defaultTimeout = restartTimeout
	}

	ctx, cancel := context.WithTimeout(n.ctx, timeoutField(m, defaultTimeout))
	defer cancel()

	if n.isFromOtherCluster(ctx, m) {
		return nil, fmt.Errorf("nanny: refused to %s, because it belongs to the scheduler at %s", op, n.settings.Scheduler)
	}

	// A starting worker may send close_gracefully itself, and a closing scheduler must not wait for one.
	control, err := n.currentControl()
	if op != "close_gracefully" && op != "terminate" {
		control, err = n.awaitControl(ctx)
	}
	if err != nil {
		return nil, err
	}

	n.log.Info("received request to "+op, "reason", reason, "worker", control.Worker(), "pid", control.Pid())

	switch op {
	case "kill":
		return nil, control.Kill(ctx, reason)
	case "replace":
		return nil, control.Kill(ctx, MemoryWithDataReason)
	case "restart":
		err := control.Restart(ctx, reason)
		return restartReply(ctx, err)
	case "instantiate":
		return "running", control.AwaitReady(ctx)
	case "close_gracefully":
		control.ExpectExit()
		return nil, nil
	}

	// The operation is terminate. Respond first, because the nanny closes once its worker exits.
	n.wg.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), timeoutField(m, killTimeout))
		defer cancel()
		if err := control.Stop(ctx, reason); err != nil {
			n.log.Warn("failed to stop worker", "error", err)
		}
	})

	return "OK", nil
}

// restartReply returns the response to restart. As in Dask, a timeout is not an error.
func restartReply(ctx context.Context, err error) (any, error) {
	switch {
	case err == nil:
		return "OK", nil
	case errors.Is(err, context.DeadlineExceeded) && ctx.Err() != nil:
		return "timed out", nil //nolint:nilerr // see above
	}
	return nil, err
}

// timeoutField returns the request's timeout, or fallback if it is missing or invalid.
func timeoutField(m wire.Opaque, fallback time.Duration) time.Duration {
	o, ok := m.Field("timeout")
	if !ok || o.IsNil() {
		return fallback
	}

	var d wire.Duration
	if _, err := d.UnmarshalMsg(o.Raw); err != nil || d <= 0 || d > 1e6 {
		return fallback
	}
	return time.Duration(float64(d) * float64(time.Second))
}

// callPython forwards a request to the nanny's Python process.
func (n *Nanny) callPython(ctx context.Context, op string, m wire.Opaque) (any, error) {
	if n.python == nil {
		return nil, fmt.Errorf("nanny: %s: %w", op, errNoPython)
	}
	return n.python.call(ctx, &wire.UnknownMsg{Name: op, Map: m})
}

// addPlugin installs a plugin, and restarts the worker if the plugin requests it.
func (n *Nanny) addPlugin(ctx context.Context, m wire.Opaque) (any, error) {
	if _, isGo := m.Field(hook.PluginField); !isGo && n.python != nil {
		name, _ := m.Field("name")
		plugin, _ := m.Field("plugin")
		return n.python.addPlugin(ctx, newPythonPlugin(name.Text(), plugin.Raw), false)
	}

	p, reply := hook.AddPlugin(ctx, n.plugins, m)
	r, ok := p.(hook.NannyRestart)
	if !ok || !r.Restart() {
		return reply, nil
	}

	control, err := n.awaitControl(ctx)
	if err != nil && !n.hasLaunched() {
		return reply, nil // the first process will see the plugin's changes
	}
	if err != nil {
		return nil, fmt.Errorf("plugin was installed, but the worker was not restarted: %w", err)
	}

	killCtx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()

	err = control.Kill(killCtx, "nanny-plugin-restart")
	if err == nil {
		err = control.AwaitReady(ctx) // the worker's own plugins may be slow
	}
	if err != nil {
		return nil, fmt.Errorf("plugin was installed, but the worker failed to restart: %w", err)
	}

	return reply, nil
}

func (n *Nanny) removePlugin(ctx context.Context, m wire.Opaque) (any, error) {
	name, _ := m.Field("name")
	if _, isGo := m.Field(hook.GoField); !isGo && n.python != nil {
		_, skipped := n.python.skipped.LoadAndDelete(name.Text())
		if n.python.has(name.Text()) {
			defer n.python.forget(name.Text())
			return n.callPython(ctx, "plugin_remove", m)
		}
		if skipped {
			return map[string]any{"status": "OK"}, nil
		}
	}
	return hook.RemovePlugin(ctx, n.plugins, m), nil
}
