package hook

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gdask/gdask/sdk/task"
)

// Plugin is a [WorkerPlugin] or a [NannyPlugin].
type Plugin[H Host] interface {
	Setup(ctx context.Context, h H) error
	Teardown(ctx context.Context, h H) error
}

// A Set holds the plugins installed in one worker or nanny. It is safe for concurrent
// use, but only one plugin is set up or torn down at a time, which can take a while.
type Set[H Host] struct {
	server H // the worker or nanny
	reg    *task.Registry

	changing mutex    // held while a plugin is set up or torn down
	lock     mutex    // guards the fields below; held only briefly
	names    []string // in installation order
	plugins  map[string]Plugin[H]
}

// NewSet returns an empty Set for a worker or nanny. Plugin constructors are looked up in reg.
func NewSet[H Host](server H, reg *task.Registry) *Set[H] {
	if reg == nil {
		reg = task.NewRegistry()
	}

	return &Set[H]{
		server:   server,
		reg:      reg,
		changing: make(mutex, 1),
		lock:     make(mutex, 1),
		plugins:  map[string]Plugin[H]{},
	}
}

// Add creates a plugin and sets it up, first tearing down any installed plugin with the
// same name. The constructor is a call encoded by [task.Call.Pack].
func (s *Set[H]) Add(ctx context.Context, name string, constructor []byte) (Plugin[H], error) {
	if err := s.beginChange(ctx); err != nil {
		return nil, fmt.Errorf("plugin %s: %w", name, err)
	}
	defer s.changing.release()

	p, err := NewPlugin[Plugin[H]](WithHost(ctx, s.server), s.reg, name, constructor)
	if err != nil {
		return nil, err
	}

	if _, err := s.remove(ctx, name); err != nil {
		s.server.Logger().Warn("failed to tear down replaced plugin", "plugin", name, "error", err)
	}

	err = Guard(WithHost(ctx, s.server), "plugin "+name+": setup", func(ctx context.Context) error {
		return p.Setup(ctx, s.server)
	})
	if err != nil {
		return nil, err
	}

	if err := s.lock.acquire(ctx); err != nil {
		return nil, fmt.Errorf("plugin %s: %w", name, err)
	}
	defer s.lock.release()

	s.plugins[name] = p
	s.names = append(s.names, name)
	return p, nil
}

// NewPlugin creates a plugin by running constructor, a call encoded by [task.Call.Pack].
func NewPlugin[P any](ctx context.Context, reg *task.Registry, name string, constructor []byte) (P, error) {
	var zero P
	call, err := task.Unpack(constructor)
	if err != nil {
		return zero, fmt.Errorf("plugin %s: %w", name, err)
	}

	var result any
	err = Guard(ctx, "plugin "+name, func(ctx context.Context) (err error) {
		result, err = callFunction(ctx, reg, call)
		return err
	})
	if err != nil {
		return zero, err
	}

	p, ok := result.(P)
	if !ok {
		return zero, fmt.Errorf("plugin %s: function %s returned a %T, which is not a %T; see package hook",
			name, call.Name, result, &zero)
	}
	return p, nil
}

// Remove tears down the named plugin. It returns an error if the plugin is not installed.
func (s *Set[H]) Remove(ctx context.Context, name string) error {
	if err := s.beginChange(ctx); err != nil {
		return fmt.Errorf("plugin %s: %w", name, err)
	}
	defer s.changing.release()

	found, err := s.remove(ctx, name)
	if err == nil && !found {
		return fmt.Errorf("plugin %s is not installed", name)
	}
	return err
}

// remove tears down the named plugin, if it is installed. The caller must hold s.changing.
func (s *Set[H]) remove(ctx context.Context, name string) (found bool, err error) {
	if err := s.lock.acquire(ctx); err != nil {
		return false, fmt.Errorf("plugin %s: %w", name, err)
	}

	p := s.plugins[name]
	delete(s.plugins, name)
	s.names = slices.DeleteFunc(s.names, func(n string) bool { return n == name })
	s.lock.release()

	if p == nil {
		return false, nil
	}

	err = Guard(WithHost(ctx, s.server), "plugin "+name+": teardown", func(ctx context.Context) error {
		return p.Teardown(ctx, s.server)
	})
	return true, err
}

// Close tears down all plugins in reverse order of installation.
func (s *Set[H]) Close(ctx context.Context) error {
	if err := s.beginChange(ctx); err != nil {
		return err
	}
	defer s.changing.release()

	var names []string
	if err := s.Each(ctx, func(name string, _ Plugin[H]) { names = append(names, name) }); err != nil {
		return err
	}

	var errs []error
	for _, name := range slices.Backward(names) {
		_, err := s.remove(ctx, name)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// Each calls f for every plugin, in installation order. No plugin is torn down while Each
// runs. It does not wait for plugins that are still being set up.
func (s *Set[H]) Each(ctx context.Context, f func(name string, p Plugin[H])) error {
	if err := s.lock.acquire(ctx); err != nil {
		return err
	}
	defer s.lock.release()

	for _, n := range s.names {
		f(n, s.plugins[n])
	}
	return nil
}

func (s *Set[H]) beginChange(ctx context.Context) error {
	if err := s.changing.acquire(ctx); err != nil {
		return fmt.Errorf("another plugin is still being set up or torn down: %w", err)
	}
	return nil
}

// mutex is a lock whose acquisition can be cancelled by a context.
type mutex chan struct{}

func (m mutex) acquire(ctx context.Context) error {
	select {
	case m <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (m mutex) release() { <-m }
