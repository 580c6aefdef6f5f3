package workers

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/wire"
)

// pluginList holds the plugins that clients registered for workers or nannies: pickles
// for Python peers, and encoded constructor calls for Go peers. As in Dask, peers that
// join later also receive them.
type pluginList struct {
	id uploads.ID // of its plugins, without a name or environment

	mu      sync.Mutex
	plugins []*uploads.Upload // in registration order
}

// idOf returns the ID of one of the list's plugins.
func (p *pluginList) idOf(name, environment string) uploads.ID {
	id := p.id
	id.Name = name
	id.Environment = environment
	return id
}

// register is like add, and records the plugin in the journal.
func (p *pluginList) register(c *request.Call, u *uploads.Upload, idempotent bool) (added bool, err error) {
	var refusal error
	err = c.Commit(func(l *loop.Loop) {
		refusal = checkReplaced(l.Session(), u)
		if refusal != nil {
			return
		}

		added = p.add(u, idempotent)
		if added {
			l.Session().Uploads().Register(l.Session().Now(), u)
		}
	})
	return added, cmp.Or(err, refusal)
}

// unregister removes a plugin from the list and the journal, and reports the state it had.
func (p *pluginList) unregister(c *request.Call, id uploads.ID) (active, disabled bool, err error) {
	err = c.Commit(func(l *loop.Loop) {
		active = p.remove(id)
		disabled = l.Session().Uploads().Remove(id)
	})
	return active, disabled, err
}

// add adds or replaces a plugin. It returns false if the plugin is idempotent and already
// exists, in which case peers need not be notified.
func (p *pluginList) add(u *uploads.Upload, idempotent bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	hasID := func(old *uploads.Upload) bool { return old.ID == u.ID }
	if idempotent && slices.ContainsFunc(p.plugins, hasID) {
		return false
	}

	p.plugins = append(slices.DeleteFunc(p.plugins, hasID), u)
	return true
}

// remove removes a plugin and reports whether it existed.
func (p *pluginList) remove(id uploads.ID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	before := len(p.plugins)
	p.plugins = slices.DeleteFunc(p.plugins, func(u *uploads.Upload) bool { return u.ID == id })
	return len(p.plugins) < before
}

// list returns the plugins that keep selects, or all if it is nil.
func (p *pluginList) list(keep func(*uploads.Upload) bool) []*uploads.Upload {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.plugins), func(u *uploads.Upload) bool { return keep != nil && !keep(u) })
}

// encodePlugins encodes plugins by name, starting with the pickles in first.
func encodePlugins(first map[string][]byte, plugins []*uploads.Upload) wire.Opaque {
	b := msgp.AppendMapHeader(nil, uint32(len(plugins)+len(first)))
	for _, name := range slices.Sorted(maps.Keys(first)) {
		b = msgp.AppendBytes(msgp.AppendString(b, name), first[name])
	}

	for _, u := range plugins {
		b = append(msgp.AppendString(b, u.Name), u.Plugin.Plugin...)
	}
	return wire.Opaque{Raw: b}
}
