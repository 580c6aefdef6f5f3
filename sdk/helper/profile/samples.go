package profile

import (
	"hash/maphash"
	"math"
	"runtime"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/ring"
)

// Call is a stack frame.
type Call struct {
	Function string // package-qualified name, such as "example.com/x.(*Server).Run"
	File     string
	Line     int // line being executed
}

// Calls returns the frames of a stack, innermost first, omitting the runtime frames at
// the top. waits reports whether the goroutine was blocked.
func Calls(stack []uintptr) (calls []Call, waits bool) {
	frames := runtime.CallersFrames(stack)
	for more := true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		if f.Function == "runtime.gopark" {
			waits = true
		}

		inRuntime := strings.HasPrefix(f.Function, "runtime.") && len(calls) == 0
		if f.Function != "" && f.Function != "runtime.goexit" && !inRuntime {
			calls = append(calls, Call{Function: f.Function, File: f.File, Line: f.Line})
		}
	}
	return calls, waits
}

// CallsIfBusy is like Calls, but returns nil if the goroutine was blocked.
func CallsIfBusy(stack []uintptr) []Call {
	calls, waits := Calls(stack)
	if waits {
		return nil
	}
	return calls
}

// Samples holds the most recently sampled stacks. Identical stacks share memory.
type Samples struct {
	calls   func(stack []uintptr) []Call
	samples ring.Ring[sample]
	size    int
	stacks  map[uint64]*foundStack // keyed by hash of the program counters
}

type sample struct {
	time  int64 // Unix nanoseconds
	count int64 // number of goroutines with this stack
	group string
	stack *foundStack
}

// foundStack holds the frames of a stack, innermost first.
type foundStack struct{ calls []Call }

// NewSamples returns a Samples that retains at most n stacks. calls returns the relevant
// frames of a stack, innermost first. Stacks for which it returns no frames are ignored.
func NewSamples(n int, calls func(stack []uintptr) []Call) *Samples {
	return &Samples{calls: calls, samples: ring.New[sample](n), size: n, stacks: map[uint64]*foundStack{}}
}

// Add records count goroutines in group with the given stack, which holds program
// counters as returned by [runtime.Callers].
func (s *Samples) Add(now time.Time, count int, group string, stack []uintptr) {
	id := hash(stack)
	found := s.stacks[id]
	if found == nil {
		if len(s.stacks) >= s.size { // most are no longer referenced by any sample
			clear(s.stacks)
		}
		found = &foundStack{s.calls(stack)}
		s.stacks[id] = found
	}

	if len(found.calls) > 0 {
		s.samples.Add(sample{time: now.UnixNano(), count: int64(count), group: group, stack: found})
	}
}

var seed = maphash.MakeSeed()

func hash(stack []uintptr) uint64 {
	var h maphash.Hash
	h.SetSeed(seed)
	for _, pc := range stack {
		maphash.WriteComparable(&h, pc)
	}
	return h.Sum64()
}

// Tree returns a profile of the samples taken for group between start and stop. A zero
// time means no bound, and an empty group matches all groups.
func (s *Samples) Tree(start, stop time.Time, group string) *Tree {
	first, last := int64(math.MinInt64), int64(math.MaxInt64)
	if !start.IsZero() {
		first = start.UnixNano()
	}
	if !stop.IsZero() {
		last = stop.UnixNano()
	}

	type task struct {
		group string
		stack *foundStack
	}

	counts := map[task]int64{}
	var order []task
	for x := range s.samples.All() {
		if x.time < first || x.time > last || (group != "" && x.group != group) {
			continue
		}

		t := task{group: x.group, stack: x.stack}
		if counts[t] == 0 {
			order = append(order, t)
		}
		counts[t] += x.count
	}

	tree := New()
	for _, x := range order {
		tree.add(x.group, x.stack.calls, counts[x])
	}
	return tree
}
