package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/versions"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/program/environment"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/worker"
)

// workersPython is the own Python of the workers that this process starts, as far as their settings
// do not determine it.
type workersPython struct {
	isReported bool  // the cluster is for one program, which is going to report its Python
	problem    error // why the workers cannot start before that; set by poolsWithKnownPython

	program *interpreter.Program     // what is known of that Python, or nil
	spec    []byte                   // what that program has asked to send, or nil
	sentID  string                   // the snapshot that [LocalOptions].Send sends, or ""
	project string                   // its name
	sent    *interpreter.Environment // that snapshot; nil until it is sent, and unless this process starts workers
	opened  []*interpreter.Environment
}

// applyTo makes it the Python of the workers that classes starts from now on.
func (p *workersPython) applyTo(classes workerClasses) {
	program, sent := p.program, p.sent
	host, ok := classes.(*plugins.WorkerClasses)
	if !ok || (program == nil && sent == nil) {
		return
	}

	host.UsePython(func(env []string) []string {
		if sent == nil {
			return program.Variables(env)
		}

		// The snapshot takes the place of the program's modules.
		return sent.AsOwn(program.Interpreter(env))
	})
}

// open makes an environment the workers' own. Earlier ones stay, since their workers may still run.
func (p *workersPython) open(ctx context.Context, fetcher *delivery.Fetcher, id string, env []string) error {
	sent, err := interpreter.OpenEnvironment(ctx, fetcher, id, p.program.Interpreter(env))
	if err != nil {
		return err
	}

	p.sent = sent
	p.opened = append(p.opened, sent)
	return nil
}

// close allows the environments to be evicted. Their workers must have exited.
func (p *workersPython) close(context.Context) (err error) {
	for _, e := range p.opened {
		err = errors.Join(err, e.Close())
	}
	return err
}

// applyPython must follow each change of the workers' Python.
func (set *pluginSet) applyPython() {
	for _, classes := range set.allClasses() {
		set.python.applyTo(classes)
	}
}

// withProgramPython returns the options, changed so that their checks use the program's Python.
func (set *pluginSet) withProgramPython() *LocalOptions {
	o := set.options
	o.Plugins.Environ = set.python.program.Variables(o.pythonEnviron())
	return &o
}

// checkSend returns an error if Send is invalid, or the scheduler would refuse what it sends.
func (o *LocalOptions) checkSend() error {
	const send field.Name = "Send"
	switch {
	case o.Send == "":
		return nil
	case o.Send != SendCode && o.Send != SendEnvironment:
		return field.Errorf("cluster: %s is %q; must be %q or %q", send, o.Send, SendCode, SendEnvironment)
	case o.Scheduler.Programs.Senders == options.Nobody:
		return field.Errorf("cluster: %s conflicts with %s: %s, which forbids sending code; remove one of them",
			send, field.Name("Scheduler.Programs.Senders"), options.Nobody)
	}
	return nil
}

// RejectSend returns an error if Send is set. It is for programs that start only a part of a cluster.
func (o *LocalOptions) RejectSend(reason string) error {
	if o.Send == "" {
		return nil
	}
	return field.Errorf(`%s has no effect here, because %s; remove it, and pass send=%q to gdask.Client instead`,
		field.Name("Send"), reason, o.Send)
}

// sendEnvironment takes a snapshot for the current revision and sends it. See takeSnapshot for spec.
func (a *agent) sendEnvironment(ctx context.Context, spec []byte) error {
	set := a.currentRevision().pluginSet
	previous := set.python.sentID
	if err := set.takeSnapshot(ctx, spec); err != nil || set.python.sentID == previous {
		return err
	}

	err := a.deliverSnapshot(ctx, set)
	if err != nil {
		set.useSnapshot(previous, set.python.project) // the next program tries again
	}
	return err
}

// takeSnapshot packs what [LocalOptions].Send sends, if that is set. spec describes it, or is nil if no program has.
func (set *pluginSet) takeSnapshot(ctx context.Context, spec []byte) error {
	if set.options.Send == "" || len(set.pools) == 0 {
		return nil
	}

	if set.stored != nil {
		set.useSnapshot(set.stored.Environment, "a stored version")
		return nil
	}

	cancelWarning := logs.WhenSlow(slowStartThreshold, func() {
		set.log.Warn("still packing the Python that the cluster sends; unchanged files are packed only once")
	})
	defer cancelWarning()

	set.python.spec = spec
	packed, err := set.packEnvironment(ctx, spec, set.classFiles())
	if err != nil {
		return field.Errorf("%s: %w", field.Name("Send"), err)
	}

	set.useSnapshot(packed.ID, packed.Manifest.Name)
	return nil
}

func (set *pluginSet) useSnapshot(id, project string) {
	set.snapshotMu.Lock()
	defer set.snapshotMu.Unlock()

	set.python.sentID = id
	set.python.project = project
	for i := range set.pools {
		set.pools[i].useSnapshot()
	}
}

func (set *pluginSet) packEnvironment(ctx context.Context, text []byte, classes map[string]versions.File) (_ *environment.Packed, err error) {
	program := set.python.program
	env := set.options.pythonEnviron()
	path := os.Getenv(interpreter.SpecEnv)

	var warnings []string
	switch {
	case text != nil && !program.IsOverruled(env):
	case path != "" && !set.python.isReported:
		if text == nil { // the file is gone by the time of a reload
			text, err = os.ReadFile(path)
			set.python.spec = text
		}
	default:
		text, warnings, err = interpreter.Describe(ctx, set.options.Send, program, env)
	}
	if err != nil {
		return nil, err
	}

	for _, warning := range warnings {
		set.log.Warn(strings.TrimPrefix(warning, "warning: "))
	}

	var spec environment.Spec
	if err := json.Unmarshal(text, &spec); err != nil {
		return nil, fmt.Errorf("invalid description of what to send: %w", err)
	}
	if spec.Send != set.options.Send {
		return nil, fmt.Errorf("%s describes %q instead of %q; unset %s", path, spec.Send, set.options.Send, interpreter.SpecEnv)
	}
	if err := set.checkTaskSettings(&spec); err != nil {
		return nil, err
	}
	if err := set.addClasses(ctx, &spec, classes); err != nil {
		return nil, err
	}
	return environment.Pack(ctx, set.options.Scheduler.Programs.Store, &spec, nil)
}

// classModulesEnv makes `python -m gdask.environment` describe only the code of worker classes.
const classModulesEnv = "GDASK_PYTHON_WORKER_CLASS_MODULES"

// addClasses adds the Python classes that were found next to a configuration file, outside the project's path.
func (set *pluginSet) addClasses(ctx context.Context, spec *environment.Spec, classes map[string]versions.File) error {
	byDirectory := map[string][]string{}
	for _, f := range classes {
		if class := f.Entry.Python; class != nil && class.ModuleDir != "" {
			byDirectory[class.ModuleDir] = slices.AppendSeq(byDirectory[class.ModuleDir], maps.Values(class.Modules))
		}
	}

	for _, directory := range slices.Sorted(maps.Keys(byDirectory)) {
		request, _ := json.Marshal([]any{directory, byDirectory[directory]}) // it has only strings
		env := append(slices.Clone(set.options.pythonEnviron()), classModulesEnv+"="+string(request))

		var own environment.Spec
		text, _, err := interpreter.Describe(ctx, SendCode, set.python.program, env)
		if err == nil {
			err = json.Unmarshal(text, &own)
		}
		if len(own.Path) == 0 { // nothing in it is the user's own
			own.Layers = nil
		}
		if err != nil {
			return fmt.Errorf("the worker classes in %s: %w", directory, err)
		}

		// They are the operator's code, so they stay off the path of the project. See interpreter.Environment.AsOwn.
		for _, layer := range own.Layers {
			for _, file := range layer.Files {
				relative, _ := filepath.Rel(own.Path[0], file[0]) // both are relative to the snapshot
				file[0] = filepath.Join("worker-classes", directory, "@", relative)
			}
			layer.Name = "worker classes, " + layer.Name
			spec.Layers = append(spec.Layers, layer)
		}
	}
	return nil
}

// checkTaskSettings returns an error if a pool might ignore the spec's working directory or variables. A worker
// never reads the manifest of its own Python, so Dask's workers and a plugin's own implementation could not refuse it.
func (set *pluginSet) checkTaskSettings(spec *environment.Spec) error {
	if spec.Directory == "" && len(spec.Variables) == 0 {
		return nil
	}

	builtIn := []string{worker.Subprocess, worker.Threadpool, worker.Python}
	for _, s := range set.pools {
		for _, class := range plugins.SplitClasses(s.WorkerClass) {
			if s.mayRunPython() && !slices.Contains(builtIn, class) && !strings.ContainsAny(class, ".:") {
				return fmt.Errorf("chdir and variables under [tool.gdask] in pyproject.toml cannot be applied to the worker class %q; "+
					"remove them, use the default class, or pass send=%q to gdask.Client instead of to the cluster", class, spec.Send)
			}
		}
	}
	return nil
}

// deliverSnapshot gives a set's snapshot, if it has one, to the scheduler, from which jobs fetch it.
func (a *agent) deliverSnapshot(ctx context.Context, set *pluginSet) (err error) {
	id := set.python.sentID
	if id == "" {
		return nil
	}

	defer func() {
		if err != nil {
			err = field.Errorf("%s: %w", field.Name("Send"), err)
		}
	}()

	o := worker.StartOptions{Options: set.options.Worker}
	o.Scheduler = a.scheduler.InProcessAddress()
	fetcher, closeFetcher, err := set.classes.(*plugins.WorkerClasses).NewFetcher(o)
	if err != nil {
		return err
	}
	defer closeFetcher()

	sender := &delivery.Sender{
		Call:   fetcher.Call,
		Store:  a.options.Scheduler.Programs.Store,
		Report: func(text string) { a.log.Info(text) },
	}
	if err := sender.SendBaseEnvironment(ctx, id); err != nil {
		return err
	}

	if slices.ContainsFunc(set.pools, func(s poolSettings) bool { return s.isLocal() && s.mayRunPython() }) {
		if err := set.python.open(ctx, fetcher, id, set.options.pythonEnviron()); err != nil {
			return err
		}
		set.applyPython()
	}

	a.log.Info("sending Python to the workers", "send", a.options.Send, "project", set.python.project, "id", id)
	return nil
}

// mayRunPython reports whether the pool's workers can need Python. Others may be on another platform.
func (s *poolSettings) mayRunPython() bool {
	limit := s.worker.Runtimes
	return len(limit) == 0 || slices.Contains(limit, pythonRuntime) || strings.ContainsAny(s.WorkerClass, ".:")
}

const (
	// receivingClass is the class that a job asks for to show that it is still receiving its
	// environment. No plugin can have this name.
	receivingClass = "Python environment"

	receivingInterval = joinTimeout / 6
)

// receiveEnvironment fetches the environment that the cluster sends, if there is one.
func (o jobOptions) receiveEnvironment(ctx context.Context, classes *plugins.WorkerClasses, python *workersPython) error {
	if o.Environment == "" {
		return nil
	}

	fetcher, closeFetcher, err := classes.NewFetcher(o.Worker)
	if err != nil {
		return err
	}
	defer closeFetcher()

	// A job can start while its scheduler restarts, and waits as long as its worker would.
	timeout := cmp.Or(o.Worker.DeathTimeout, worker.DefaultDeathTimeout)
	if _, err := fetcher.FindPlugin(ctx, receivingClass, "", timeout); err != nil {
		return err
	}

	var reporting sync.WaitGroup
	defer reporting.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	reporting.Go(func() {
		for wait.Sleep(ctx, receivingInterval) == nil {
			_, _ = fetcher.FindPlugin(ctx, receivingClass, "", time.Second) // the download notices a lost scheduler
		}
	})

	env := (&LocalOptions{Plugins: o.Plugins}).pythonEnviron()
	if err := python.open(ctx, fetcher, o.Environment, env); err != nil {
		return fmt.Errorf("cannot use the Python that the cluster sends: %w", err)
	}
	return nil
}
