package operators

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/helper/profile"
)

func profileHandlers(s *loopSampler) request.Handlers {
	return request.Handlers{"profile": func(c *request.Call) (any, error) { return requestedProfile(c, s) }}
}

// requestedProfile says in which functions workers spend their time, as samples of their stacks have found:
// for all tasks, for those with the prefix in the field key, or with server=true for what the
// workers do beside their tasks. With scheduler=true it is the profile of the scheduler's loop.
// start and stop are Unix seconds.
func requestedProfile(c *request.Call, s *loopSampler) (any, error) {
	defer c.EndWithCaller()()
	if c.Bool("scheduler", false) {
		p, err := s.Profile(c, timeOf(c.Float("start", 0)), timeOf(c.Float("stop", 0)))
		return message.NewResponse(p), err
	}
	names, err := c.WorkerNames()
	if err != nil {
		return nil, err
	}
	start, stop, key := c.Opaque("start"), c.Opaque("stop"), c.Opaque("key")
	if !c.FromDask() && key.IsNil() && !c.Bool("server", false) && c.Bool("merge_workers", true) {
		sum, err := profileByKind(c, names, timeOf(c.Float("start", 0)), []any{"start", &start, "stop", &stop})
		return message.NewResponse(sum), err
	}
	profiles, err := workerProfiles(c, names, "start", &start, "stop", &stop, "key", &key, "server", c.Bool("server", false))
	if err != nil {
		return nil, err
	}
	if !c.Bool("merge_workers", true) {
		return message.NewResponse(profiles), nil
	}
	return message.NewResponse(sumOf(profiles)), nil
}

// sumOf adds up what workerProfiles has returned.
func sumOf(profiles message.OrderedMap) *profile.Tree {
	sum := profile.New()
	for i := range profiles {
		sum.Add(profiles[i].Value.(*profile.Tree))
	}
	return sum
}

// workerProfiles returns a *profile.Tree for each worker that answers; no names stand for all
// workers.
func workerProfiles(c *request.Call, names []string, fields ...any) (message.OrderedMap, error) {
	targets, err := c.FindTargets(names, false)
	if err != nil {
		return nil, err
	}
	ctx, cancel := c.LimitTime(c.Ctx)
	defer cancel()
	answers, errs := c.CallAll(ctx, targets, "profile", fields...)
	out := message.OrderedMap{}
	for i, t := range targets {
		var p *profile.Tree
		if errs[i] == nil {
			p, errs[i] = profile.Decode(message.Encode(answers[i]))
		}
		if errs[i] != nil {
			c.Log.Debug("no profile of a worker", "worker", t.Address, "error", errs[i])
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
	// maxShare limits the time that sampling takes: one part in so many.
	maxShare    = 100
	firstTime   = time.Second // for which the first caller waits
	keptSamples = 50_000
	// recordingTime is how long samples are taken after somebody has asked for them.
	recordingTime = time.Hour
)

// loopSampler takes samples of the goroutines that run one function. It begins when somebody asks
// for a profile, and ends when nobody has done so for an hour, so that a scheduler whose profile
// interests nobody does nothing for it.
type loopSampler struct {
	function string // as the runtime names it: its package, receiver and name

	mu       sync.Mutex
	running  bool
	until    time.Time
	began    time.Time
	first    chan struct{} // closed when firstTime has passed
	endFirst func()        // closes it
	samples  *profile.Samples
	records  []runtime.StackRecord
	belongTo map[uintptr]bool // whether a program counter is inside of function
}

// newLoopSampler returns a sampler for the goroutines that run a function, such as
// "example.com/x.(*Server).Run".
func newLoopSampler(function string) *loopSampler {
	first := make(chan struct{})
	return &loopSampler{
		function: function, samples: profile.NewSamples(keptSamples, profile.CallsIfBusy), belongTo: map[uintptr]bool{},
		first: first, endFirst: sync.OnceFunc(func() { close(first) }),
	}
}

// Start begins to take samples, or goes on with it for another hour.
func (s *loopSampler) Start(c *request.Call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.until = time.Now().Add(recordingTime)
	if s.running || c.Lifetime.Err() != nil {
		return
	}
	if s.running = true; s.began.IsZero() {
		s.began = time.Now()
	}
	c.Background.Go(func() { s.run(c.Lifetime) })
}

// Profile returns the samples that were taken between two times; a zero time is no limit. It waits
// for those of the first second, so that the first caller gets some, too.
func (s *loopSampler) Profile(c *request.Call, start, stop time.Time) (*profile.Tree, error) {
	s.Start(c)
	select {
	case <-s.first:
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
		timer.Reset(max(sampleInterval, maxShare*time.Since(before)))
	}
}

// sample takes one sample. It returns false when nobody has asked for a profile for a long time.
func (s *loopSampler) sample(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.began) >= firstTime {
		s.endFirst()
	}
	if now.After(s.until) {
		s.running = false
		return false
	}
	n, complete := runtime.GoroutineProfile(s.records)
	if !complete { // for the next time
		s.records = make([]runtime.StackRecord, n+n/4+16)
		return true
	}
	for i := range s.records[:n] {
		if stack := s.records[i].Stack(); s.runsFunction(stack) {
			s.samples.Add(now, 1, "", stack)
		}
	}
	return true
}

// runsFunction reports whether a goroutine was started for the function. Only the calls near the
// start of the goroutine are looked at, since there may be thousands of goroutines.
func (s *loopSampler) runsFunction(stack []uintptr) bool {
	for _, pc := range stack[max(0, len(stack)-4):] {
		belongs, known := s.belongTo[pc]
		if !known {
			frames := runtime.CallersFrames([]uintptr{pc})
			for more := true; more && !belongs; {
				var f runtime.Frame
				f, more = frames.Next()
				belongs = f.Function == s.function
			}
			s.belongTo[pc] = belongs
		}
		if belongs {
			return true
		}
	}
	return false
}
