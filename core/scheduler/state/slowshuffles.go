package state

import (
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/status"
)

// slowShuffleInput is how long a task may take to send its shards before status mentions it.
const slowShuffleInput = time.Minute

// SlowShuffle describes the first worker that is slow to send its shards, if there is one. Dask workers and workers from
// earlier releases give no other sign of a broken link.
func (m *Machine) SlowShuffle() []status.Reason {
	for _, id := range slices.Sorted(maps.Keys(m.shuffles.active)) {
		barrier := m.shuffles.active[id].barrier
		isSlowInput := func(r KeyDuration) bool {
			if seconds(r.Seconds) < slowShuffleInput {
				return false
			}

			t := m.tasks.Get(r.Key)
			return t != nil && slices.ContainsFunc(t.dependents, func(e edge) bool { return e.task == barrier })
		}

		for _, w := range m.workers.list {
			if slices.ContainsFunc(w.executing, isSlowInput) {
				r := status.NewReason("slow-shuffle", status.Slow, "worker %v has spent over a minute on one input of shuffle %v",
					status.WorkerPart(w.registration.Name, w.address), id)
				return []status.Reason{r.WithAdvice("If the shuffle has stopped, check that this worker can reach all others.")}
			}
		}
	}
	return nil
}
