package engine

import (
	"context"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/usermetrics"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/task"
)

const (
	startupTimeout = 5 * time.Second // limit for all startup functions combined
	metricsTimeout = 5 * time.Second // limit for each metric function
)

// userMetrics collects user-defined metrics and startup information, from the worker
// class and from registered functions whose names start with hook.MetricPrefix or
// hook.StartupPrefix. Heartbeats never wait for user code: each one sends the latest
// results and triggers a new collection.
type userMetrics struct {
	worker   hook.Worker
	registry *task.Registry
	sources  []*metricSource
	startup  map[string]any // set before the worker registers

	mu     sync.Mutex
	warned map[string]bool // errors already logged
}

// metricSource is a function that returns metrics. Calls to it never overlap, so a
// function that hangs cannot consume unbounded memory. The fields after call are guarded
// by userMetrics.mu.
type metricSource struct {
	name string // without the prefix; "" for the worker class
	call func(ctx context.Context) (any, error)

	running bool
	latest  any // nil after an error
}

func newUserMetrics(worker hook.Worker, s Settings) *userMetrics {
	m := &userMetrics{worker: worker, registry: s.Registry, warned: make(map[string]bool)}
	if s.Metrics != nil {
		m.sources = append(m.sources, &metricSource{
			call: func(ctx context.Context) (any, error) { return s.Metrics(ctx), nil },
		})
	}

	for _, f := range functionsWithPrefix(s.Registry, hook.MetricPrefix) {
		m.sources = append(m.sources, &metricSource{
			name: strings.TrimPrefix(f.Name(), hook.MetricPrefix),
			call: func(ctx context.Context) (any, error) { return f.Invoke(ctx, nil) },
		})
	}
	return m
}

func functionsWithPrefix(registry *task.Registry, prefix string) (found []*task.Function) {
	if registry == nil {
		return nil
	}

	for _, f := range registry.Functions() {
		if strings.HasPrefix(f.Name(), prefix) {
			found = append(found, f)
		}
	}
	return found
}

// start collects the startup information and the initial metrics.
func (m *userMetrics) start(ctx context.Context) {
	m.startup = m.startupInformation(ctx)

	var wg sync.WaitGroup
	m.collect(ctx, wg.Go)
	wg.Wait()
}

// startupInformation returns the results of the startup functions, keyed by name without
// the prefix. Failures are logged and omitted.
func (m *userMetrics) startupInformation(ctx context.Context) map[string]any {
	functions := functionsWithPrefix(m.registry, hook.StartupPrefix)
	if len(functions) == 0 {
		return nil
	}

	callCtx, cancel := context.WithTimeout(hook.WithHost(ctx, m.worker), startupTimeout)
	defer cancel()

	results := make(map[string]any, len(functions))
	for _, f := range functions {
		var v any
		err := hook.Guard(callCtx, f.Name(), func(ctx context.Context) (err error) {
			v, err = f.Invoke(ctx, nil)
			return err
		})
		if err == nil {
			results[strings.TrimPrefix(f.Name(), hook.StartupPrefix)] = v
		} else if ctx.Err() == nil { // otherwise it was interrupted by shutdown
			m.worker.Logger().Warn("startup information function failed", "error", err)
		}
	}

	return results
}

// latest returns the most recent results for a heartbeat and triggers a new collection.
func (m *userMetrics) latest(ctx context.Context, startGoroutine func(func())) map[string]any {
	if len(m.sources) == 0 {
		return nil
	}

	m.collect(ctx, startGoroutine)

	results := make(map[string]any, len(m.sources))
	if metrics := m.metrics(); len(metrics) > 0 {
		results[usermetrics.Field] = usermetrics.Encode(metrics)
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	for _, s := range m.sources {
		if classMetrics, ok := s.latest.([]usermetrics.Metric); ok {
			for _, metric := range classMetrics {
				if len(metric.Labels) == 0 {
					results[metric.Name] = metric.Value
				}
			}
		} else if s.latest != nil {
			results[s.name] = s.latest
		}
	}

	return results
}

// collect starts a goroutine for each source that is not already running.
func (m *userMetrics) collect(ctx context.Context, startGoroutine func(func())) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for _, s := range m.sources {
		if !s.running {
			s.running = true
			startGoroutine(func() { m.call(ctx, s) })
		}
	}
}

// call invokes s with a timeout. A function that times out remains marked as running
// until it returns.
func (m *userMetrics) call(ctx context.Context, s *metricSource) {
	description := "worker class metrics"
	if s.name != "" {
		description = hook.MetricPrefix + s.name
	}

	callCtx, cancel := context.WithTimeout(hook.WithHost(ctx, m.worker), metricsTimeout)
	defer cancel()

	// Guard returns at the timeout, even if the function has not. Whichever of the two finishes last clears s.running,
	// so that calls never overlap. Both variables are guarded by m.mu.
	var abandoned, returned bool
	var v any
	err := hook.Guard(callCtx, description, func(ctx context.Context) (err error) {
		defer func() {
			m.mu.Lock()
			defer m.mu.Unlock()
			returned = true
			if abandoned {
				s.running = false
			}
		}()

		v, err = s.call(ctx)
		return err
	})

	m.mu.Lock()
	abandoned = !returned
	if returned {
		s.running = false
	}

	s.latest = nil
	if err == nil {
		s.latest = v
	}
	m.mu.Unlock()

	if err != nil && ctx.Err() == nil { // otherwise it was interrupted by shutdown
		m.warn("metric function failed", err)
	}
}

// warn logs each distinct error only once, since metric functions run on every heartbeat.
func (m *userMetrics) warn(msg string, err error) {
	const maxWarnings = 100 // error messages may vary without bound
	text := err.Error()

	m.mu.Lock()
	known := m.warned[text] || len(m.warned) >= maxWarnings
	if !known {
		m.warned[text] = true
	}
	m.mu.Unlock()

	if !known {
		m.worker.Logger().Warn(msg, "error", err)
	}
}

// metrics returns the latest Prometheus metrics. Non-numeric results are omitted and
// appear only in the scheduler's worker info.
func (m *userMetrics) metrics() []usermetrics.Metric {
	var all []usermetrics.Metric

	m.mu.Lock()
	for _, s := range m.sources {
		if list, ok := s.latest.([]usermetrics.Metric); ok {
			all = append(all, list...)
		} else if value, ok := numberOf(s.latest); ok {
			all = append(all, usermetrics.Metric{
				Name:  usermetrics.CleanName(s.name),
				Help:  "Result of the program's metric function " + s.name + ".",
				Value: value,
			})
		}
	}
	m.mu.Unlock()

	valid, errs := usermetrics.Select(all)
	for _, err := range errs {
		m.warn("skipping invalid metric", err)
	}
	return valid
}

// numberOf converts v to a Prometheus sample value. Durations become seconds, and true
// becomes 1.
func numberOf(v any) (float64, bool) {
	if d, ok := v.(time.Duration); ok {
		return d.Seconds(), true
	}

	switch r := reflect.ValueOf(v); {
	case r.CanInt():
		return float64(r.Int()), true
	case r.CanUint():
		return float64(r.Uint()), true
	case r.CanFloat():
		return r.Float(), true
	case r.Kind() == reflect.Bool && r.Bool():
		return 1, true
	default:
		return 0, r.Kind() == reflect.Bool
	}
}
