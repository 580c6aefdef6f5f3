package engine

import (
	"context"
	"errors"
	"fmt"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/actors"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
	"github.com/gdask/gdask/sdk/worker/internal/spill"
	"github.com/gdask/gdask/sdk/worker/internal/values"
	"github.com/gdask/gdask/sdk/worker/state"
)

// A route decides which side of the worker handles a request. It reports true for the
// Python process.
type route func(w *Worker, m wire.Msg) bool

// routes lists the operations that Go implements, fully or in part. All others are
// specific to Dask workers and go to the Python process.
var routes = map[string]route{
	"call_stack":    routeToGo,
	"dump_state":    routeToGo,
	"echo":          routeToGo,
	"free_keys":     routeToGo,
	"gather":        routeToGo,
	"get_logs":      routeToGo,
	"get_story":     routeToGo,
	"identity":      routeToGo,
	"keys":          routeToGo,
	"ping":          routeToGo,
	"profile":       routeToGo,
	"terminate":     routeToGo,
	wire.WorkerPage: routeToGo,

	wire.RunningOp:       routeToGo,
	wire.LiveOutputOp:    routeToGo,
	delivery.CheckRoomOp: routeToGo,

	"run":           routeToGoIfMarked(hook.CallField),
	"plugin-add":    routeToGoIfMarked(hook.PluginField),
	"plugin-remove": routeToGoIfMarked(hook.GoField),

	"versions": routeToPythonIfRunning,

	actors.OpExecute:   routeByActor,
	actors.OpAttribute: routeByActor,
}

func routeToGo(*Worker, wire.Msg) bool { return false }

// routeToPythonIfRunning also starts the process for a request that names its program.
func routeToPythonIfRunning(w *Worker, m wire.Msg) bool {
	return (w.python.isRunning() || requestedProgram(m) != "") && w.python.checkAllowed() == nil
}

// routeToGoIfMarked routes by a field that only Go clients set.
func routeToGoIfMarked(field string) route {
	return func(_ *Worker, m wire.Msg) bool {
		request, err := wire.MapOf(m)
		if err != nil {
			return false
		}
		_, marked := request.Field(field)
		return !marked
	}
}

// routeByActor routes a request to the process that holds its actor.
func routeByActor(w *Worker, m wire.Msg) bool {
	request, err := wire.MapOf(m)
	if err != nil {
		return false
	}

	v := w.hostedActor(request)
	if v == nil {
		return false
	}
	defer v.Release()
	return v.Program() == PythonHost
}

// handles reports whether the Python process should handle the request m.
func (p *pythonProcess) handles(m wire.Msg) bool {
	if !p.isEnabled() {
		return false
	}
	toPython, listed := routes[m.Op()]
	return !listed || toPython(p.w, m)
}

// forward passes a request to the process, starting it if necessary, and returns its reply.
func (p *pythonProcess) forward(ctx context.Context, m wire.Msg) any {
	await := p.bind
	if m.Op() == "run" { // like a task, it may need the plugins and files that a new process is about to get
		await = p.admit
	}

	program := requestedProgram(m)
	if err := await(ctx, program); err != nil {
		failure := wire.FailureOf(errors.New(err.Error())) // only tasks can be rescheduled
		if program != "" {
			failure.Exception = wire.BytesOpaque(pickle.Error("RuntimeError", err.Error()))
		}
		return failure
	}

	send := p.send
	if op := m.Op(); op == "plugin-add" || op == "plugin-remove" {
		send = p.changePlugin
	}

	reply, err := send(ctx, m)
	if err != nil {
		return wire.FailureOf(err)
	}
	return reply
}

// requestedProgram returns the wire.PythonProgram that a request needs, or "" if any will do.
func requestedProgram(m wire.Msg) string {
	request, err := wire.MapOf(m)
	if err != nil {
		return "" // the process reports the problem
	}

	program, _ := request.Field(hook.ProgramField)
	return program.Text()
}

// send sends m to the process and returns the reply. Neither is modified.
func (p *pythonProcess) send(ctx context.Context, m wire.Msg) (wire.Opaque, error) {
	body, err := framesOf(m)
	if err != nil {
		return wire.Opaque{}, err
	}

	reply, err := p.w.programs.Request(ctx, PythonHost, programhost.OpForward, body)
	if err != nil {
		return reply, err
	}

	// The first frame is the header that framesOf describes.
	if len(reply.Frames) < 2 {
		return reply, fmt.Errorf("worker: invalid response to %s from Python process: missing frames", m.Op())
	}
	return wire.DecodeFrames(reply.Frames[1:])
}

// notify forwards a scheduler message specific to Dask workers, such as shuffle-fail,
// which aborts a P2P shuffle run. The message is delivered before the replies to any
// later requests from the process, so tasks can wait for it. A process that has not
// started has no state for the message to change.
func (p *pythonProcess) notify(m wire.Msg) {
	if !p.isRunning() {
		return
	}

	body, err := framesOf(m)
	if err != nil {
		p.w.logs.Error("failed to forward scheduler message to Python process", "op", m.Op(), "error", err)
		return
	}
	p.w.programs.Notify(PythonHost, programhost.OpForward, body)
}

// notifyStatus sends the worker's current status to the process.
func (p *pythonProcess) notifyStatus() {
	p.mu.Lock() // otherwise an older status could arrive last
	defer p.mu.Unlock()
	if status := p.w.Status(); status != statusInit && status != statusClosed {
		p.notify(&wire.WorkerStatusChange{Status: status})
	}
}

// changePlugin adds or removes a Python plugin. The worker tracks installed plugins by
// name so that it does not reinstall them after reconnecting.
func (p *pythonProcess) changePlugin(ctx context.Context, m wire.Msg) (wire.Opaque, error) {
	request, err := wire.MapOf(m)
	if err != nil {
		return wire.Opaque{}, err
	}

	body, err := framesOf(m)
	if err != nil {
		return wire.Opaque{}, err
	}

	name, _ := request.Field("name")
	if m.Op() == "plugin-add" {
		return p.w.programs.AddPlugin(ctx, PythonHost, name.Text(), body)
	}

	isPython := func(program string) bool { return program == PythonHost }
	reply, found, err := p.w.programs.RemovePlugin(ctx, isPython, name.Text(), body)
	if err == nil && !found { // Dask also keeps plugins whose setup failed
		return p.send(ctx, m)
	}
	return reply, err
}

// storeFromPython handles programhost.OpScatter.
func (w *Worker) storeFromPython(handle uint64, body wire.Opaque) error {
	keyField, _ := body.Field("key")
	typ, _ := body.Field("type")
	size, _ := body.Field("nbytes")
	nbytes, _, _ := msgp.ReadInt64Bytes(size.Raw)

	v, err := w.programs.Adopt(PythonHost, handle, typ.Text(), nbytes)
	if err != nil {
		return err
	}

	key, _, err := wire.ParseKey(keyField.Raw)
	if err != nil {
		v.Release()
		return err
	}

	items := []state.Item{{Key: key, Data: v, Nbytes: nbytes, Type: v.Type, Hosted: true}}
	stored := w.storeItems(items)
	if !stored {
		v.Release()
		return errNoScheduler
	}
	return nil
}

// opHold asks the worker to move a value to the Python process, for code that reads
// worker.data. See sdk/programhost/CONTRACT.md.
const opHold = "hold"

// holdInPython handles opHold.
func (w *Worker) holdInPython(body wire.Opaque) error {
	keyField, _ := body.Field("key")
	key, _, err := wire.ParseKey(keyField.Raw)
	if err != nil {
		return err
	}

	var found []storedValue
	w.inbox.Do(func(s *taskState) {
		found, _ = retainValues(s.machine, []wire.Key{key})
		if len(found) > 0 {
			s.machine.MarkModified(s.machine.Task(key))
		}
	})
	defer releaseValues(found)

	if len(found) == 0 {
		return nil
	}

	value := found[0].data
	if spilled, ok := value.(*spill.Value); ok {
		value, _ = spilled.Load() // Python falls back to get_data, which reports the error
	}
	if movable, ok := value.(*values.Movable); ok {
		w.programs.MoveBeforeResponse(PythonHost, parent.Move{Key: key, Value: movable})
	}

	if hosted := hostedValueOf(value); hosted != nil {
		hosted.MarkUsed()
	}
	return nil
}

// assignPlugins records the Python plugins listed in the registration reply.
func (p *pythonProcess) assignPlugins(scheduler wire.Peer, reply *wire.RegisterWorkerReply) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.plugins = reply.PythonPlugins
	p.pluginPrograms = reply.PluginPrograms
	if !scheduler.GDask { // Dask has only Python plugins
		p.plugins = reply.WorkerPlugins
	}
}

// shufflePlugin is Dask's name for the P2P shuffle plugin. It takes half a second to
// load, so the Python process installs it on demand.
const shufflePlugin = "shuffle"

// pythonPluginPrefix marks the names of Python plugins in RegisterWorkerReply.PluginPrograms.
const pythonPluginPrefix = "python:"

// installPlugins installs the assigned Python plugins, skipping any installed in an
// earlier session. Failures do not stop the worker.
func (p *pythonProcess) installPlugins() {
	p.mu.Lock()
	w := p.w
	assigned := p.plugins
	programs := p.pluginPrograms
	p.mu.Unlock()

	names, pickled, err := hook.DecodePlugins(assigned)
	if err != nil {
		w.logs.Warn("failed to install scheduler-assigned Python plugins", "error", err)
	}

	for i, name := range names {
		if !p.isEnabled() || name == shufflePlugin || w.programs.HasPlugin(PythonHost, name) {
			continue
		}
		if err := p.installPlugin(name, pickled[i], programs[pythonPluginPrefix+name]); err != nil {
			w.logs.Error("plugin failed", "plugin", name, "error", err)
			p.warnOfPlugin(name, err)
		}
	}
}

// warnOfPlugin tells the clients of a sent environment that a plugin has failed. It may have worked before their last edit.
func (p *pythonProcess) warnOfPlugin(name string, cause error) {
	environment := p.environmentID()
	if environment == "" {
		return
	}

	text := fmt.Sprintf("Tasks run without the worker plugin %s, whose setup has failed: %v. Correct it, or unregister it", name, cause)
	event := map[string]any{"message": []byte(pickle.Text(text) + "."), "gdask_environment": environment} // as in distributed.warn
	if err := p.w.LogEvent("warn", event); err != nil {
		p.w.logs.Warn("failed to tell clients about a plugin", "plugin", name, "error", err)
	}
}

// installPlugin installs one pickled plugin, and starts the process in the plugin's environment if necessary.
func (p *pythonProcess) installPlugin(name string, pickled []byte, program string) error {
	if err := p.bind(p.w.ctx, program); err != nil {
		return err
	}

	m, err := wire.NewRequest("plugin-add", "plugin", pickled, "name", name)
	if err != nil {
		return err
	}

	reply, err := p.changePlugin(p.w.ctx, m)
	if err != nil {
		return err
	}
	return pluginError(reply)
}

// framesOf wraps the frames of m in a single value, preceded by a header frame.
func framesOf(m wire.Msg) (wire.Opaque, error) {
	frames, err := wire.EncodeFrames(m)

	header := msgp.AppendMapHeader(nil, 2)
	header = msgp.AppendString(header, "serializer")
	header = msgp.AppendString(header, "frames")
	header = msgp.AppendString(header, "num-sub-frames")
	header = msgp.AppendInt(header, len(frames))

	raw := msgp.AppendMapHeader(nil, 1)
	raw = msgp.AppendString(raw, "__Serialized__")
	raw = msgp.AppendInt(raw, 0)

	return wire.Opaque{Raw: raw, Frames: append([][]byte{header}, frames...)}, err
}

// Requests that ask the Python process about a task. See sdk/programhost/CONTRACT.md.
const (
	opIdentifyCode = "identify-code"
	opListSteps    = "list-steps"
)

// identifyPythonCode implements exec.Settings.PythonCode.
func (w *Worker) identifyPythonCode(ctx context.Context, program string, names []string) (string, error) {
	for _, class := range w.settings.Python.Classes { // they can change any task's result
		names = append(names, class.Name)
	}

	body, err := wire.OpaqueOf(map[string]any{"names": names})
	if err != nil {
		return "", err
	}

	reply, err := w.askPython(ctx, program, opIdentifyCode, body)
	return reply.Text(), err
}

// listPythonSteps implements exec.Settings.PythonSteps.
func (w *Worker) listPythonSteps(ctx context.Context, program string, spec wire.Opaque) (wire.Opaque, error) {
	return w.askPython(ctx, program, opListSteps, spec)
}

// askPython sends a request about a task of a program. It starts the process if necessary.
func (w *Worker) askPython(ctx context.Context, program, op string, body wire.Opaque) (wire.Opaque, error) {
	err := w.python.checkAllowed()
	if isPythonProgram(program) {
		err = w.python.admit(ctx, program)
	}
	if err != nil {
		return wire.Opaque{}, err
	}

	return w.programs.Request(ctx, PythonHost, op, body)
}
