package state

import (
	"math"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// Pipelining sends short tasks to a worker beyond its slots, so that its threads do not wait for a round trip to the
// scheduler between tasks. This file sets the limits, and finds the assigned tasks that should not count against them.

// pipelineScale returns how many times Config.PipelineDuration applies to t. Workers exchange commands and Python tasks
// with other processes in groups of several milliseconds, and the next group must be there when one finishes.
func (t *task) pipelineScale() float64 {
	switch {
	case t.item() != nil:
		return 20
	case t.restrictions.runtime == pythonRuntime:
		return 10
	}
	return 1
}

// maxScaledBytes is the expected size of a thread's pipelined results up to which pipelineScale applies. Larger results
// cost more in memory than their messages do in time.
const maxScaledBytes = 1 << 20

// maxPipelinedSeconds returns the longest mean duration for which tasks are pipelined.
func (p *placement) maxPipelinedSeconds(t *task) float64 {
	return p.config.PipelineDuration.Seconds() / 2 * t.pipelineScale()
}

// maxTransferRatio is the allowed ratio of transfer time to compute time in a worker's
// pipeline. Transfers overlap with other tasks, and the more inputs a worker knows about,
// the more it can fetch in one request.
const maxTransferRatio = 32

// pipelineCost returns a task's contribution to a worker's pipeline, in seconds. The cost
// is capped at PipelineDuration for each of its threads.
func (p *placement) pipelineCost(t *task, e expectedTime) float64 {
	return math.Min(float64(e.compute)/t.pipelineScale()+float64(e.transfer)/maxTransferRatio,
		t.threadSeconds(p.config.PipelineDuration.Seconds()))
}

// canPipeline reports whether t can be sent ahead of time because tasks with its prefix
// are known to be short.
func (p *placement) canPipeline(t *task) bool {
	stats := t.prefix
	return p.config.PipelineDuration > 0 && stats.samples > 0 && stats.meanDuration <= p.maxPipelinedSeconds(t)
}

// hasPipelineRoom reports whether a worker with no free slot can accept pipelined tasks.
func (p *placement) hasPipelineRoom(w *worker) bool {
	n := float64(w.nthreads)
	return p.config.PipelineDuration > 0 && w.usedSlots() < w.nthreads*p.config.PipelineTasks &&
		w.pipelinedSeconds < n*p.config.PipelineDuration.Seconds()
}

// fitsPipeline reports whether t can be pipelined to w. The pipeline is limited by total
// work, by expected result size, and by the number of short runs observed so far, so a
// new task prefix ramps up slowly.
//
// Users of Dask workers expect worker-saturation to bound the number of intermediate
// results in memory, so tasks with dependents are never pipelined to those workers. The
// same applies to Python tasks on other workers when worker-saturation is 1 or less.
func (p *placement) fitsPipeline(w *worker, t *task, n, slots int) bool {
	stats := t.prefix
	if len(t.dependents) > 0 {
		isStrictPython := p.config.WorkerSaturation <= 1 && t.restrictions.runtime == pythonRuntime
		if w.isDaskWorker() || isStrictPython || w.isLargeValue(int64(stats.meanBytes)) {
			return false
		}
	}

	// Each short run that has finished allows one more task beyond the slots.
	if !p.hasPipelineRoom(w) || n >= slots+stats.samples {
		return false
	}

	resultBytes := float64(n+1) * stats.meanBytes
	work := w.pipelinedSeconds + stats.meanDuration/t.pipelineScale()
	maxWork := float64(w.nthreads) * p.config.PipelineDuration.Seconds()

	formsGroups := !w.isDaskWorker() && resultBytes <= float64(w.nthreads)*maxScaledBytes
	if !formsGroups && t.pipelineScale() > 1 {
		work = max(work, float64(n+1)*stats.meanDuration)
	}
	return resultBytes <= float64(p.config.PipelineBytes) && work <= maxWork
}

// A Python process cannot serve results while one of its tasks holds the GIL. Tasks on
// other workers that wait for those results would quickly fill every slot, so they do not
// count against slots while they are stalled.

// minPythonSilence is longer than typical pandas calls hold the GIL. A lower value would
// assign extra tasks too eagerly, which costs memory.
const minPythonSilence = 3 * time.Second

// isPythonSilent reports whether a heartbeat says that a task has held the GIL for at least minPythonSilence.
func isPythonSilent(metrics *wire.Metrics) bool {
	text := metrics.ExtraText(wire.SilentPython)
	if text == "" {
		return false
	}
	silence, err := time.ParseDuration(text)
	return err == nil && silence >= minPythonSilence
}

// findStalledTasks recomputes worker.stalled for every worker.
func (p *placement) findStalledTasks() {
	anySilent := false
	for _, w := range p.workers.list {
		anySilent = anySilent || w.silentPython
	}

	for _, w := range p.workers.list {
		if !anySilent && w.stalled == nil {
			continue
		}

		w.stalled = nil

		if anySilent && !w.silentPython {
			w.stalled = map[*task]bool{}
			for _, t := range w.processing {
				if !t.is(flagSeceded) && t.silentHolder() != nil {
					w.stalled[t] = true
				}
			}
		}
		p.updateAvailability(w)
	}
}

// silentHolder looks for an input of t that is held only by unresponsive Python
// processes. It returns one of the holders, or nil if there is no such input.
func (t *task) silentHolder() *worker {
	for i := range t.dependencies {
		holders := &t.dependencies[i].task.whoHas
		silent := 0
		for silent < holders.len() && holders.at(silent).silentPython {
			silent++
		}

		if silent > 0 && silent == holders.len() {
			return holders.at(0)
		}
	}
	return nil
}
