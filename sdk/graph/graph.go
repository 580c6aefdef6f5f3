// Package graph defines the interface for graph readers. A graph reader converts a graph
// that the scheduler cannot decode, such as a pickle from a Python client, into tasks.
package graph

import (
	"context"

	"github.com/gdask/gdask/sdk/wire"
)

// A Reader decodes graphs submitted by clients written in another language.
//
// For each such graph:
//
//  1. The scheduler calls Read and continues with other work.
//  2. If Read returns tasks, the scheduler adds them as if the client had sent them
//     directly.
//  3. If Read returns an error, the client's futures for the graph fail with that error.
type Reader interface {
	// Read returns the tasks in g, with their dependencies, annotations and order. It may
	// be called concurrently. If the graph itself is invalid, the error is an *Error.
	Read(ctx context.Context, g *wire.UpdateGraph) ([]wire.TaskDef, error)
}

// An Error reports that a graph could not be read. It carries the exception that the
// client's futures will raise.
type Error struct {
	// Text is the exception's class and message.
	Text string

	// Exception and Traceback are pickled. Traceback may be empty.
	Exception, Traceback []byte

	// TracebackText is the formatted traceback.
	TracebackText string
}

// Error implements error.
func (e *Error) Error() string { return "cannot read graph: " + e.Text }

// ShufflePlanner is implemented by Readers that also plan P2P shuffles of dataframes and
// arrays. A shuffle is described by the run spec of its barrier task, which the scheduler
// cannot decode.
type ShufflePlanner interface {
	// NewShuffleRun assigns output partitions to workers.
	NewShuffleRun(ctx context.Context, r *ShuffleRequest) (*ShuffleRun, error)
}

// A ShuffleRequest describes a shuffle run that is about to start.
type ShuffleRequest struct {
	RunID          int64
	BarrierRunSpec wire.Opaque

	// Workers lists the addresses of the workers that can receive output partitions.
	Workers []string

	// PartitionWorkers holds the assignments of other runs that have the same output
	// tasks, so that each partition is assigned to the same worker.
	PartitionWorkers [][]byte
}

// A ShuffleRun is the response to a ShuffleRequest.
type ShuffleRun struct {
	RunSpec          wire.Opaque // used by workers to start their part of the shuffle
	PartitionWorkers []byte      // partition assignments; opaque except to the reader
	OutputWorkers    []string    // workers that receive partitions
}
