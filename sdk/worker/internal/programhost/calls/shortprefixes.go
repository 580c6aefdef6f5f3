package calls

import (
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

const (
	// slowCall is the duration from which a finished function counts as slow.
	slowCall = 10 * time.Millisecond

	// maxHoldTime is how long a running function may hold up other tasks. It is also how long
	// a short call vouches for the next ones, since tasks that arrive after a pause may differ.
	// Both include waits for the CPU, so a shorter time would prevent groups on a busy machine.
	maxHoldTime = 100 * time.Millisecond

	callsPerMember = 16 // short calls that it takes to extend a prefix's groups by one task
	maxGroupSize   = 64
	maxPrefixes    = 1000
)

// shortPrefixes decides which tasks are grouped under a class with Execute. Once Execute has been
// called, no other worker can steal a task, so a group should hold only tasks that are short.
type shortPrefixes struct {
	mu     sync.Mutex
	byName map[string]*prefixRecord
}

type prefixRecord struct {
	credit    int // number of short calls, reduced by slow ones
	lastShort time.Time
}

// add records a finished task.
func (p *shortPrefixes) add(prefix string, duration time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	record := p.byName[prefix]
	if record == nil {
		if p.byName == nil || len(p.byName) == maxPrefixes {
			p.byName = make(map[string]*prefixRecord)
		}
		record = &prefixRecord{}
		p.byName[prefix] = record
	}

	if duration >= slowCall {
		record.credit /= 1 + int(duration/slowCall)
		return
	}

	record.credit = min(record.credit+1, callsPerMember*maxGroupSize)
	record.lastShort = time.Now()
}

// groupSize returns the size of the largest group for a prefix. Short calls before since do not suffice.
func (p *shortPrefixes) groupSize(prefix string, since time.Time) int {
	p.mu.Lock()
	defer p.mu.Unlock()

	record := p.byName[prefix]
	if record == nil || record.lastShort.Before(since) {
		return 1
	}
	return record.credit / callsPerMember
}

// groupSize returns the size of the largest group that r may be part of.
func (s *Sender) groupSize(r *exec.Run, since time.Time) int {
	switch {
	case r.Message().Timeout > 0: // its clock would run while it waits for the others
		return 1
	case s.settings.AssumeShort:
		return maxGroupSize
	}
	return s.short.groupSize(callOf(r).prefix(), since)
}

// takeShort is like exec.Executor.TakeWaiting, for a class with Execute.
func (s *Sender) takeShort(first *exec.Run) []*exec.Run {
	since := time.Now().Add(-maxHoldTime)
	limit := s.groupSize(first, since)
	size := 1

	return s.executor.TakeWaitingWhile(first, func(r *exec.Run) bool {
		size++
		limit = min(limit, s.groupSize(r, since))
		return size <= limit
	})
}

// whenSlow calls f unless stop is called within maxHoldTime. Stop waits for a call in progress.
func whenSlow(f func()) (stop func()) {
	done := make(chan struct{})
	timer := time.AfterFunc(maxHoldTime, func() {
		defer close(done)
		f()
	})

	return func() {
		if !timer.Stop() {
			<-done
		}
	}
}

// prefix returns the prefix of the task's key.
func (c *call) prefix() string {
	if c.keyPrefix == "" {
		c.keyPrefix = c.run.Key().Prefix()
	}
	return c.keyPrefix
}
