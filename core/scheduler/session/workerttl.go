package session

import (
	"fmt"
	"time"
)

// maxShortHeartbeat is the longest heartbeat interval in clusters of up to 200 workers.
const maxShortHeartbeat = 2 * time.Second

// workerTTL returns how long a worker may be unresponsive. Zero means no limit.
func (s *Session) workerTTL(gdask bool) time.Duration {
	if gdask && s.config.GDaskWorkerTTL != 0 {
		return max(0, s.config.GDaskWorkerTTL)
	}
	if s.config.State.WorkerTTL <= 0 {
		return 0
	}

	tenHeartbeats := 10 * seconds(WorkerHeartbeat(len(s.workers)))
	return max(s.config.State.WorkerTTL, tenHeartbeats)
}

// ttlOf is like workerTTL, but lets a worker in a large cluster miss two of the heartbeats that it was asked for,
// even if the cluster has shrunk since.
func (s *Session) ttlOf(w *Worker) time.Duration {
	ttl := s.workerTTL(w.GDask)
	if ttl > 0 && w.heartbeat > maxShortHeartbeat {
		return max(ttl, 3*w.heartbeat)
	}
	return ttl
}

// expireWorkers removes the workers that have sent no message of any type within their TTL. It reports
// whether it has left some for the next tick.
func (s *Session) expireWorkers() (more bool) {
	var expired []*Worker
	for _, w := range s.ordered {
		ttl := s.ttlOf(w)
		silent := s.Silence(w)
		if ttl > 0 && silent > ttl && len(expired) < maxExpiredPerTick {
			w.expiry = fmt.Sprintf("no messages were received for %v, exceeding worker-ttl (%v)",
				silent.Round(time.Second), ttl)
			expired = append(expired, w)
		}
	}

	for _, w := range expired {
		s.RemoveWorker(w, w.expiry)
		s.driver.Notify(WorkerExpired{w})
	}
	return len(expired) == maxExpiredPerTick
}
