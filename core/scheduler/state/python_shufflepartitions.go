package state

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// The scheduler predicts which worker holds the data for an output task of a P2P
// shuffle. It cannot see which partition a task reads, but Dask's keys usually
// end with its index. A wrong prediction is harmless: the task asks to be moved.

// partitionWorkers maps the names of a run's output partitions to worker addresses. A name is the
// partition's index in JSON, such as "3" or "[0, 1]".
type partitionWorkers map[string]string

// parsePartitionWorkers decodes the assignment that a shuffle planner returned. It returns nil if the
// planner uses another format than the built-in ones.
func parsePartitionWorkers(encoded []byte) (w partitionWorkers) {
	if json.Unmarshal(encoded, &w) != nil {
		return nil
	}
	return w
}

// Of returns the address of the worker with the partition that key refers to, or "".
func (w partitionWorkers) Of(key wire.Key) string {
	n, rest, err := msgp.ReadArrayHeaderBytes([]byte(key))
	if err != nil || n < 2 || len(w) == 0 {
		return ""
	}
	rest, err = msgp.Skip(rest) // the name

	index := make([]string, n-1)
	for i := 0; i < len(index) && err == nil; i++ {
		var number int64
		number, rest, err = msgp.ReadInt64Bytes(rest)
		index[i] = strconv.FormatInt(number, 10)
	}

	if err != nil {
		return ""
	}

	name := strings.Join(index, ", ")
	if address, ok := w[name]; ok {
		return address
	}
	return w["["+name+"]"]
}

// slowShuffleInput is how long a task may take to send its shards before status mentions it.
const slowShuffleInput = time.Minute

// SlowShuffle describes the first worker that is slow to send its shards, if there is one. Dask workers
// give no other sign of a broken link.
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
