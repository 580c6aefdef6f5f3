package workers

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/wire"
)

// changeEnvironment moves a client that has loaded an edit to the environment that it has just sent. The request lists
// the client's earlier bindings, oldest first. The response has the names of their tasks, which new ones must avoid.
// Without an environment, the client stays where it is. It may be repeated.
func (w *Workers) changeEnvironment(c *request.Call) (any, error) {
	id := c.Text("environment")
	if id != "" && !program.ValidID(id) {
		return nil, fmt.Errorf("invalid environment ID %.70q", id)
	}

	earlier, err := c.Texts("earlier")
	if err != nil {
		return nil, err
	}

	status := "missing" // after a restart, until the client has registered again
	names := []string{}
	err = c.Commit(func(l *loop.Loop) {
		client := l.Session().Client(c.Text("client"))
		if client == nil {
			return
		}

		// The plugins come first, since workers start to switch as soon as the client has moved.
		if id != "" {
			w.copyPlugins(l.Session(), client, cmp.Or(c.Text("plugins_of"), client.Python.Environment), id)
			w.removeCopies(l, client, earlier, id)
			l.Session().MoveClient(client, id)
		}

		status = "OK"
		others := slices.DeleteFunc(slices.Clone(earlier), func(binding string) bool { return binding == id })
		names = append(names, l.Machine().TaskNames(others)...)
	})
	return message.NewResponse(message.OrderedMap{{"status", status}, {"names", names}}), err
}

// taskModules returns what a task expects of its program's modules.
func taskModules(c *request.Call) (any, error) {
	key, _, err := wire.ParseKey(c.Opaque("key").Raw)
	if err != nil {
		return nil, err
	}

	var id string
	var description []string
	err = c.Read(func(l *loop.Loop) { id, description = l.Machine().ModulesOf(key) })

	parts := make([]any, len(description))
	for i, part := range description {
		parts[i] = []byte(part)
	}
	return message.NewResponse(message.OrderedMap{{"id", id}, {"description", parts}}), err
}

// copyPlugins gives an environment the plugins and files of another: the client's current one, or
// the one that the previous client in its process used.
func (w *Workers) copyPlugins(s *session.Session, client *session.Client, from, to string) {
	if from == to {
		return
	}

	// An edit that is undone returns to an environment that may have plugins which the client has since removed.
	w.removePlugins(s, func(u *uploads.Upload) bool { return u.Environment == to && u.Plugin.Client == client.ID })

	list := &w.plugins.python
	for _, u := range list.list(func(u *uploads.Upload) bool { return u.Environment == from }) {
		copied := &uploads.Upload{ID: list.idOf(u.Name, to), Plugin: u.Plugin}
		copied.Plugin.Client = client.ID
		list.add(copied, false)
		s.Uploads().Register(s.Now(), copied)
	}

	for _, worker := range s.ListWorkers() {
		if request.ToWorker(worker).Binding == to {
			w.SyncPlugins(worker, false)
		}
	}
}

// removeCopies keeps a long session from storing its plugins once for each edit. Those of its first environment
// stay, like those of any client.
func (w *Workers) removeCopies(l *loop.Loop, client *session.Client, earlier []string, current string) {
	w.removePlugins(l.Session(), func(u *uploads.Upload) bool {
		isCopy := u.Plugin.Client == client.ID && slices.Index(earlier, u.Environment) > 0
		return isCopy && u.Environment != current && !l.Machine().UsesEnvironment(u.Environment)
	})
}

func (w *Workers) removePlugins(s *session.Session, selects func(*uploads.Upload) bool) {
	for _, u := range w.plugins.python.list(selects) {
		w.plugins.python.remove(u.ID)
		s.Uploads().Remove(u.ID)
	}
}
