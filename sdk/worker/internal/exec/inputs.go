package exec

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/spill"
	"github.com/gdask/gdask/sdk/worker/internal/values"
	"github.com/gdask/gdask/sdk/worker/state"
)

// input holds a dependency's value as of the time the run was prepared.
type input struct {
	key   wire.Key
	value any
}

// lostInputs collects the inputs that could not be read. It is safe for concurrent use by
// a task's goroutines.
type lostInputs struct {
	mu   sync.Mutex
	lost []state.Lost
}

func (l *lostInputs) add(lost state.Lost) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lost = append(l.lost, lost)
}

func (l *lostInputs) get() []state.Lost {
	if l == nil {
		return nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lost
}

// diskRead accumulates the time a run spends reading spilled inputs. It is safe for
// concurrent use.
type diskRead struct {
	startTime atomic.Int64 // Unix nanoseconds
	took      atomic.Int64 // nanoseconds
}

func (d *diskRead) add(start time.Time) {
	d.startTime.CompareAndSwap(0, start.UnixNano())
	d.took.Add(int64(time.Since(start)))
}

// report moves the read time out of the run's compute time, to match Dask, which unspills
// inputs before a task starts.
func (d *diskRead) report(done *state.Done) {
	startNanos := d.startTime.Load()
	tookNanos := d.took.Load()
	if startNanos == 0 {
		return
	}

	start := float64(startNanos) / 1e9
	took := float64(tookNanos) / 1e9
	done.DiskRead = &wire.StartStop{Action: "disk-read", Start: start, Stop: start + took}

	// In a program host, the function starts after the read, so there is nothing to move.
	if done.DiskRead.Stop > done.Start {
		done.Start = min(done.Start+took, done.DiskRead.Stop, done.Stop)
	}
}

// maxScannedInputs is the largest number of inputs for which a linear scan is faster than a map.
const maxScannedInputs = 16

// inputFinder looks up inputs while binding arguments. Arguments usually follow
// dependency order, so it first checks the input after the previous match. Goroutines
// that bind arguments concurrently each use their own finder.
type inputFinder struct {
	run       *Run
	next      int              // index after the previous match
	positions map[wire.Key]int // built lazily if many arguments are out of order

	// isPrivate is set for a function that needs its own arguments, and cleared by the first input that others can see.
	isPrivate bool
}

// load returns the input for key, converted to type t.
func (f *inputFinder) load(key wire.Key, t reflect.Type) (any, error) {
	inputs := f.run.inputs
	if f.next >= len(inputs) || inputs[f.next].key != key {
		i := f.search(key)
		if i < 0 {
			return nil, fmt.Errorf("worker: task %s requires %s, which the scheduler did not list as a dependency",
				f.run.key, key)
		}
		f.next = i
	}

	in := &inputs[f.next]
	f.next++

	if encoded, ok := in.value.(*values.Encoded); ok && f.isPrivate {
		if v, ok, err := encoded.Take(t); ok {
			return v, err
		}
	}

	f.isPrivate = false
	return f.run.loadInput(in, t)
}

// search returns the index of the input for key, or -1.
func (f *inputFinder) search(key wire.Key) int {
	inputs := f.run.inputs
	if len(inputs) <= maxScannedInputs {
		return slices.IndexFunc(inputs, func(in input) bool { return in.key == key })
	}

	if f.positions == nil {
		f.positions = make(map[wire.Key]int, len(inputs))
		for i := range inputs {
			f.positions[inputs[i].key] = i
		}
	}

	if i, ok := f.positions[key]; ok {
		return i
	}
	return -1
}

// loadInput returns an input converted to type t. A spilled value is read back and stays
// in memory for other tasks, unless its file is memory-mapped.
func (r *Run) loadInput(in *input, t reflect.Type) (any, error) {
	v, err := r.readInput(in)
	if err == nil {
		v, err = values.As(v, t)
	}
	return v, r.inputError(in, err)
}

// readInput returns an input's value, reading it from disk if necessary.
func (r *Run) readInput(in *input) (any, error) {
	spilled, ok := in.value.(*spill.Value)
	if !ok {
		return in.value, nil
	}

	start := time.Now()
	v, err := spilled.Load()
	r.diskRead.add(start)
	if err != nil {
		if _, noRoom := errors.AsType[*sharedmemory.NoRoomError](err); !noRoom {
			r.lostInputs.add(spilled.Lost(in.key, err))
		}
		return nil, fmt.Errorf("worker: input %s of task %s: %w", in.key, r.key, err)
	}

	if _, movable := v.(*values.Movable); !movable && !spilled.StaysOnDisk() { // Load reports a Movable itself
		r.executor.settings.Post(&state.Unspilled{Key: in.key, From: spilled, Data: v})
	}
	return v, nil
}

// EachMovableInput calls f for each input that has yet to move to the Python process, first
// reading it from disk if necessary. It skips unreadable inputs, which EncodeInput reports.
func (r *Run) EachMovableInput(f func(key wire.Key, v *values.Movable)) {
	for i := range r.inputs {
		value := r.inputs[i].value
		if spilled, ok := value.(*spill.Value); ok {
			start := time.Now()
			value, _ = spilled.Load()
			r.diskRead.add(start)
		}

		if v, ok := value.(*values.Movable); ok && v.Object() == nil {
			f(r.inputs[i].key, v)
		}
	}
}

// addUnreadableInputs marks unreadable spilled inputs as lost if they caused err. They
// are then recomputed and the task runs again.
func (r *Run) addUnreadableInputs(err error) {
	if err == nil {
		return
	}

	// Programs in other languages cannot recover from a fault in mapped memory and are
	// killed by a signal.
	death := DeathOf(err)
	faulted := death != nil && death.Signal == syscall.SIGBUS.String()
	if !errors.Is(err, sharedmemory.ErrUnreadable) && !faulted {
		return
	}

	for i := range r.inputs {
		if v, ok := r.inputs[i].value.(*spill.Value); ok {
			if err := v.Check(); err != nil {
				r.lostInputs.add(v.Lost(r.inputs[i].key, err))
			}
		}
	}
}

// inputError records the input as lost if its program host is gone, so that the task
// reruns with another replica. It returns err.
func (r *Run) inputError(in *input, err error) error {
	if err == nil {
		return nil
	}
	if hosted, ok := in.value.(values.Hosted); ok && hosted.Lost() != nil {
		r.lostInputs.add(state.Lost{Key: in.key, From: hosted})
		return fmt.Errorf("worker: input %s of task %s: %w", in.key, r.key, err)
	}
	return err
}

// NumInputs returns the number of dependencies.
func (r *Run) NumInputs() int { return len(r.inputs) }

// InputKey returns the key of the i'th dependency.
func (r *Run) InputKey(i int) wire.Key { return r.inputs[i].key }

// StoredInput returns the i'th dependency in its stored form, which may be in memory, on
// disk or in a program host.
func (r *Run) StoredInput(i int) any { return r.inputs[i].value }

// EncodeInput calls encode on the i'th dependency, first reading it from disk if necessary.
func (r *Run) EncodeInput(i int, encode func(key wire.Key, value any) error) error {
	in := &r.inputs[i]
	value, err := r.readInput(in)
	if err == nil {
		err = encode(in.key, value)
	}
	return r.inputError(in, err)
}

// ReleaseInputs releases the run's references to inputs on disk and in program hosts.
func (r *Run) ReleaseInputs() {
	if r.lostInputs == nil {
		return
	}

	for i := range r.inputs {
		if v, ok := r.inputs[i].value.(values.Retained); ok {
			v.Release()
		}
	}
}
