package dashboard

import (
	"cmp"
	"context"
	"html/template"
	"maps"
	"slices"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// pluginPage is the template data for the page of a scheduler plugin or worker class.
type pluginPage struct {
	Name    string
	Workers choice // empty for a scheduler plugin
	HTML    template.HTML
	Error   error
}

// classWithPage returns the name of w's worker class if the class provides a page, or ""
// otherwise.
func classWithPage(w *session.Worker) string {
	if _, has := w.Registration.Extra.Field(wire.WorkerPage); !has {
		return ""
	}
	name, _ := w.Class()
	return name
}

// pluginsWithPages returns the names of the plugins to link in the page header. Worker
// classes are omitted if the scheduler is unresponsive.
func (d *Dashboard) pluginsWithPages(ctx context.Context) []string {
	names := slices.Collect(maps.Keys(d.loop.Plugins().Pagers()))
	_ = d.loop.Read(ctx, func() {
		for w := range d.loop.Session().Workers() {
			if name := classWithPage(w); name != "" {
				names = append(names, name)
			}
		}
	})

	slices.Sort(names)
	return slices.Compact(names)
}

func (d *Dashboard) pluginPage(ctx context.Context, r pageRequest) (page, error) {
	data := pluginPage{Name: r.name, Workers: choice{Name: "worker", Label: "Worker"}}
	var html string
	if p := d.loop.Plugins().Pagers()[r.name]; p != nil {
		html, data.Error = hook.CallPage(ctx, p.Page)
	} else {
		address, err := d.chooseWorker(ctx, &data, r.query.Get("worker"))
		if err != nil {
			return page{}, err
		}
		html, data.Error = d.requests.WorkerPage(ctx, address)
	}

	data.HTML = template.HTML(html) //nolint:gosec // plugins can run code anyway, and the CSP blocks their scripts
	return page{template: "plugin", title: r.name, data: data}, nil
}

// chooseWorker lists the workers of a class in data and returns the address of the wanted
// one, defaulting to the first.
func (d *Dashboard) chooseWorker(ctx context.Context, data *pluginPage, wanted string) (address string, err error) {
	err = d.loop.Read(ctx, func() {
		for _, w := range workersByName(d.loop) {
			if classWithPage(w) == data.Name {
				data.Workers.addWorker(w.Address, w.Name, wanted)
				address = cmp.Or(address, w.Address)
				if w.Address == wanted {
					address = wanted
				}
			}
		}
	})
	if err == nil && address == "" {
		err = &notFoundError{"no plugin " + data.Name + " that provides a page"}
	}
	return address, err
}
