package state

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/tinylib/msgp/msgp"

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
