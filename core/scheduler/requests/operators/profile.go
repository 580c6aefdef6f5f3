package operators

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/helper/profile"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

func profileHandlers(s *loopSampler) request.Handlers {
	return request.Handlers{"profile": func(c *request.Call) (any, error) { return requestedProfile(c, s) }}
}

// requestedProfile returns a sampling profile of the workers. It covers all tasks by
// default, only the task prefix in the key field if that is set, or the workers' own
// activity with server=true. With scheduler=true, it profiles the scheduler's loop
// instead. The start and stop fields are in Unix seconds.
func requestedProfile(c *request.Call, s *loopSampler) (any, error) {
	defer c.CancelOnDisconnect()()

	if c.Bool("scheduler", false) {
		p, err := s.Profile(c, timeOf(c.Float("start", 0)), timeOf(c.Float("stop", 0)))
		return message.NewResponse(p), err
	}

	names, err := c.WorkerNames()
	if err != nil {
		return nil, err
	}

	start := c.Opaque("start")
	stop := c.Opaque("stop")
	key := c.Opaque("key")
	if !c.FromDask() && key.IsNil() && !c.Bool("server", false) && c.Bool("merge_workers", true) {
		sum, err := profileByPrefix(c, names, timeOf(c.Float("start", 0)), []any{"start", &start, "stop", &stop})
		return message.NewResponse(sum), err
	}

	profiles, err := workerProfiles(c, names, "start", &start, "stop", &stop, "key", &key,
		"server", c.Bool("server", false))
	if err != nil {
		return nil, err
	}

	if !c.Bool("merge_workers", true) {
		return message.NewResponse(profiles), nil
	}

	return message.NewResponse(sumOf(profiles)), nil
}

// sumOf merges the profiles returned by workerProfiles.
func sumOf(profiles message.OrderedMap) *profile.Tree {
	sum := profile.New()
	for i := range profiles {
		sum.Add(profiles[i].Value.(*profile.Tree))
	}
	return sum
}

// workerProfiles returns a *profile.Tree for each worker that responds. If names is nil,
// all workers are queried.
func workerProfiles(c *request.Call, names []string, fields ...any) (message.OrderedMap, error) {
	targets, err := c.CurrentTargets(names, false)
	if err != nil {
		return nil, err
	}

	if names == nil && c.Conn != nil && c.FromDask() { // other environments have other code under the same names
		program, _ := wire.ParsePythonProgram(c.Text(hook.ProgramField))
		program.Version = ""
		targets = slices.DeleteFunc(targets, func(t request.Target) bool { return !t.Serves(program) })
	}

	ctx, cancel := c.WithRequestTimeout(c.Ctx)
	defer cancel()

	responses, errs := c.CallAll(ctx, targets, "profile", fields...)
	out := message.OrderedMap{}
	for i, t := range targets {
		var p *profile.Tree
		if errs[i] == nil {
			p, errs[i] = profile.Decode(message.Encode(responses[i]))
		}

		if errs[i] != nil {
			c.Log.Debug("failed to get worker profile", "worker", t.Address, "error", errs[i])
			continue
		}
		out = append(out, message.Entry{t.Name, p})
	}

	return out, nil
}

func timeOf(unixSeconds float64) time.Time {
	if unixSeconds <= 0 {
		return time.Time{}
	}
	return time.UnixMicro(int64(unixSeconds * 1e6))
}

const (
	sampleInterval = 10 * time.Millisecond // as in Dask

	// maxShare limits sampling overhead to 1/maxShare of the elapsed time.
	maxShare   = 100
	warmupTime = time.Second // how long the first caller waits for samples
	maxSamples = 50_000

	// recordingTime is how long sampling continues after the last request.
	recordingTime = time.Hour
)

// loopSampler samples the goroutines that run a given function. It starts on the first
// profile request and stops after an hour without one, so it costs nothing on a scheduler
// that is never profiled.
type loopSampler struct {
	function string // fully qualified, as reported by the runtime

	mu           sync.Mutex
	running      bool
	until        time.Time
	startTime    time.Time
	warmedUp     chan struct{} // closed after the last sample within warmupTime
	finishWarmup func()        // closes warmedUp
	samples      *profile.Samples
	records      []runtime.StackRecord
	inFunction   map[uintptr]bool // whether each program counter is inside function
}

// newLoopSampler returns a sampler for the goroutines running the named function, such as
// "example.com/x.(*Server).Run".
func newLoopSampler(function string) *loopSampler {
	warmedUp := make(chan struct{})
	return &loopSampler{
		function:     function,
		samples:      profile.NewSamples(maxSamples, profile.CallsIfBusy),
		inFunction:   map[uintptr]bool{},
		warmedUp:     warmedUp,
		finishWarmup: sync.OnceFunc(func() { close(warmedUp) }),
	}
}

// Start starts sampling, or extends it for another hour.
func (s *loopSampler) Start(c *request.Call) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.until = time.Now().Add(recordingTime)
	if s.running || c.Lifetime.Err() != nil {
		return
	}

	s.running = true
	if s.startTime.IsZero() {
		s.startTime = time.Now()
	}
	c.Background.Go(func() { s.run(c.Lifetime) })
}

// Profile returns the samples taken between start and stop. A zero time means no limit.
// It waits for the first second of sampling, so that even the first caller gets samples.
func (s *loopSampler) Profile(c *request.Call, start, stop time.Time) (*profile.Tree, error) {
	s.Start(c)
	select {
	case <-s.warmedUp:
	case <-c.Ctx.Done():
		return nil, context.Cause(c.Ctx)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	return s.samples.Tree(start, stop, ""), nil
}

func (s *loopSampler) run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}

		before := time.Now()
		if !s.sample(before) {
			return
		}

		delay := max(sampleInterval, maxShare*time.Since(before))
		if time.Since(s.startTime)+delay >= warmupTime { // after a slow sample, the next one can be minutes away
			s.finishWarmup()
		}
		timer.Reset(delay)
	}
}

// sample takes one sample. It returns false once recordingTime has passed without a request.
func (s *loopSampler) sample(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if now.After(s.until) {
		s.running = false
		return false
	}

	n, complete := runtime.GoroutineProfile(s.records)
	for !complete {
		s.records = make([]runtime.StackRecord, n+n/4+16)
		n, complete = runtime.GoroutineProfile(s.records)
	}

	for i := range s.records[:n] {
		if stack := s.records[i].Stack(); s.runsFunction(stack) {
			s.samples.Add(now, 1, "", stack)
		}
	}
	return true
}

// runsFunction reports whether a goroutine was started to run the function. It checks
// only the outermost frames, since there may be thousands of goroutines.
func (s *loopSampler) runsFunction(stack []uintptr) bool {
	for _, pc := range stack[max(0, len(stack)-4):] {
		belongs, known := s.inFunction[pc]
		if !known {
			frames := runtime.CallersFrames([]uintptr{pc})
			for more := true; more && !belongs; {
				var f runtime.Frame
				f, more = frames.Next()
				belongs = f.Function == s.function
			}
			s.inFunction[pc] = belongs
		}

		if belongs {
			return true
		}
	}

	return false
}
