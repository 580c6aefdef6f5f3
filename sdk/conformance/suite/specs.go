package suite

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// Names of the built-in runtimes.
const (
	goRuntime     = "go"
	pythonRuntime = "python"
)

// knownSpecs holds the tasks for a class, and whether its workers can run them. Workers
// that cannot must reject them with an error that names the function.
type knownSpecs struct {
	*Specs
	canRun     bool
	own        bool   // the tasks call the suite's functions, so their results are known
	skipReason string // why canRun is false
}

// NotChecked is the prefix of the note logged by a case that could not check its rule.
const NotChecked = "not checked"

// errNotChecked is wrapped by the error of a case that cannot check its rule, for example
// because the suite has no tasks for the class. The case logs it as a note.
var errNotChecked = errors.New(NotChecked)

// findSpecs determines which tasks the worker can run. It returns errNotChecked if the
// suite has none for it.
func (e *env) findSpecs(ctx context.Context, p *pluginWithWorker) (knownSpecs, error) {
	if s := e.program.Specs; s != nil {
		return knownSpecs{Specs: s, canRun: true}, nil
	}
	if have := p.session.runtimes(); !slices.Contains(have, goRuntime) {
		return knownSpecs{}, fmt.Errorf("%w: this case sends Go tasks, but the worker supports only %s; a Go test can "+
			"provide other tasks in Program.Specs", errNotChecked, strings.Join(have, ", "))
	}

	s, err := goSpecs()
	if err != nil {
		return knownSpecs{}, err
	}

	known := knownSpecs{Specs: s, own: true, skipReason: "the suite has no program with its functions (Program.TaskProgram)"}

	// Try without a program first, since built-in classes have the functions themselves.
	erred, err := p.session.probe(ctx, "probe", s)
	if erred != nil && e.program.TaskProgram != "" {
		if p.session.program, err = e.offerProgram(p.scheduler); err != nil {
			return knownSpecs{}, err
		}
		known.skipReason = "the worker does not run the suite's program"
		erred, err = p.session.probe(forStartup(ctx), "probe-program", s)
	}

	known.canRun = erred == nil
	if known.canRun {
		return known, err
	}

	// A class may accept only its own functions. It then rejects a task by name, without
	// asking for the program. The SDK's error for a dropped result also has the name.
	text := failureText(erred)
	if p.scheduler.programWanted.Load() || !strings.Contains(text, echoName) || strings.Contains(text, "empty Result") {
		return knownSpecs{}, fmt.Errorf("a call to %s, which returns its argument, failed: %s", echoName, text)
	}

	return known, nil
}

// probe runs a quick task. It returns the worker's message if the task fails.
func (w *session) probe(ctx context.Context, key string, s *Specs) (*wire.TaskErred, error) {
	if err := w.compute(key, s.Runtime, s.Quick); err != nil {
		return nil, err
	}
	m, err := w.waitForResult(ctx, key)
	erred, _ := m.(*wire.TaskErred)
	return erred, err
}

// startWithSpecs calls startWithWorker and then findSpecs.
func (e *env) startWithSpecs(ctx context.Context) (*pluginWithWorker, knownSpecs, error) {
	if e.progress.tasksFail {
		return nil, knownSpecs{}, fmt.Errorf("%w: the worker could not run the simplest task in an earlier case",
			errNotChecked)
	}

	p, err := e.startWithWorker(ctx)
	if err != nil {
		return nil, knownSpecs{}, err
	}

	s, err := e.findSpecs(ctx, p)
	e.progress.tasksFail = err != nil && !errors.Is(err, errNotChecked)
	if err == nil && !s.canRun {
		e.logf("%s: %s, so the suite only checks that tasks are rejected", NotChecked, s.skipReason)
	}
	return p, s, err
}
