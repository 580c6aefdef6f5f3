package workers

import (
	"github.com/gdask/gdask/core/scheduler/programs"
)

// Saved holds the plugins and programs for workers that join later, saved for the next
// scheduler. Later releases read it, so fields may be added but must never change
// meaning.
type Saved struct {
	// Plugins and NannyPlugins are for gdask workers and nannies; the others are for Dask's.
	Plugins, DaskPlugins, NannyPlugins, DaskNannyPlugins []SavedPlugin
	Programs                                             []programs.Saved
}

// SavedPlugin is a registered plugin. Plugins are saved in registration order.
type SavedPlugin struct {
	Name, Program string
	Plugin        []byte
}

// Save returns the plugins and programs.
func (w *Workers) Save() Saved {
	return Saved{
		Plugins: w.plugins.golang.save(), DaskPlugins: w.plugins.python.save(),
		NannyPlugins: w.nannyPlugins.golang.save(), DaskNannyPlugins: w.nannyPlugins.python.save(), Programs: w.Programs.Save(),
	}
}

// Restore loads the previous scheduler's plugins and programs.
func (w *Workers) Restore(s Saved) {
	w.plugins.golang.restore(s.Plugins)
	w.plugins.python.restore(s.DaskPlugins)
	w.nannyPlugins.golang.restore(s.NannyPlugins)
	w.nannyPlugins.python.restore(s.DaskNannyPlugins)
	w.Programs.Restore(s.Programs)
}

func (p *pluginList) save() (all []SavedPlugin) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range p.order {
		all = append(all, SavedPlugin{name, p.programs[name], p.byName[name]})
	}
	return all
}

func (p *pluginList) restore(all []SavedPlugin) {
	for _, s := range all {
		p.add(s.Name, s.Plugin, s.Program, true)
	}
}
