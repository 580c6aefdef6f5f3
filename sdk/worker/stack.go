package worker

import (
	"context"
	"errors"
	"fmt"
	"html"
	"maps"
	osexec "os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/usermetrics"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// A stack holds the classes of one worker, and presents them to the engine as one.
type stack struct {
	name, version string        // of all classes, separated by commas
	middlewares   []*middleware // those that are set up, outermost first
	commands      *commands
	failure       layerFailure
}

func newStack(environment map[string]string) *stack {
	return &stack{
		commands: &commands{environments: command.Environments{Defaults: environment}},
		failure:  layerFailure{aborted: make(chan struct{})},
	}
}

// setUp sets up the layers in order, with c in its place among them or else innermost. After
// an error, the caller must still call teardown.
func (s *stack) setUp(ctx context.Context, c *Class, layers []Layer) error {
	s.setName(c, layers)
	original := currentVariables()

	var listed []classIdentity // without an engine that is no class, whose choice must not change fingerprints
	for _, l := range layers {
		listed = append(listed, classIdentity{name: l.Name, version: l.Version, settings: l.SettingsHash})
	}

	hasEngine := func(l Layer) bool { return l.HasEngine }
	if !slices.ContainsFunc(layers, hasEngine) {
		layers = append(slices.Clip(layers), Layer{HasEngine: true})
	}

	for i, l := range layers {
		var err error
		switch {
		case l.HasEngine:
			err = s.addClass(ctx, c, othersOf(listed, i))
		case l.Socket != "":
			err = s.addLayer(ctx, l, othersOf(listed, i), original)
		}
		if err != nil {
			return err
		}
	}

	if s.any(func(m *middleware) bool { return m.programCommand != nil }) {
		s.commands.wrapper = s.programCommand
	}
	return nil
}

func (s *stack) setName(c *Class, layers []Layer) {
	if len(layers) == 0 {
		layers = []Layer{{Name: c.Name(), Version: c.core.Version()}}
	}

	var names, versions []string
	for _, l := range layers {
		names = append(names, l.Name)
		versions = append(versions, l.Version)
	}

	s.name = strings.Join(names, ",")
	s.version = strings.Join(versions, ",")
}

// addClass builds the executors of a class in this process, and sets them up. others
// identifies the rest of the worker's list.
func (s *stack) addClass(ctx context.Context, c *Class, others []string) error {
	ex, err := c.core.Make()
	if err != nil {
		return err
	}

	parts := c.partsOf(ex)
	var chained []classIdentity
	for _, p := range parts {
		chained = append(chained, classIdentity{name: p.class.Name(), version: p.class.core.Version(), settings: hashOf(p.config)})
	}

	for i, p := range parts {
		m, err := p.setUp(ctx, s.commands)
		if err != nil {
			return err
		}

		m.others = slices.Concat(others, othersOf(chained, i))
		s.add(m)
	}
	return nil
}

func (s *stack) add(m *middleware) {
	if n := len(s.middlewares); n > 0 {
		s.middlewares[n-1].next = m
	}
	s.middlewares = append(s.middlewares, m)
}

func (s *stack) any(f func(*middleware) bool) bool { return slices.ContainsFunc(s.middlewares, f) }

// those returns the middlewares for which f is true.
func (s *stack) those(f func(*middleware) bool) []*middleware {
	return slices.DeleteFunc(slices.Clone(s.middlewares), func(m *middleware) bool { return !f(m) })
}

// teardown tears the middlewares down, innermost first.
func (s *stack) teardown() error {
	s.commands.runner.Close()

	var errs []error
	for _, m := range slices.Backward(s.middlewares) {
		if m.teardown != nil {
			errs = append(errs, m.callTeardown())
		}
	}
	return errors.Join(errs...)
}

// executeFunc returns the function that passes a task through the middlewares, or nil if none needs it.
func (s *stack) executeFunc() func(ctx context.Context, run *exec.Run) (any, error) {
	if !s.any((*middleware).seesTasks) {
		return nil
	}

	return func(ctx context.Context, run *exec.Run) (any, error) {
		if lost := s.failure.wait(); lost != nil { // an observer would miss the task
			return nil, lost
		}

		r, err := Task{run: run, next: s.middlewares[0]}.Run(ctx)

		// An outer class may have replaced the error of a dead layer with a result.
		if lost := s.failure.wait(); lost != nil {
			return nil, lost
		}
		return r.forEngine(), err
	}
}

// layerLatency allows for a layer's process to be scheduled on a busy machine.
const layerLatency = 2 * time.Millisecond

// latency returns how long a short task may spend in layers before it reaches its function.
func (s *stack) latency() time.Duration {
	layers := s.those(func(m *middleware) bool { return m.isLayer && m.seesTasks() })
	return time.Duration(len(layers)) * layerLatency
}

func (s *stack) oneCallPerThread() bool { return s.any(func(m *middleware) bool { return m.oneCall }) }

// startsProgramsFirst reports whether no class relies on its Execute to keep a program from starting.
func (s *stack) startsProgramsFirst() bool {
	return !s.any(func(m *middleware) bool { return m.execute != nil && !m.startsFirst })
}

// resources returns the middlewares' resources, overridden by the configured ones.
func (s *stack) resources(configured map[string]float64) (map[string]float64, error) {
	if !s.any(func(m *middleware) bool { return len(m.resources) > 0 }) {
		return configured, nil
	}

	all := map[string]float64{}
	providers := map[string]string{}
	for _, m := range s.middlewares {
		for name, amount := range m.resources {
			_, isConfigured := configured[name]
			if earlier, ok := all[name]; ok && earlier != amount && !isConfigured {
				return nil, fmt.Errorf("class %s provides %v of resource %q, but class %s provides %v; "+
					"set the amount in the workers' resources", providers[name], earlier, name, m.name, amount)
			}

			all[name] = amount
			providers[name] = m.name
		}
	}

	maps.Copy(all, configured)
	return all, nil
}

// programCommand nests the middlewares' wrappers, so that the outermost class's runs first.
func (s *stack) programCommand(cmd *osexec.Cmd) error {
	var wrapper *middleware // the latest to change the command line
	for _, m := range slices.Backward(s.middlewares) {
		if m.programCommand == nil {
			continue
		}

		if wrapper != nil {
			if err := pinProgram(cmd); err != nil {
				return fmt.Errorf("the wrapper of class %s: %w", wrapper.name, err)
			}
		}

		before := commandLine(cmd)
		if err := m.programCommand(cmd); err != nil {
			return err
		}
		after := commandLine(cmd)

		if wrapper != nil && !mentionsInOrder(after, before) {
			return fmt.Errorf("class %s changed the command line %q, which class %s had wrapped; "+
				"it may only add to it, or must come after %[3]s in the list", m.name, before, wrapper.name)
		}
		if !slices.Equal(before, after) {
			wrapper = m
		}
	}
	return nil
}

// pinProgram makes Args[0], which the next wrapper starts, an absolute path. The submitter's PATH
// and directory must not decide which wrapper runs.
func pinProgram(cmd *osexec.Cmd) (err error) {
	if !filepath.IsAbs(cmd.Path) {
		if cmd.Path, err = osexec.LookPath(cmd.Path); err != nil {
			return err
		}
		if cmd.Path, err = filepath.Abs(cmd.Path); err != nil {
			return err
		}
	}

	cmd.Args = commandLine(cmd)
	return nil
}

// commandLine returns the path and the arguments of cmd.
func commandLine(cmd *osexec.Cmd) []string {
	return append([]string{cmd.Path}, cmd.Args[min(1, len(cmd.Args)):]...)
}

// neverEscaped matches the parts of a word that every style of quoting leaves as they are.
var neverEscaped = lazyregexp.New(`[A-Za-z0-9]+`)

// mentionsInOrder reports whether line contains all words, however often and for whichever shell it quotes them.
func mentionsInOrder(line, words []string) bool {
	rest := strings.Join(line, " ")
	for _, part := range neverEscaped().FindAllString(strings.Join(words, " "), -1) {
		var found bool
		if _, rest, found = strings.Cut(rest, part); !found {
			return false
		}
	}
	return true
}

// metricsFunc returns the function that collects the middlewares' metrics, or nil if they have none.
func (s *stack) metricsFunc() func(ctx context.Context) []usermetrics.Metric {
	middlewares := s.those(func(m *middleware) bool { return m.metrics != nil })
	if len(middlewares) == 0 {
		return nil
	}

	return func(ctx context.Context) []usermetrics.Metric {
		var all []usermetrics.Metric
		for _, m := range middlewares {
			for _, metric := range m.metrics(ctx) {
				all = append(all, usermetrics.Metric(metric))
			}
		}
		return all
	}
}

// pageFunc returns the function that renders the middlewares' pages as one, or nil if they have none.
func (s *stack) pageFunc() func(ctx context.Context) (string, error) {
	middlewares := s.those(func(m *middleware) bool { return m.page != nil })
	switch len(middlewares) {
	case 0:
		return nil
	case 1:
		return middlewares[0].page
	}

	return func(ctx context.Context) (string, error) {
		var page strings.Builder
		for _, m := range middlewares {
			fragment, err := m.page(ctx)
			if err != nil {
				fragment = "<p>" + html.EscapeString(err.Error()) + "</p>"
			}
			fmt.Fprintf(&page, "<h2>%s</h2>\n%s\n", html.EscapeString(m.name), fragment)
		}
		return page.String(), nil
	}
}

func (s *stack) pause(paused bool, logger hclog.Logger) {
	for _, m := range s.middlewares {
		if m.pause == nil {
			continue
		}
		if err := m.callPause(paused); err != nil {
			logger.Error("executor panicked in Pause", "class", m.name, "paused", paused, "error", err)
		}
	}
}
