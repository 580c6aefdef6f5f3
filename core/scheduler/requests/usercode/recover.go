package usercode

import (
	"context"
	"slices"
	"sync"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// SavedPlugin is the request that registered a scheduler plugin. The next scheduler
// replays it. Later releases read this type, so fields may be added but must never change
// meaning.
type SavedPlugin struct {
	Name    string
	Request wire.Opaque
}

// registrations holds the requests that registered the running plugins, in order.
type registrations struct {
	mu  sync.Mutex
	all []SavedPlugin
}

func (r *registrations) add(c *request.Call) {
	fields, err := wire.MapOf(c.Msg)
	if err != nil {
		return // cannot fail: the message was just decoded
	}
	r.remove(c.Text("name"))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = append(r.all, SavedPlugin{c.Text("name"), message.Clone(fields)})
}

func (r *registrations) remove(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = slices.DeleteFunc(r.all, func(p SavedPlugin) bool { return p.Name == name })
}

// Save returns the registered scheduler plugins.
func (u *Code) Save() []SavedPlugin {
	u.registered.mu.Lock()
	defer u.registered.mu.Unlock()
	return slices.Clone(u.registered.all)
}

// Restore registers the previous scheduler's plugins. Python plugins are registered in
// the background, since their process is slow to start. Failures are logged.
func (u *Code) Restore(ctx context.Context, plugins []SavedPlugin) {
	u.registered.mu.Lock()
	u.registered.all = slices.Clone(plugins) // another restart may come before all have started
	u.registered.mu.Unlock()
	var python []*request.Call
	for _, p := range plugins {
		c := u.NewCall(ctx)
		c.Msg = &wire.UnknownMsg{Name: "register_scheduler_plugin", Map: p.Request}
		if err := c.Parse(c.Msg); err != nil {
			u.logLost(p.Name, err)
		} else if c.Has(hook.PluginField) {
			u.startAgain(c) //nolint:contextcheck // the call carries ctx
		} else {
			c.Ctx = u.Lifetime
			python = append(python, c)
		}
	}
	if len(python) > 0 {
		u.Background.Go(func() { //nolint:contextcheck // the calls carry the scheduler's context
			for _, c := range python {
				u.startAgain(c)
			}
		})
	}
}

func (u *Code) startAgain(c *request.Call) {
	if _, err := u.startSchedulerPlugin(c); err != nil && u.Lifetime.Err() == nil {
		u.registered.remove(c.Text("name"))
		u.logLost(c.Text("name"), err)
	}
}

func (u *Code) logLost(plugin string, err error) {
	u.Log.Warn("failed to restore scheduler plugin after restart; register it again", "plugin", plugin, "error", err)
}
