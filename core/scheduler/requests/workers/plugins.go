package workers

import (
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/hook"
	gdaskcompat "github.com/gdask/gdask/sdk/python/gdask_compat"
	gdaskworker "github.com/gdask/gdask/sdk/python/gdask_worker"
	"github.com/gdask/gdask/sdk/wire"
)

// shufflePlugin is the pickled plugin that Python workers need for peer-to-peer shuffles.
var shufflePlugin = pickle.Call("distributed.shuffle._worker_plugin", "ShuffleWorkerPlugin").Bytes()

// Built-in plugins for Python workers.
var (
	// smallResultsPlugin inlines small results in task reports, and reports imports before them.
	smallResultsPlugin = pluginWithSource("SmallResults", gdaskcompat.ImportedCode, gdaskworker.SmallResults)

	// returningPlugin reconnects the worker after a lost connection.
	returningPlugin = pluginWithSource("Returning", gdaskworker.Returning)
)

// ownImport matches a Python statement that imports from another gdask module.
var ownImport = lazyregexp.New(`(?m)^from gdask_\S+ import .*$`)

// deferredImport matches such a statement inside a function. It loads the modules that
// only untested Dask releases need, which take long to compile.
var deferredImport = lazyregexp.New(`(?m)^( +)from gdask_\S+ import .*$`)

// pluginWithSource pickles a plugin together with its own source code and the modules
// it imports, so that Python workers do not need gdask installed. All run in one namespace.
// The work is deferred, since every process would otherwise do it at startup.
func pluginWithSource(class string, modules ...string) func() []byte {
	return sync.OnceValue(func() []byte { return pickleWithSource(class, modules) })
}

func pickleWithSource(class string, modules []string) []byte {
	sources := withoutOwnImports(
		gdaskcompat.Table, gdaskcompat.Recorded, gdaskcompat.Installed, gdaskcompat.Checks, gdaskworker.CheckedPlugin)
	sources = append(sources, withoutOwnImports(modules...)...)
	names := map[string]pickle.Value{
		"__name__": pickle.Text("gdask_worker_plugin"),
		"deferred": pickle.List(withoutOwnImports(gdaskcompat.Fingerprints, gdaskcompat.Comparison)),
	}

	return pickle.Call("builtins", "eval",
		pickle.Text("any(exec(source, names) for source in sources) or names[class_]()"),
		pickle.Dict(map[string]pickle.Value{
			"sources": pickle.List(sources),
			"class_":  pickle.Text(class),
			"names":   pickle.Dict(names),
		})).Bytes()
}

// withoutOwnImports prepares the sources of modules to run in one namespace.
func withoutOwnImports(sources ...string) []string {
	for i, source := range sources {
		source = ownImport().ReplaceAllString(source, "")
		sources[i] = deferredImport().ReplaceAllString(source, "${1}for source in deferred: exec(source, globals())")
	}
	return sources
}

// pythonPluginPrefix marks the names of Python plugins in RegisterWorkerReply.PluginPrograms.
const pythonPluginPrefix = "python:"

// AssignPlugins adds the plugins that a new worker must install to its registration
// reply. Dask workers get some additional ones, such as the peer-to-peer shuffle plugin.
// A returning worker gets the registered ones from SyncPlugins instead.
func (w *Workers) AssignPlugins(worker *session.Worker, response *wire.RegisterWorkerReply) {
	isNew := func(*uploads.Upload) bool { return !isReturning(worker) }
	python := w.plugins.python.list(func(u *uploads.Upload) bool {
		return isNew(u) && request.WillServe(worker.Registration, u.PythonProgram()) && !startsNoPython(worker, u.ID)
	})

	if !worker.GDask {
		builtIn := map[string][]byte{
			"shuffle":       shufflePlugin,
			"small-results": smallResultsPlugin(),
			"returning":     returningPlugin(),
		}
		response.WorkerPlugins = encodePlugins(builtIn, python)
		return
	}

	response.WorkerPlugins = encodePlugins(nil, w.plugins.golang.list(isNew))
	response.PluginPrograms = map[string]string{}
	for _, u := range w.plugins.golang.list(func(u *uploads.Upload) bool { return u.Plugin.Program != "" }) {
		response.PluginPrograms[u.Name] = u.Plugin.Program
	}
	if !worker.SpeaksPython() {
		return
	}

	response.PythonPlugins = encodePlugins(nil, python)
	for _, u := range python {
		response.PluginPrograms[pythonPluginPrefix+u.Name] = request.ProgramText(u.PythonProgram())
	}
}

// startsNoPython reports whether a Python plugin is withheld from a worker until it has started Python.
func startsNoPython(w *session.Worker, id uploads.ID) bool {
	return id.Environment == "" && (forwardsLogs(id.Name) || w.NeedsPlugins) && !w.StartedPython()
}

// plugins holds either the worker plugins or the nanny plugins.
type plugins struct {
	python, golang  pluginList
	addOp, removeOp string // peer operations that install and remove a plugin
	nannies         bool

	inFlight  map[string]int // number of unanswered changes, by address; owned by the loop
	delivered wait.Notifier  // signaled when one of those numbers drops to zero

	// registering holds the plugins that a client's request is about to deliver, with the addresses of
	// their recipients, or nil until those are chosen. It is owned by the loop.
	registering map[*uploads.Upload]map[string]bool
}

func newPlugins(addOp, removeOp string, nannies bool) *plugins {
	return &plugins{
		addOp:       addOp,
		removeOp:    removeOp,
		nannies:     nannies,
		inFlight:    map[string]int{},
		registering: map[*uploads.Upload]map[string]bool{},
	}
}

func (w *Workers) pluginHandlers() request.Handlers {
	return request.Handlers{
		"register_worker_plugin":   w.plugins.register,
		"unregister_worker_plugin": w.plugins.unregister,
		"register_nanny_plugin":    w.nannyPlugins.register,
		"unregister_nanny_plugin":  w.nannyPlugins.unregister,
		"change_environment":       w.changeEnvironment,
		"task_modules":             taskModules,
		"register_nanny":           w.nannyPlugins.registerNanny,
	}
}

// forPeers returns the plugin list for either gdask peers or Python peers.
func (p *plugins) forPeers(gdask bool) *pluginList {
	if gdask {
		return &p.golang
	}
	return &p.python
}

// register stores a plugin and installs it on all connected peers. It returns each peer's
// response, including any setup errors.
func (p *plugins) register(c *request.Call) (any, error) {
	name := c.Text("name")
	field := "plugin"
	gdask := c.Has(hook.PluginField)
	if gdask {
		field = hook.PluginField
	}

	plugin := c.Opaque(field)
	if name == "" || len(plugin.Raw) == 0 || len(plugin.Frames) > 0 {
		return nil, errors.New("missing name or plugin field: a plugin requires a name and a pickle")
	}

	defer c.CancelOnDisconnect()()

	program, err := p.programOf(c, gdask)
	if err != nil {
		return nil, err
	}
	if !gdask && !p.nannies && !forwardsLogs(name) {
		reservation, err := c.Reserve(program, nil, state.ClaimNone)
		if err != nil {
			return nil, err
		}
		defer reservation.Release()
	}

	missed, err := p.awaitPeers(c, name, gdask)
	if err != nil {
		return nil, err
	}

	u := &uploads.Upload{ID: p.forPeers(gdask).idOf(name, program.Environment)}
	u.Plugin = record.Plugin{Plugin: slices.Clone(plugin.Raw), Python: program.Version, Client: c.Text(request.ClientField)}
	if gdask {
		u.Plugin.Program = c.Text(hook.ProgramField)
	}

	c.Loop.Post(func() { p.registering[u] = nil })
	defer c.Loop.Post(func() { delete(p.registering, u) })

	added, err := p.forPeers(gdask).register(c, u, c.Bool("idempotent", false))
	if err != nil || !added {
		return message.NewResponse(message.OrderedMap{}), err
	}

	if !gdask && !p.nannies {
		if err := p.forwardLogs(c, name, true); err != nil {
			return nil, err
		}
	}

	peers := peerSet{started: forwardsLogs(name) && !c.FromDask(), missed: missed, upload: u}
	responses, err := p.sendToPeers(c, peers, p.setup(u))

	if !gdask && !p.nannies {
		switch missing := c.MissingPython(); {
		case missing == nil:
		case forwardsLogs(name): // the workers forward their logs without Python
			return message.NewResponse(message.OrderedMap{}), nil
		default:
			return nil, missing
		}
	}

	return responses, err
}

// programOf returns the Python that the caller's plugins need, or the zero value for Go plugins.
func (p *plugins) programOf(c *request.Call, gdask bool) (wire.PythonProgram, error) {
	if gdask {
		return wire.PythonProgram{}, nil
	}
	return c.CallerProgram(p.nannies)
}

func (p *plugins) unregister(c *request.Call) (any, error) {
	name := c.Text("name")
	gdask := c.Bool("gdask", false)
	defer c.CancelOnDisconnect()()

	missed, err := p.awaitPeers(c, name, gdask)
	if err != nil {
		return nil, err
	}

	program, err := p.programOf(c, gdask)
	if err != nil {
		return nil, err
	}

	id := p.forPeers(gdask).idOf(name, program.Environment)
	active, disabled, err := p.forPeers(gdask).unregister(c, id)
	switch {
	case err != nil:
		return nil, err
	case disabled:
		return message.NewResponse(message.OrderedMap{}), nil
	case !active:
		return nil, message.PythonError("ValueError", "no plugin %q is registered; use the name it was registered with", name)
	}

	if !gdask && !p.nannies {
		if err := p.forwardLogs(c, name, false); err != nil {
			return nil, err
		}
	}
	return p.sendToPeers(c, peerSet{started: forwardsLogs(name), missed: missed}, p.teardown(id))
}

// awaitPeers waits for the absent workers, so that their responses can be reported, and returns
// those that were given up. Forwarding logs is not worth the wait.
func (p *plugins) awaitPeers(c *request.Call, name string, gdask bool) (missed []request.Target, err error) {
	if forwardsLogs(name) {
		return nil, nil
	}

	targets, err := c.AwaitTargets(nil, p.nannies)
	return slices.DeleteFunc(targets, func(t request.Target) bool {
		return !t.Absent || (gdask && !t.Go) || (!gdask && !t.Python)
	}), err
}

// peerSet selects the recipients of a plugin request.
type peerSet struct {
	started bool             // skip the workers that would have to start Python for it
	present bool             // leave the absent workers to SyncPlugins
	only    map[string]bool  // if not nil, skip the peers with other addresses
	missed  []request.Target // see awaitPeers
	upload  *uploads.Upload  // see plugins.registering; may be nil
}

// sendToPeers sends a request to the selected workers or nannies and returns their
// responses. Peers that exit in the meantime are omitted.
func (p *plugins) sendToPeers(c *request.Call, to peerSet, change pluginChange) (any, error) {
	gdask := change.Go
	targets := slices.DeleteFunc(slices.Clone(to.missed), func(t request.Target) bool {
		return !gdask && !t.Serves(change.program)
	})

	err := c.Read(func(l *loop.Loop) {
		for _, w := range l.Session().ListWorkers() {
			switch {
			case !p.accepts(w, change.ID):
			case w.Absent() && (to.present || forwardsLogs(change.Name)):
			case p.nannies:
				targets = append(targets, c.ToNanny(w))
			case gdask || !to.started || w.StartedPython() || change.Environment != "":
				targets = append(targets, request.ToWorker(w))
			}
		}

		if p.nannies {
			for _, address := range l.Session().NanniesWithoutWorker(gdask) {
				targets = append(targets, request.Target{
					Name:     address,
					Address:  address,
					Ctx:      c.Lifetime,
					Starting: true,
				})
			}
		}

		if _, ok := p.registering[to.upload]; ok {
			recipients := make(map[string]bool, len(targets))
			for _, t := range targets {
				recipients[t.Address] = true
			}
			p.registering[to.upload] = recipients
		}
	})
	if err != nil {
		return nil, err
	}

	if to.only != nil {
		targets = slices.DeleteFunc(targets, func(t request.Target) bool { return !to.only[t.Address] })
	}

	responses, errs := p.deliver(c, targets, change) // no timeout: plugin setup can be slow
	omitted := withoutPython(c, targets, errs, change.program)
	out := message.OrderedMap{}
	var missed []error
	for i, t := range targets {
		absent := errors.Is(errs[i], request.ErrAbsent)
		switch {
		case (omitted[i] || t.Standby) && !gdask: // a worker on standby may lack the plugin's modules
		case errs[i] == nil:
			out = append(out, message.Entry{t.Name, &responses[i]})
		case !absent && (t.Ctx.Err() != nil || t.Starting || (p.nannies && hasLeft(c, t, errs[i]))):
		case gdask: // report the error and keep the other responses
			out = append(out, message.Entry{t.Name, message.OrderedMap{{"status", "error"}, {"exception_text", errs[i].Error()}}})
		case absent:
			missed = append(missed, errs[i])
		default:
			return nil, errs[i]
		}
	}

	if len(missed) > 0 { // not an OSError, which makes clients retry
		return nil, message.PythonError("RuntimeError", "the change to plugin %s is in effect, "+
			"but reaches these workers only if they return: %v", change.Name, errors.Join(missed...))
	}
	return message.NewResponse(out), nil
}

// hasLeft reports whether a nanny failed to respond because it exited along with its worker.
func hasLeft(c *request.Call, t request.Target, err error) bool {
	if _, responded := errors.AsType[*wire.RemoteError](err); responded || c.Ctx.Err() != nil {
		return false
	}

	connected, err := request.Query(c, func(l *loop.Loop) bool {
		return slices.ContainsFunc(l.Session().ListWorkers(), func(w *session.Worker) bool {
			return w.Nanny == t.Address
		})
	})
	return err == nil && !connected
}

// forwardLoggingPrefix is the name prefix of the worker plugins registered by Dask's
// Client.forward_logging.
const forwardLoggingPrefix = "forward-logging-"

// forwardsLogs reports whether a plugin forwards logs. Go clients register such Python
// plugins too, so they must not make a worker start Python.
func forwardsLogs(name string) bool { return strings.HasPrefix(name, forwardLoggingPrefix) }

// forwardLogs enables or disables log forwarding on gdask workers as well. They cannot
// run the Python plugin, but its name carries all the information they need.
func (p *plugins) forwardLogs(c *request.Call, name string, on bool) error {
	if !forwardsLogs(name) {
		return nil
	}

	id := p.golang.idOf(name, "")
	change := p.teardown(id)
	if on {
		u := &uploads.Upload{ID: id, Plugin: record.Plugin{Plugin: msgp.AppendBytes(nil, nil)}}
		if _, err := p.golang.register(c, u, false); err != nil {
			return err
		}
		change = p.setup(u)
	} else if _, _, err := p.golang.unregister(c, id); err != nil {
		return err
	}

	_, err := p.sendToPeers(c, peerSet{}, change)
	return err
}
