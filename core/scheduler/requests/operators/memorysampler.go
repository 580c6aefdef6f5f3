package operators

import (
	"crypto/rand"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
)

const (
	maxMemorySamplers = 1000 // running concurrently

	// maxMemorySamples is the number of samples a sampler keeps. When full, the sampler
	// drops every other sample and doubles its interval.
	maxMemorySamples     = 1 << 16
	minMemorySampleDelay = time.Millisecond
)

// memorySamplers records the cluster's memory use on behalf of clients.
type memorySamplers struct {
	mu      sync.Mutex
	running map[string]*memorySampler
}

func memorySamplerHandlers() request.Handlers {
	s := &memorySamplers{running: map[string]*memorySampler{}}
	return request.Handlers{
		"memory_sampler_start": s.start,
		"memory_sampler_stop":  s.stop,
	}
}

type memorySampler struct {
	client, measure string
	interval        time.Duration
	samples         []memorySample
	stop            chan struct{}
	removed         bool // no more samples are added
}

type memorySample struct {
	at     float64 // Unix seconds
	nbytes int64
}

// start starts recording one of Dask's memory measures, summed over all workers.
// Recording continues until memory_sampler_stop is called or the client disconnects. The
// response is the sampler's key.
func (s *memorySamplers) start(c *request.Call) (any, error) {
	m := &memorySampler{client: c.Text("client"), measure: c.Text("measure"), stop: make(chan struct{})}
	if _, ok := (state.MemoryUse{}).Measure(m.measure); !ok {
		return nil, message.PythonError("AttributeError", "memory_sampler_start: unknown measure %q: must be one of %s",
			m.measure, strings.Join(state.MemoryMeasures, ", "))
	}

	m.interval = c.Duration("interval", 0)
	if m.interval <= 0 {
		return nil, message.PythonError("ValueError", "memory_sampler_start: interval must be a positive number of seconds")
	}
	m.interval = max(m.interval, minMemorySampleDelay)

	if ok, err := s.sample(c.Scheduler, m); err != nil {
		return nil, err
	} else if !ok {
		return nil, message.PythonError("ValueError", "memory_sampler_start: unknown client %q", m.client)
	}

	key := rand.Text()

	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.running) >= maxMemorySamplers {
		return nil, message.PythonError("RuntimeError", "memory_sampler_start: limit of %d samplers reached; stop one first",
			maxMemorySamplers)
	}

	s.running[key] = m
	c.Background.Go(func() { s.run(c.Scheduler, key, m) })
	return key, nil
}

// stop stops a sampler and responds with its samples as (Unix seconds, bytes) pairs.
func (s *memorySamplers) stop(c *request.Call) (any, error) {
	m := s.remove(c.Text("key"))
	if m == nil {
		return nil, message.PythonError("KeyError", "memory_sampler_stop: no sampler %q is running; samplers stop when their "+
			"client disconnects", c.Text("key"))
	}
	close(m.stop)

	out := make([]any, len(m.samples))
	for i, x := range m.samples {
		out[i] = []any{x.at, x.nbytes}
	}
	return message.NewResponse(out), nil
}

// remove removes and returns the sampler with the given key, or nil if there is none. Its
// samples no longer change afterward.
func (s *memorySamplers) remove(key string) *memorySampler {
	s.mu.Lock()
	defer s.mu.Unlock()

	m := s.running[key]
	if m != nil {
		m.removed = true
		delete(s.running, key)
	}
	return m
}

func (s *memorySamplers) run(scheduler *request.Scheduler, key string, m *memorySampler) {
	ticker := time.NewTicker(m.interval)
	defer ticker.Stop()

	for {
		select {
		case <-m.stop:
			return
		case <-scheduler.Lifetime.Done():
			return
		case <-ticker.C:
		}

		if ok, err := s.sample(scheduler, m); err != nil || !ok {
			s.remove(key)
			return
		}
		ticker.Reset(m.interval)
	}
}

// sample takes one sample. It returns false if the client has disconnected.
func (s *memorySamplers) sample(scheduler *request.Scheduler, m *memorySampler) (clientConnected bool, err error) {
	var use state.MemoryUse
	err = scheduler.NewCall(scheduler.Lifetime).Read(func(l *loop.Loop) {
		use = l.Machine().Memory()
		clientConnected = l.Session().Client(m.client) != nil
	})
	if err != nil || !clientConnected {
		return clientConnected, err
	}

	nbytes, _ := use.Measure(m.measure)

	s.mu.Lock()
	defer s.mu.Unlock()

	if !m.removed {
		m.add(memorySample{message.UnixNow(), nbytes})
	}
	return true, nil
}

func (m *memorySampler) add(x memorySample) {
	if len(m.samples) >= maxMemorySamples {
		for i := range len(m.samples) / 2 {
			m.samples[i] = m.samples[2*i]
		}
		m.samples = m.samples[:len(m.samples)/2]
		m.interval *= 2
	}
	m.samples = append(m.samples, x)
}
