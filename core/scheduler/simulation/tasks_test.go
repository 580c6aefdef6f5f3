package simulation

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/worker"
)

// mix is the result of a node. It changes with the node's ID and with each input.
func mix(id int, inputs ...int) int {
	for _, x := range inputs {
		id = (id*1_000_003 + x) % 1_000_000_007
	}
	return id
}

// processOf returns the world and the process in which a task runs.
func processOf(ctx context.Context) (*world, *process) {
	w := current.Load()
	address := must(gdask.CurrentWorker(ctx)).Address()

	w.mu.Lock()
	defer w.mu.Unlock()
	return w, w.processes[address]
}

// takeEffect counts the start and end of a run in the model, unless its process has been killed.
func takeEffect(ctx context.Context, id int, d time.Duration) (int, error) {
	w, p := processOf(ctx)
	if !p.isDead.Load() {
		w.update(func(m *model) { m.starts[id]++ })
	}
	if withModel(w.checker, func(m *model) bool { return m.forbidden[id] }) {
		w.fail(guaranteeAdmission, "", "task %d runs although it was not admitted", id)
	}

	if err := wait.Sleep(ctx, d); err != nil {
		return 0, err
	}

	if !p.isDead.Load() {
		w.update(func(m *model) { m.finishes[id]++ })
	}
	return id, nil
}

const largeValueSize = 1 << 15

var errNotYet = errors.New("not yet")

var (
	node = gdask.Func[int]("node", func(ctx context.Context, id int, d time.Duration, inputs ...int) (int, error) {
		return mix(id, inputs...), wait.Sleep(ctx, d)
	})

	// stubborn ignores cancellation, as Python functions do.
	stubborn = gdask.Func[int]("stubborn", func(id int, d time.Duration, inputs ...int) int {
		sleep(d)
		return mix(id, inputs...)
	})

	effect = gdask.Func[int]("effect", takeEffect)

	flaky = gdask.Func[int]("flaky", func(id int) (int, error) {
		version := withModel(current.Load().checker, func(m *model) int { return m.versions[id] })
		if version == 0 {
			return 0, errNotYet
		}
		return version, nil
	})

	parent = gdask.Func[int]("parent", func(ctx context.Context, id int, d time.Duration) (int, error) {
		c, err := gdask.TaskClient(ctx)
		if err != nil {
			return 0, err
		}
		defer c.Close()

		return node.Do(ctx, c, id, d, 1)
	})

	large = gdask.Func[[]byte]("large", func(id int) []byte { return bytes.Repeat([]byte{byte(id)}, largeValueSize) })

	sumLarge = gdask.Func[int]("sum-large", func(ctx context.Context, values [][]byte) (sum int) {
		countSpilled(processOf(ctx))
		for _, value := range values {
			sum += int(value[0]) * bytes.Count(value, value[:1])
		}
		return sum
	})

	locked = gdask.Func[int]("locked", func(ctx context.Context, id int, d time.Duration) (int, error) {
		c, err := gdask.TaskClient(ctx)
		if err != nil {
			return 0, err
		}
		defer c.Close()

		lock := gdask.NewLock(c, "lock")
		if err := lock.Lock(ctx); err != nil {
			return 0, err
		}

		w, p := processOf(ctx)
		w.holdLock(ctx, p, d)
		return id, lock.Unlock(ctx)
	})

	newCounter = gdask.ActorFunc[*counter]("counter", func(ctx context.Context) *counter {
		w, p := processOf(ctx)
		a := &counter{id: w.newID(), world: w, process: p}
		w.history.addf("%s constructs actor %d", p.name, a.id)
		w.update(func(m *model) {
			m.actors[a] = true
			m.constructions[must(gdask.CurrentTask(ctx)).Key] = time.Now()
		})
		return a
	})

	// useCounter takes the result of the previous call only to follow it.
	useCounter = gdask.Func[[]int]("use", func(ctx context.Context, a gdask.Actor[*counter], id int, d time.Duration, _ []int) ([]int, error) {
		return gdask.Call[[]int](ctx, a, "Add", id, d).Result(ctx)
	})

	storedKeys = gdask.Func[[]string]("stored", func(ctx context.Context) (keys []string) {
		for _, k := range must(gdask.CurrentWorker(ctx)).Keys() {
			keys = append(keys, k.String())
		}
		return keys
	})
)

func countSpilled(w *world, p *process) {
	_ = filepath.WalkDir(filepath.Join(w.directory, p.name), func(_ string, file fs.DirEntry, err error) error {
		if err != nil || file.IsDir() {
			return nil //nolint:nilerr // spill files come and go
		}

		if info, err := file.Info(); err == nil && info.Size() > largeValueSize {
			w.count(func(s *totals) { s.spilled++ })
		}
		return nil
	})
}

// batchRuntime is the runtime of batches, since a command would run outside the bubble.
const batchRuntime = "effect"

type batchSpec struct {
	First    int           `json:"first"` // ID of the batch's first task
	Index    int           `json:"index"` // from 1
	Duration time.Duration `json:"duration"`
}

func runBatchTask(ctx context.Context, _ worker.Task, spec batchSpec) (int, error) {
	return takeEffect(ctx, spec.First+spec.Index-1, spec.Duration)
}

// A counter is an actor that remembers its calls.
type counter struct {
	id      int
	world   *world
	process *process
	calls   []int
}

// SizeBytes keeps the worker from measuring the world, which other goroutines modify.
func (*counter) SizeBytes() int64 { return 1000 }

// Add returns the IDs of all calls so far.
func (a *counter) Add(id int, d time.Duration) []int {
	sleep(d)
	a.calls = append(a.calls, id)
	return slices.Clone(a.calls)
}

func (a *counter) Close() error {
	a.world.update(func(m *model) { delete(m.actors, a) })
	return nil
}

type lockHolder struct {
	ctx     context.Context
	process *process
}

// isValid reports whether the holder may still rely on the lock.
func (h *lockHolder) isValid() bool { return h.ctx.Err() == nil && !h.process.isDead.Load() }

// holdLock checks that nobody else holds the lock, and keeps it for d.
func (w *world) holdLock(ctx context.Context, p *process, d time.Duration) {
	holder := &lockHolder{ctx, p}
	others := withModel(w.checker, func(m *model) []*lockHolder {
		defer func() { m.holders[holder] = true }()
		return slices.Collect(maps.Keys(m.holders))
	})
	defer w.update(func(m *model) { delete(m.holders, holder) })

	w.history.addf("%s holds the lock", p.name)
	if i := slices.IndexFunc(others, (*lockHolder).isValid); i >= 0 && holder.isValid() {
		w.fail(guaranteeLock, "lock", "%s and %s both hold the lock", others[i].process.name, p.name)
	}
	_ = wait.Sleep(ctx, d)
}
