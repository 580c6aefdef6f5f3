package session

import (
	"fmt"
	"slices"
	"time"
)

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

// expireWorkers removes the workers that have sent no message of any type within their TTL.
func (s *Session) expireWorkers() {
	var expired []*Worker
	for _, w := range s.workers {
		ttl := s.workerTTL(w.GDask)
		silent := s.now.Sub(w.LastSeen())
		if ttl > 0 && silent > ttl {
			w.expiry = fmt.Sprintf("no messages were received for %v, exceeding worker-ttl (%v)",
				silent.Round(time.Second), ttl)
			expired = append(expired, w)
		}
	}

	slices.SortFunc(expired, compareWorkers)
	for _, w := range expired {
		s.RemoveWorker(w, w.expiry)
		s.driver.Notify(WorkerExpired{w})
	}
}
