package simulate

import (
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// oracle tracks every task ever submitted, along with its correct result.
type oracle struct {
	tasks map[wire.Key]*taskModel
	list  []*taskModel
}

// taskModel describes a task, its correct result and the ways in which it may fail. A key
// always refers to the same task.
type taskModel struct {
	key     wire.Key
	name    string
	deps    []*taskModel
	task    wire.TaskDef
	program program
	value   uint64 // the correct result
	nbytes  int64

	binding       string        // of the client that submitted it first
	transferTime  time.Duration // added to each transfer of its result
	hidesChildren bool          // it does not tell the scheduler that it is their parent

	mayFail         bool // the task or one of its inputs may fail
	unsendable      bool // the value cannot be sent to other workers
	cancelledForAll bool // cancelled for all clients, including by a restart
	borrowed        bool // wanted by another client that holds none of its inputs
	attempts        int  // number of runs started
	deaths          int  // number of workers that died while running it
	excused         int  // number of workers that ran out of memory while processing it
	children        []*taskModel
}

// program describes what a task does when it runs.
type program struct {
	behavior behavior
	times    int // number of runs after which the behavior changes
	duration time.Duration
}

type behavior uint8

const (
	succeeds    behavior = iota
	fails                // always fails
	flaky                // fails a few times, then succeeds
	reschedules          // reschedules a few times, then succeeds
	secedes              // gives up its slot
	rejoins              // gives up its slot and reacquires one before finishing
	submits              // gives up its slot, submits tasks and waits for them
	killsWorker          // kills its worker a few times, then succeeds
	failsLater           // succeeds a few times, then always fails
	needsRoom            // runs out of memory unless it runs alone
	tooLarge             // always runs out of memory
)

func newOracle() *oracle { return &oracle{tasks: map[wire.Key]*taskModel{}} }

// add completes the model of a task whose inputs are already set.
func (o *oracle) add(model *taskModel) {
	model.key = wire.StrKey(model.name)
	model.value = hashKey(model.key)

	for _, in := range model.deps {
		model.value += scramble(in.value)
		model.mayFail = model.mayFail || in.mayFail || in.unsendable
	}

	model.value = scramble(model.value)
	o.tasks[model.key] = model
	o.list = append(o.list, model)
}

// model returns the model of a task. The scheduler chooses the keys of a batch's attempts, so
// their models are created on first use.
func (o *oracle) model(k wire.Key) *taskModel {
	if o.tasks[k] == nil && isBatchKey(k) {
		duration := time.Duration(hashKey(k)%400) * time.Millisecond
		o.tasks[k] = &taskModel{key: k, name: k.String(), value: compute(k, nil), program: program{duration: duration}}
	}
	return o.tasks[k]
}

// hashKey returns a deterministic hash of k.
func hashKey(k wire.Key) uint64 {
	h := uint64(0xcbf29ce484222325)
	for i := range len(k) {
		h = (h ^ uint64(k[i])) * 0x100000001b3
	}
	return h
}

// scramble mixes the bits of x.
func scramble(x uint64) uint64 {
	x ^= x >> 31
	x *= 0x9e3779b97f4a7c15
	return x ^ x>>29
}

// compute returns a task's value. The result is independent of the order of the inputs.
func compute(k wire.Key, inputs []uint64) uint64 {
	v := hashKey(k)
	for _, in := range inputs {
		v += scramble(in)
	}
	return scramble(v)
}

// anyAncestor reports whether f is true for the task or any of its transitive dependencies.
func (model *taskModel) anyAncestor(f func(*taskModel) bool) bool {
	seen := map[*taskModel]bool{}
	open := []*taskModel{model}
	for len(open) > 0 {
		x := open[len(open)-1]
		open = open[:len(open)-1]
		if seen[x] {
			continue
		}
		seen[x] = true

		if f(x) {
			return true
		}
		open = append(open, x.deps...)
	}

	return false
}
