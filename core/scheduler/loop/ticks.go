package loop

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
)

// RunTicks checks timeouts periodically until the scheduler closes.
func (l *Loop) RunTicks() {
	t := time.NewTicker(session.TickInterval)
	defer t.Stop()

	for {
		select {
		case <-l.ctx.Done():
			return
		case <-l.backlogCheck.C:
			l.Push(state.CheckBacklogs{})
		case <-t.C:
			// Wait for the loop, so that ticks do not pile up while it is busy.
			if l.Do(l.ctx, l.tick) != nil {
				return
			}
		}
	}
}

func (l *Loop) tick() {
	now := l.session.Now()
	l.stats.updateSaturation(now)
	l.session.Tick()

	// It falls slowly when the cluster shrinks, since workers learn of a change only with their next heartbeat.
	heartbeat := session.WorkerHeartbeat(l.session.NumWorkers())
	floor := l.heartbeatInterval.Load() - int64(session.TickInterval/10)
	l.heartbeatInterval.Store(max(int64(heartbeat*float64(time.Second)), floor))

	for k := range l.clientConns() {
		if !k.client.GDask {
			k.awaitReader(l.session.Silence(k.client))
		}
	}

	l.dropIdleParts(now)
	l.topics.removeExpired(now)
	l.logDueFailures()
}
