package usercode

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"slices"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/graph"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/wire"
)

// positionBits is the base 2 logarithm of SCALE in gdask/_adapter/shuffleplan.py.
const positionBits = 40

// clientPlan is the description of a shuffle that gdask.Client adds to the header of the
// barrier's run spec. It lets the scheduler start the shuffle without Python, and
// therefore without the modules that the shuffled data's types come from.
type clientPlan struct {
	run        []byte   // pickled ShuffleRunSpec, without a run ID or workers
	partitions []byte   // pickled list of the output partitions
	names      []string // identifies each partition across shuffles
	positions  []uint64 // index of each partition's worker if there were 1<<positionBits workers
}

// plannerFor returns the client's plan if the barrier has one, or else the graph reader.
func plannerFor(barrier wire.Opaque, reader graph.Reader) (graph.ShufflePlanner, error) {
	if len(barrier.Frames) > 0 {
		if field, ok := (wire.Opaque{Raw: barrier.Frames[0]}).Field("gdask-shuffle"); ok {
			plan, err := parsePlan(field)
			if err != nil {
				return nil, fmt.Errorf("invalid shuffle plan from the client: %w", err)
			}
			return plan, nil
		}
	}

	if planner, ok := reader.(graph.ShufflePlanner); ok {
		return planner, nil
	}

	return nil, errors.New("P2P shuffles from Dask's client require a graph reader; use gdask.Client, or install Python 3 " +
		"with dask and distributed on the scheduler's host and set `graph: python`")
}

func parsePlan(o wire.Opaque) (*clientPlan, error) {
	fields, err := message.SplitMap(o)
	if err != nil {
		return nil, err
	}

	names, namesErr := message.Elements(fields["names"])
	positions, positionsErr := message.Elements(fields["positions"])
	if err := errors.Join(namesErr, positionsErr); err != nil {
		return nil, err
	}
	if len(names) != len(positions) {
		return nil, fmt.Errorf("%d partitions have %d positions", len(names), len(positions))
	}

	p := &clientPlan{run: []byte(message.Text(fields["run"])), partitions: []byte(message.Text(fields["partitions"]))}
	for i, name := range names {
		position, _, err := msgp.ReadUint64Bytes(positions[i].Raw)
		if err != nil || position>>positionBits != 0 {
			return nil, fmt.Errorf("the position of partition %s is not an integer below 2^%d",
				message.Text(name), positionBits)
		}
		p.names = append(p.names, message.Text(name))
		p.positions = append(p.positions, position)
	}

	return p, nil
}

// NewShuffleRun implements [graph.ShufflePlanner]. Its PartitionWorkers is a JSON object,
// like the Python graph reader's, so that the two sides of a join can use different planners.
func (p *clientPlan) NewShuffleRun(_ context.Context, r *graph.ShuffleRequest) (*graph.ShuffleRun, error) {
	known := map[string]string{}
	for _, other := range r.PartitionWorkers {
		if err := json.Unmarshal(other, &known); err != nil {
			return nil, fmt.Errorf("reading the partitions of a related shuffle: %w", err)
		}
	}

	workers := make([]string, len(p.names))
	byName := make(map[string]string, len(p.names))
	for i, name := range p.names {
		workers[i] = known[name]
		if workers[i] == "" {
			workers[i] = r.Workers[workerIndex(p.positions[i], len(r.Workers))]
		}
		byName[name] = workers[i]
	}

	partitionWorkers, err := json.Marshal(byName)
	if err != nil {
		return nil, err
	}

	run := pickle.Load(p.run).WithAttributes(map[string]pickle.Value{
		"run_id":     pickle.Int(int(r.RunID)),
		"worker_for": pickle.Call("builtins", "dict", pickle.Call("builtins", "zip", pickle.Load(p.partitions), pickle.List(workers))),
	})
	return &graph.ShuffleRun{
		RunSpec:          pickledPart(run.Bytes()),
		PartitionWorkers: partitionWorkers,
		OutputWorkers:    slices.Compact(slices.Sorted(maps.Values(byName))),
	}, nil
}

// workerIndex scales a position to n workers. Positions were rounded down, so it uses the
// next one: a partition exactly on the boundary belongs to the later worker, as in Dask.
func workerIndex(position uint64, n int) int {
	high, low := bits.Mul64(position+1, uint64(n))
	return min(int(high<<(64-positionBits)|low>>positionBits), n-1)
}

// pickledPart returns a message field that Dask unpickles on receipt.
func pickledPart(pickled []byte) wire.Opaque {
	header := msgp.AppendMapHeader(nil, 2)
	header = msgp.AppendBytes(msgp.AppendString(header, "pickled-obj"), pickled)
	header = msgp.AppendInt(msgp.AppendString(header, "num-sub-frames"), 0)
	placeholder := msgp.AppendInt(msgp.AppendString(msgp.AppendMapHeader(nil, 1), "__Pickled__"), 0)
	return wire.Opaque{Raw: placeholder, Frames: [][]byte{header}}
}
