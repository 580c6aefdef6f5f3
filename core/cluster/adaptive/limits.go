package adaptive

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/scaling"
)

const (
	defaultInterval  = time.Second
	defaultWaitCount = 3

	// noMaximum is the worker limit used when the options set none.
	noMaximum = math.MaxInt32
)

// Worker describes the size of each worker in the pool.
type Worker struct {
	Threads int
	Memory  int64 // bytes; 0 means unlimited
	Maximum int   // hard cap on the worker count, overriding the options; 0 means unlimited
}

// withDefaults replaces zero options with Dask's defaults.
func withDefaults(o scaling.Adaptive) scaling.Adaptive {
	if o.Interval == 0 {
		o.Interval = defaultInterval
	}
	if o.TargetDuration == 0 {
		o.TargetDuration = state.DefaultTargetDuration
	}
	if o.WaitCount == 0 {
		o.WaitCount = defaultWaitCount
	}
	return o
}

// Limits returns the minimum and maximum number of workers that the options allow, or an
// error if they are invalid. When converting from threads or bytes, minimums are rounded
// up and maximums down.
func Limits(o scaling.Adaptive, w Worker) (minimum, maximum int, err error) {
	if err := errors.Join(checkNumbers(o), checkMemory(o, w)); err != nil {
		return 0, 0, fmt.Errorf("adaptive scaling: %w", err)
	}

	threads := max(w.Threads, 1)
	minimum = max(o.Minimum, ceilDiv(int64(o.MinimumCores), int64(threads)))

	maximum = noMaximum
	if o.Maximum > 0 {
		maximum = o.Maximum
	}
	if o.MaximumCores > 0 {
		maximum = min(maximum, o.MaximumCores/threads)
	}

	if w.Memory > 0 {
		minimum = max(minimum, ceilDiv(o.MinimumMemory, w.Memory))
		if o.MaximumMemory > 0 {
			maximum = min(maximum, int(min(o.MaximumMemory/w.Memory, noMaximum)))
		}
	}

	if w.Maximum > 0 {
		maximum = min(maximum, w.Maximum)
	}

	switch {
	case maximum == 0:
		err = fmt.Errorf("maximum is less than one worker (%s); raise it or use smaller workers", w)
	case minimum > maximum:
		err = fmt.Errorf("minimum of %s exceeds maximum of %d; lower the minimum or raise the maximum",
			units.Count(minimum, "worker"), maximum)
	default:
		return minimum, maximum, nil
	}

	return 0, 0, fmt.Errorf("adaptive scaling: %w", err)
}

func checkNumbers(o scaling.Adaptive) error {
	fields := []struct {
		name  string
		value int64
	}{
		{"minimum", int64(o.Minimum)},
		{"maximum", int64(o.Maximum)},
		{"minimum_cores", int64(o.MinimumCores)},
		{"maximum_cores", int64(o.MaximumCores)},
		{"minimum_memory", o.MinimumMemory},
		{"maximum_memory", o.MaximumMemory},
		{"interval", int64(o.Interval)},
		{"target_duration", int64(o.TargetDuration)},
		{"wait_count", int64(o.WaitCount)},
	}

	for _, f := range fields {
		if f.value < 0 {
			return fmt.Errorf("%s must not be negative; omit it to use the default", f.name)
		}
	}
	return nil
}

func checkMemory(o scaling.Adaptive, w Worker) error {
	if w.Memory == 0 && (o.MinimumMemory > 0 || o.MaximumMemory > 0) {
		return errors.New("cannot scale by memory because the workers have no memory limit; " +
			"set a limit or specify worker counts")
	}
	return nil
}

// ceilDiv returns a/b, rounded up.
func ceilDiv(a, b int64) int {
	n := a / b
	if a%b > 0 {
		n++
	}
	return int(min(n, noMaximum))
}

// String returns a description such as "4 threads and 2.00 GiB".
func (w Worker) String() string {
	text := units.Count(max(w.Threads, 1), "thread")
	if w.Memory > 0 {
		text += " and " + units.FormatBytes(w.Memory)
	}
	return text
}
