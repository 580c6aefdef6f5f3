package engine

import (
	"context"
	"fmt"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/actors"
	"github.com/gdask/gdask/sdk/worker/state"
)

// nameProgram gives tasks of Python the program that runs them here.
func (w *Worker) nameProgram(m *wire.ComputeTask) {
	if w.settings.Python != nil && m.Runtime == "" {
		m.Program = pythonProgram
	}
}

// operationsInGo are the operations that the worker answers without its Python process, also for Dask's clients.
var operationsInGo = map[string]bool{
	"identity": true, "keys": true, "free_keys": true, "gather": true, "get_logs": true, "get_story": true,
	"call_stack": true, "dump_state": true, "terminate": true, "ping": true, "echo": true, "profile": true, wire.WorkerPage: true,
}

// isForPython reports whether the Python process answers a request. That is so for operations that
// only Dask's workers know, and for functions, plugins and actors in Python.
func (w *Worker) isForPython(m wire.Msg) bool {
	if w.settings.Python == nil || operationsInGo[m.Op()] {
		return false
	}
	request, err := wire.MapOf(m)
	if err != nil {
		return false
	}
	field := ""
	switch m.Op() {
	case "run":
		field = hook.CallField
	case "plugin-add":
		field = hook.PluginField
	case "plugin-remove":
		field = hook.GoField
	case actors.OpExecute, actors.OpAttribute:
		v := w.hostedActor(request)
		if v == nil {
			return false
		}
		defer v.Release()
		return v.Program() == pythonProgram
	}
	_, isForGo := request.Field(field)
	return !isForGo
}

// askPython answers a request by the Python process.
func (w *Worker) askPython(m wire.Msg) any {
	var answer wire.Opaque
	var err error
	switch m.Op() {
	case "plugin-add", "plugin-remove":
		answer, err = w.changePythonPlugin(w.ctx, m)
	default:
		answer, err = w.forward(w.ctx, m)
	}
	if err != nil {
		return wire.FailureOf(err)
	}
	return answer
}

// forward passes a message on to the Python process, and returns the answer. Both stay as they are.
func (w *Worker) forward(ctx context.Context, m wire.Msg) (answer wire.Opaque, err error) {
	body, err := framesOf(m)
	if err == nil {
		answer, err = w.programs.Request(ctx, pythonProgram, programhost.OpForward, body)
	}
	if err != nil {
		return answer, err
	}
	if len(answer.Frames) < 2 {
		return answer, fmt.Errorf("worker: the Python process has not answered %s in frames", m.Op())
	}
	return wire.DecodeFrames(answer.Frames[1:])
}

// tellPython passes on a message of the scheduler that only Dask's workers know, such as shuffle-fail, which ends a run of a P2P
// shuffle. It comes before answers to requests that the Python process makes later, so that tasks can wait for it.
func (w *Worker) tellPython(m wire.Msg) {
	body, err := framesOf(m)
	if err != nil {
		w.logs.Error("a message of the scheduler is not passed on to the Python process", "op", m.Op(), "error", err)
		return
	}
	w.programs.Notify(pythonProgram, programhost.OpForward, body)
}

// changePythonPlugin adds or removes a plugin in Python. The worker remembers their names, so that the next
// scheduler does not install them a second time.
func (w *Worker) changePythonPlugin(ctx context.Context, m wire.Msg) (answer wire.Opaque, err error) {
	request, err := wire.MapOf(m)
	if err != nil {
		return answer, err
	}
	body, err := framesOf(m)
	if err != nil {
		return answer, err
	}
	name, _ := request.Field("name")
	if m.Op() == "plugin-add" {
		return w.programs.AddPlugin(ctx, pythonProgram, name.Text(), body)
	}
	answer, found, err := w.programs.RemovePlugin(ctx, name.Text(), body)
	if err == nil && !found { // such as one whose setup has failed, which Dask keeps
		return w.forward(ctx, m)
	}
	return answer, err
}

// storeFromPython answers programhost.OpScatter.
func (w *Worker) storeFromPython(handle uint64, body wire.Opaque) error {
	keyField, _ := body.Field("key")
	typ, _ := body.Field("type")
	size, _ := body.Field("nbytes")
	nbytes, _, _ := msgp.ReadInt64Bytes(size.Raw)
	v, err := w.programs.Adopt(pythonProgram, handle, typ.Text(), nbytes)
	if err != nil {
		return err
	}
	key, _, err := wire.ParseKey(keyField.Raw)
	if err == nil && !w.storeItems([]state.Item{{Key: key, Data: v, Nbytes: nbytes, Type: v.Type, Hosted: true}}) {
		err = errNoScheduler
	}
	if err != nil {
		v.Release()
	}
	return err
}

// assignPlugins remembers the plugins in Python that the scheduler names in its answer to the registration.
func (p *pythonTasks) assignPlugins(scheduler wire.Peer, answer *wire.RegisterWorkerReply) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.plugins = answer.PythonPlugins; scheduler.GDask == 0 { // it knows no others
		p.plugins = answer.WorkerPlugins
	}
}

// shufflePlugin is what Dask's schedulers call the plugin for P2P shuffles. The Python process adds it itself once it is needed, since that
// takes half a second.
const shufflePlugin = "shuffle"

// installPythonPlugins adds the plugins in Python that the scheduler has assigned, except those that
// are here from an earlier session. Plugins that fail are logged, and the worker goes on.
func (w *Worker) installPythonPlugins() {
	w.pythonTasks.mu.Lock()
	assigned := w.pythonTasks.plugins
	w.pythonTasks.mu.Unlock()
	names, pickled, err := hook.DecodePlugins(assigned)
	if err != nil {
		w.logs.Warn("the scheduler's plugins in Python are not installed", "error", err)
	}
	for i, name := range names {
		if name == shufflePlugin || w.programs.HasPlugin(pythonProgram, name) {
			continue
		}
		if err := w.installPythonPlugin(name, pickled[i]); err != nil {
			w.logs.Error("a plugin failed", "plugin", name, "error", err)
		}
	}
}

func (w *Worker) installPythonPlugin(name string, pickled []byte) error {
	m, err := wire.NewRequest("plugin-add", "plugin", pickled, "name", name)
	if err != nil {
		return err
	}
	answer, err := w.changePythonPlugin(w.ctx, m)
	if err != nil {
		return err
	}
	return pluginError(answer)
}

// framesOf makes the frames of a message one value, whose header is in a frame before them.
func framesOf(m wire.Msg) (wire.Opaque, error) {
	frames, err := wire.EncodeFrames(m)
	header := msgp.AppendMapHeader(nil, 2)
	header = msgp.AppendString(msgp.AppendString(header, "serializer"), "frames")
	header = msgp.AppendInt(msgp.AppendString(header, "num-sub-frames"), len(frames))
	raw := msgp.AppendInt(msgp.AppendString(msgp.AppendMapHeader(nil, 1), "__Serialized__"), 0)
	return wire.Opaque{Raw: raw, Frames: append([][]byte{header}, frames...)}, err
}
