package simulate

import (
	"fmt"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	broadcastSize = 1 << 20
	broadcastStep = 500 * time.Millisecond // for one transfer of the result
	broadcastRest = 5 * time.Second        // between rounds, in which the memory manager drops the copies
)

// defineSimpleTask defines a task that succeeds. It prefers the given workers, if any.
func (w *World) defineSimpleTask(prefix, runtime string, duration time.Duration, workers []string, deps ...*taskModel) *taskModel {
	model := &taskModel{name: fmt.Sprint(prefix, "-", len(w.oracle.list)), deps: deps, nbytes: 8, program: program{duration: duration}}
	w.oracle.add(model)
	model.task = wire.TaskDef{
		Key:          model.key,
		RunSpec:      wire.StringOpaque("x"),
		Runtime:      runtime,
		Dependencies: keysOf(deps),
		Workers:      workers,
		AllowOther:   len(workers) > 0,
	}
	return model
}

func (w *World) defineBroadcast() *taskModel {
	model := w.defineSimpleTask("weights", goRuntime, 0, nil)
	model.nbytes = broadcastSize
	model.transferTime = broadcastStep
	return model
}

// broadcast submits a task for each worker that needs the large result, and returns their futures.
func (c *client) broadcast(large *taskModel) (futures []*future) {
	w := c.world
	graph := []*taskModel{large}
	for _, n := range w.workers {
		if !n.dead {
			graph = append(graph, w.defineSimpleTask("step", goRuntime, time.Millisecond, []string{n.clusterName}, large))
		}
	}

	c.submit(graph, graph, "")
	for _, model := range graph[1:] {
		futures = append(futures, c.futures[model.key])
	}
	return futures
}

// planBroadcasts makes all workers need the same result again and again, as a training loop does.
func (w *World) planBroadcasts() {
	large := w.defineBroadcast()
	for at := time.Second; at < w.Span; at += w.between(time.Second, 2*broadcastRest) {
		w.after(at, func() {
			c := w.currentClient(w.clients[0])
			c.post(func() { c.broadcast(large) })
		})
	}
}

func TestBroadcast_StaysFastWhenRepeated(t *testing.T) {
	const workers, maxSteps = 40, 5

	for _, kept := range []int{1, 2} {
		t.Run(fmt.Sprint(kept, " copies remain"), func(t *testing.T) {
			w := newScriptedWorld(t, workers, 1)
			c := w.connect("")
			large := w.defineBroadcast()
			c.submit([]*taskModel{large}, []*taskModel{large}, "")
			w.run(time.Second)
			w.scheduler.startOperation(func(id int64) state.Event {
				return state.Replicate{ID: id, Keys: []wire.Key{large.key}, N: kept, Timeout: time.Minute}
			}, func(state.OperationResult) {})

			for round := range 6 {
				w.run(broadcastRest)
				if holders := w.scheduler.machine.WhoHas([]wire.Key{large.key})[0].Addresses; len(holders) != kept {
					t.Fatalf("round %d begins with %d copies, want %d", round, len(holders), kept)
				}

				start := w.now
				for _, f := range c.broadcast(large) {
					w.runUntil(time.Minute, f.isDone)
				}
				if steps := int((w.now - start) / broadcastStep); steps > maxSteps {
					t.Errorf("round %d took %d steps, want at most %d", round, steps, maxSteps)
				}
			}
		})
	}
}
