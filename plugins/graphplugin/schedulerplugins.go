package graphplugin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	// maxPluginBytes limits the total size of all scheduler plugins, including their
	// uploaded files.
	maxPluginBytes = 1 << 30

	// pluginStartTimeout is how long graphs wait for a new process to restore one plugin.
	// After that, the plugin continues starting while graphs are read.
	pluginStartTimeout = 5 * time.Minute

	// Bounds on the delay before restarting a process that has plugins. The delay grows
	// if the process keeps dying.
	minRestartDelay = time.Second
	maxRestartDelay = time.Minute
)

// storedPlugin is a scheduler plugin that is restored in every new process.
type storedPlugin struct {
	name   string
	frames [][]byte // registration message
}

func (k *storedPlugin) size() (n int) {
	for _, f := range k.frames {
		n += len(f)
	}
	return n
}

// StartPlugin registers a Python scheduler plugin with the current process and all later
// ones. m is the Dask client's registration message. A plugin that fails to start is not
// kept.
func (r *Reader) StartPlugin(ctx context.Context, name string, m wire.Msg) error {
	plugin, err := r.newPlugin(name, m)
	if err != nil {
		return err
	}

	p, err := r.process(ctx)
	if err != nil {
		return err
	}

	resp, err := r.callProcess(ctx, p, m.Op(), plugin.frames)
	if err != nil {
		return err
	}

	// The response is true if the plugin is idempotent and was already registered.
	if exists, _, err := msgp.ReadBoolBytes(resp.Raw); err == nil && exists {
		return nil
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	r.removePlugin(name)
	r.plugins = append(r.plugins, plugin)
	r.restartAfterExit(p)
	return nil
}

// DeferPlugin is like StartPlugin, but does not start a process. If none has started yet,
// the plugin starts with the first one, and its errors are only logged.
func (r *Reader) DeferPlugin(ctx context.Context, name string, m wire.Msg) error {
	plugin, err := r.newPlugin(name, m)
	if err != nil {
		return err
	}

	r.mu.Lock()
	deferred := r.current == nil && r.starting == nil
	if deferred {
		r.removePlugin(name)
		r.plugins = append(r.plugins, plugin)
	}
	r.mu.Unlock()

	if deferred {
		return nil
	}
	return r.StartPlugin(ctx, name, m)
}

// newPlugin encodes a registration message and checks that it can be kept.
func (r *Reader) newPlugin(name string, m wire.Msg) (storedPlugin, error) {
	frames, err := wire.EncodeFrames(m)
	if err != nil {
		return storedPlugin{}, fmt.Errorf("scheduler plugin %s: %w", name, err)
	}

	plugin := storedPlugin{name: name, frames: frames}
	return plugin, r.checkPluginSize(&plugin)
}

func (r *Reader) checkPluginSize(added *storedPlugin) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	total := added.size()
	for i := range r.plugins {
		if r.plugins[i].name != added.name {
			total += r.plugins[i].size()
		}
	}

	if total > maxPluginBytes {
		return fmt.Errorf("scheduler plugin %s: plugins and uploaded files would total %d bytes, exceeding the limit of %d; "+
			"install the files on the scheduler's host instead", added.name, total, maxPluginBytes)
	}
	return nil
}

// ForgetPlugin records that a plugin was removed, so that later processes do not restore it.
func (r *Reader) ForgetPlugin(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.removePlugin(name)
}

// removePlugin removes a plugin from r.plugins. The caller must hold r.mu.
func (r *Reader) removePlugin(name string) {
	r.plugins = slices.DeleteFunc(r.plugins, func(k storedPlugin) bool { return k.name == name })
}

// startPlugins restores the plugins in a new process, in registration order. It drops
// plugins that fail to start, and returns early if the process exits.
func (r *Reader) startPlugins(p *readerProcess) {
	r.mu.Lock()
	plugins := slices.Clone(r.plugins)
	r.mu.Unlock()

	for _, plugin := range plugins {
		ctx, cancel := context.WithTimeout(r.ctx, pluginStartTimeout)
		_, err := r.callProcess(ctx, p, "register_scheduler_plugin", plugin.frames)
		cancel()

		switch {
		case err == nil:
			continue
		case r.ctx.Err() != nil:
			return
		case errors.Is(err, context.DeadlineExceeded) && !p.HasEnded():
			r.settings.Logger.Warn("scheduler plugin is slow to start in the new Python process, reading graphs in the meantime",
				"plugin", plugin.name, "after", pluginStartTimeout)
			continue
		}

		r.settings.Logger.Error("scheduler plugin failed to start in the new Python process and was removed; register it again",
			"plugin", plugin.name, "error", err)
		r.ForgetPlugin(plugin.name)

		if p.HasEnded() {
			return
		}
	}
}

// restartBackoff is the delay before restarting a process that had plugins.
var restartBackoff = retry.Policy{Initial: minRestartDelay, Max: maxRestartDelay}

// restartAfterExit starts a new process as soon as p exits, to keep its plugins running.
// The caller must hold r.mu.
func (r *Reader) restartAfterExit(p *readerProcess) {
	if p.restarted || r.closed {
		return
	}
	p.restarted = true

	r.background.Go(func() {
		select {
		case <-p.Done():
		case <-r.ctx.Done():
			return
		}

		r.mu.Lock()
		if time.Since(p.started) > maxRestartDelay {
			r.restarts = 0
		}
		delay := restartBackoff.Delay(r.restarts)
		r.restarts++
		r.mu.Unlock()

		r.settings.Logger.Warn("scheduler's Python process exited, restarting it with its plugins",
			"exit", p.Exit().String(), "delay", delay)
		if err := wait.Sleep(r.ctx, delay); err != nil {
			return
		}

		if _, err := r.process(r.ctx); err != nil && r.ctx.Err() == nil {
			r.settings.Logger.Error("failed to restart the scheduler's Python process; its plugins will resume with the next graph",
				"error", err)
		}
	})
}
