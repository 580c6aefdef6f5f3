package parent

import (
	"context"
	"slices"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// maxPluginRestarts is the number of consecutive times a crashing program is restarted
// just to run its plugins. After that, it is restarted only for a task.
const maxPluginRestarts = 5

// plugin is a worker plugin defined by a program. It is installed in each of the
// program's hosts.
type plugin struct {
	name string
	add  wire.Opaque // body of the plugin-add request

	// follows is set if the plugin observes task transitions.
	follows bool
}

// AddPlugin installs a worker plugin in all current and future hosts of a program,
// starting one if none is running. The body is a plugin-add request. AddPlugin
// returns the last program host's response.
func (p *Programs) AddPlugin(ctx context.Context, program, name string, body wire.Opaque) (reply wire.Opaque, err error) {
	h, err := p.reserve(ctx, program, forRequest, nil) // starts a program host if necessary
	if err != nil {
		return reply, err
	}
	defer p.unreserve(h, forRequest)

	// Wait before adding the plugin, because a starting program host installs all of prog.plugins.
	if err := h.awaitReady(ctx); err != nil {
		return reply, err
	}

	p.mu.Lock()
	prog := h.program
	prog.removePlugin(name)
	prog.plugins = append(prog.plugins, plugin{name: name, add: body})
	p.mu.Unlock()

	// A starting host may get the plugin twice, which just replaces it.
	for _, h := range p.programHosts(program) {
		reply, err = h.addPlugin(ctx, name, body)
		if status, _ := reply.Field("status"); err != nil || status.Text() != "OK" {
			p.mu.Lock()
			prog.removePlugin(name)
			p.mu.Unlock()
			break
		}
	}

	return reply, err
}

// HasPlugin reports whether the program has a plugin with the given name.
func (p *Programs) HasPlugin(program, name string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	prog := p.started[program]
	return prog != nil && slices.ContainsFunc(prog.plugins, func(other plugin) bool { return other.name == name })
}

func (prog *startedProgram) removePlugin(name string) {
	prog.plugins = slices.DeleteFunc(prog.plugins, func(other plugin) bool { return other.name == name })
}

// addPlugin installs a plugin in h and records whether it observes task transitions.
func (h *programHost) addPlugin(ctx context.Context, name string, body wire.Opaque) (wire.Opaque, error) {
	reply, err := h.request(ctx, programhost.OpPluginAdd, 0, body)
	if err != nil {
		return reply, err
	}

	transitions, _ := reply.Field("transitions")
	follows := string(transitions.Raw) == "\xc3" // msgpack true
	p := h.programs

	p.mu.Lock()
	defer p.mu.Unlock()

	for i := range h.program.plugins {
		if h.program.plugins[i].name == name {
			h.program.plugins[i].follows = follows
		}
	}
	return reply, nil
}

// addPlugins installs the program's plugins in a new program host. Plugins that fail are
// logged and skipped.
func (h *programHost) addPlugins() {
	p := h.programs

	p.mu.Lock()
	plugins := slices.Clone(h.program.plugins)
	p.mu.Unlock()

	if len(plugins) == 0 {
		return
	}

	ctx, stop := context.WithCancel(h.ctx) // cancelled when the process exits
	defer stop()

	p.wg.Go(func() {
		select {
		case <-h.process.Done():
			stop()
		case <-ctx.Done():
		}
	})

	for _, plugin := range plugins {
		if _, err := h.control.request(ctx, programhost.OpPluginAdd, 0, plugin.add); err != nil {
			h.logger.Error("plugin failed", "plugin", plugin.name, "program", h.name, "error", err)
		}
	}
}

// RemovePlugin removes the named worker plugin from all hosts of the program that has it,
// and reports whether any program did. The body is a plugin-remove request. Only the programs
// that match are searched, since a Go plugin and a Python plugin may share a name.
func (p *Programs) RemovePlugin(
	ctx context.Context, match func(program string) bool, name string, body wire.Opaque,
) (reply wire.Opaque, found bool, err error) {
	p.mu.Lock()
	var programHosts []*programHost
	for program, prog := range p.started {
		if match(program) && slices.ContainsFunc(prog.plugins, func(other plugin) bool { return other.name == name }) {
			found = true
			prog.removePlugin(name)
			programHosts = append(programHosts, prog.programHosts...)
		}
	}
	p.mu.Unlock()

	for _, h := range programHosts {
		reply, err = h.request(ctx, programhost.OpPluginRemove, 0, body)
		if err != nil {
			return reply, true, err
		}
	}
	return reply, found, nil
}

// FollowsTasks reports whether any program has a plugin that observes task transitions.
func (p *Programs) FollowsTasks() bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, prog := range p.started {
		if prog.followsTasks() {
			return true
		}
	}
	return false
}

func (prog *startedProgram) followsTasks() bool {
	return slices.ContainsFunc(prog.plugins, func(other plugin) bool { return other.follows })
}

// SendTransitions delivers body, a [programhost.OpTransitions] request, to plugins that
// observe task transitions. It does not block.
func (p *Programs) SendTransitions(body wire.Opaque) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, prog := range p.started {
		if !prog.followsTasks() {
			continue
		}
		for _, h := range prog.programHosts {
			h.control.send(&programhost.ToHost{Request: &programhost.Request{Op: programhost.OpTransitions, Body: body}})
		}
	}
}

// restartForPlugins restarts a program that has plugins after its last program host
// exited unexpectedly.
func (p *Programs) restartForPlugins(program string) {
	if h, err := p.reserve(p.ctx, program, forRequest, nil); err == nil {
		p.unreserve(h, forRequest)
	}
}
