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

// input is a dependency's value when the run was prepared.
type input struct {
	key   wire.Key
	value any
}

// lostInputs are the inputs that could not be read. Several goroutines of a task may notice.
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

// diskRead is the time in which a run has read inputs from disk. Several goroutines may read.
type diskRead struct{ began, took atomic.Int64 } // nanoseconds

func (d *diskRead) add(began time.Time) {
	d.began.CompareAndSwap(0, began.UnixNano())
	d.took.Add(int64(time.Since(began)))
}

// report takes that time out of the run's own, as Dask's workers read before a task begins.
func (d *diskRead) report(done *state.Done) {
	began, took := d.began.Load(), d.took.Load()
	if began == 0 {
		return
	}
	start := float64(began) / 1e9
	done.DiskRead = &wire.StartStop{Action: "disk-read", Start: start, Stop: start + float64(took)/1e9}
	if done.DiskRead.Stop > done.Start { // functions of other programs begin after it anyway
		done.Start = min(done.Start+float64(took)/1e9, done.DiskRead.Stop, done.Stop)
	}
}

// maxScannedInputs is the number of inputs up to which looking at each is faster
// than a map.
const maxScannedInputs = 16

// inputFinder finds the inputs for one binding of the arguments. Arguments mostly come in
// the order of the dependencies, so it looks behind the last hit first. Several goroutines
// may bind arguments, each with a finder of its own.
type inputFinder struct {
	run       *Run
	next      int              // behind the last hit
	positions map[wire.Key]int // made when many arguments come in another order
}

// load returns the input with a key as a t.
func (f *inputFinder) load(key wire.Key, t reflect.Type) (any, error) {
	inputs := f.run.inputs
	if f.next >= len(inputs) || inputs[f.next].key != key {
		i := f.search(key)
		if i < 0 {
			return nil, fmt.Errorf("worker: task %s needs %s, which the scheduler did not name as a dependency", f.run.key, key)
		}
		f.next = i
	}
	in := &inputs[f.next]
	f.next++
	return f.run.loadInput(in, t)
}

// search returns the position of an input, or -1.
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

// loadInput returns an input as a t. A value on disk is read, and then the worker
// has it in memory for other tasks too, unless its file is mapped.
func (r *Run) loadInput(in *input, t reflect.Type) (any, error) {
	v, err := r.readInput(in)
	if err == nil {
		v, err = values.As(v, t)
	}
	return v, r.inputError(in, err)
}

// readInput returns the value of an input. One on disk is read.
func (r *Run) readInput(in *input) (any, error) {
	spilled, ok := in.value.(*spill.Value)
	if !ok {
		return in.value, nil
	}
	began := time.Now()
	v, err := spilled.Load()
	r.diskRead.add(began)
	if err != nil {
		if _, noRoom := errors.AsType[*sharedmemory.NoRoomError](err); !noRoom {
			r.lostInputs.add(spilled.Lost(in.key, err))
		}
		return nil, fmt.Errorf("worker: input %s of task %s: %w", in.key, r.key, err)
	}
	if !spilled.StaysOnDisk() {
		r.executor.settings.Post(&state.Unspilled{Key: in.key, From: spilled, Data: v})
	}
	return v, nil
}

// addUnreadableInputs notes the inputs on disk that cannot be read any more if the function has
// failed for that reason. Then they are computed again, and the task after them.
func (r *Run) addUnreadableInputs(err error) {
	if err == nil {
		return
	}
	// Programs in other languages cannot recover from a read error in mapped memory. A signal ends
	// them.
	death := DeathOf(err)
	if !errors.Is(err, sharedmemory.ErrUnreadable) && (death == nil || death.Signal != syscall.SIGBUS.String()) {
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

// inputError returns err. It notes when the input is lost with its program host, so that the
// task runs again with one from elsewhere.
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

// NumInputs is the number of dependencies.
func (r *Run) NumInputs() int { return len(r.inputs) }

// StoredInput returns the value of a dependency as the worker keeps it: here, on disk or in a
// program host.
func (r *Run) StoredInput(i int) any { return r.inputs[i].value }

// EncodeInput calls encode for a dependency. It reads the value before that if it is on disk.
func (r *Run) EncodeInput(i int, encode func(key wire.Key, value any) error) error {
	in := &r.inputs[i]
	value, err := r.readInput(in)
	if err == nil {
		err = encode(in.key, value)
	}
	return r.inputError(in, err)
}

// ReleaseInputs ends the use of inputs on disk and in program hosts.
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
