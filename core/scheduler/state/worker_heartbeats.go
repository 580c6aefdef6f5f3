package state

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/wire"
)

// This file handles heartbeats, and decides which ticks are sweeps. A sweep is a tick that visits every worker.

// HeartbeatInterval returns the seconds between a worker's heartbeats in a cluster of n workers. As in
// Dask, the scheduler receives at most 200 per second.
func HeartbeatInterval(n int) float64 {
	switch {
	case n <= 10:
		return 0.5
	case n < 50:
		return 1
	case n < 200:
		return 2
	}
	return float64(n)/200 + 1
}

// maxSweptPerTick is the size of the largest cluster whose workers are all visited on every tick.
const maxSweptPerTick = 250

// SweepInterval returns the shortest time between two sweeps of n workers. Visiting them more often would show little,
// since their heartbeats are many seconds apart.
func SweepInterval(n int) time.Duration {
	if n <= maxSweptPerTick {
		return 0
	}
	return 900 * time.Millisecond // every fourth tick, even if that is slightly early
}

// isSweepDue reports whether the current tick visits all workers, and records the time if so.
func (m *Machine) isSweepDue() bool {
	ix := &m.workers
	if m.event.now.Sub(ix.lastSweep).Abs() < SweepInterval(len(ix.list)) {
		return false
	}

	ix.lastSweep = m.event.now
	return true
}

// heartbeatAt returns when w's latest heartbeat arrived. What a heartbeat says is no evidence of anything later.
func (s *shared) heartbeatAt(w *worker) clock.Time { return s.clock.At(w.lastHeartbeat) }

// Heartbeat carries a worker's metrics and the tasks it is executing.
type Heartbeat struct {
	Address   string
	Metrics   wire.Metrics
	Executing []KeyDuration
}

// KeyDuration holds the time that a task has been running, in seconds.
type KeyDuration struct {
	Key     wire.Key
	Seconds float64
}

func (e Heartbeat) apply(m *Machine) {
	w := m.workers.byAddress[e.Address]
	if w == nil {
		return
	}

	m.addHeartbeat(w, &e)
	w.metrics = e.Metrics
	w.lastSeen = m.event.now
	w.lastHeartbeat = m.event.wall
	w.executing = e.Executing
	w.heartbeatInterval = seconds(HeartbeatInterval(len(m.workers.list)))
	w.silentPython = isPythonSilent(&w.metrics)
	m.recordUnmanagedMemory(w)
	m.workers.totals.update(w)
	m.workers.updateBandwidth(e.Metrics.Bandwidth)

	for _, d := range e.Executing {
		t := m.tasks.Get(d.Key)

		// The task may have been released or reassigned after the worker listed it.
		if t == nil || t.processingOn != w {
			continue
		}

		if d.Seconds >= 0 && d.Seconds < maxSeconds {
			t.set(flagStarted)
			t.markStarted(m.event.wall.Add(-time.Duration(d.Seconds * float64(time.Second))))
		}
		if d.Seconds > 0 && d.Seconds < maxSeconds {
			t.set(flagRunning)
		}

		t.prefix.recordRunning(d.Seconds)
		m.placement.updateExpectedTime(t)

		// Raise the estimate for a task that is running longer than expected.
		if !t.is(flagSeceded) && t.threadSeconds(d.Seconds) > t.expected.seconds() && d.Seconds < maxSeconds {
			m.placement.setExpected(t, expectedTime{compute: float32(2 * t.threadSeconds(d.Seconds))})
			m.placement.updateAvailability(w)
		}
	}
}

// maxBandwidth is the largest bandwidth accepted as plausible, in bytes per second.
const maxBandwidth = 1e15

// updateBandwidth folds a worker's measurement into the mean bandwidth, weighting all
// workers equally. Workers with no measurement report 0, which is ignored.
func (ix *workerIndex) updateBandwidth(measured float64) {
	if measured >= 1 && measured <= maxBandwidth {
		ix.bandwidth += (measured - ix.bandwidth) / float64(len(ix.list))
	}
}
