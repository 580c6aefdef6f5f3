package graphplugin

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	sdkgraph "github.com/gdask/gdask/sdk/graph"
	graphv1 "github.com/gdask/gdask/sdk/proto/gdask/graph/v1"
	"github.com/gdask/gdask/sdk/wire"
)

var _ sdkgraph.ShufflePlanner = (*Reader)(nil)

// NewShuffleRun implements [sdkgraph.ShufflePlanner].
func (r *Reader) NewShuffleRun(ctx context.Context, q *sdkgraph.ShuffleRequest) (*sdkgraph.ShuffleRun, error) {
	req := &graphv1.NewRunRequest{
		BarrierRunSpec:   q.BarrierRunSpec.Frames,
		RunId:            q.RunID,
		Workers:          q.Workers,
		PartitionWorkers: q.PartitionWorkers,
	}

	explain := func(err error) error { return fmt.Errorf("graph reader: preparing shuffle: %w", err) }
	newRun := func(ctx context.Context, c *grpc.ClientConn) (*graphv1.NewRunResponse, error) {
		client := graphv1.NewShuffleClient(c)
		return client.NewRun(ctx, req, grpc.MaxCallRecvMsgSize(maxPart), grpc.MaxCallSendMsgSize(maxPart))
	}

	resp, err := callReader(ctx, r, explain, newRun)
	if err != nil {
		return nil, err
	}
	if resp.Error != nil {
		return nil, fmt.Errorf("graph reader: preparing shuffle: %s", resp.Error.Text)
	}

	return &sdkgraph.ShuffleRun{
		RunSpec:          wire.Opaque{Raw: pickledPlaceholder(), Frames: resp.RunSpec},
		PartitionWorkers: resp.PartitionWorkers,
		OutputWorkers:    resp.OutputWorkers,
	}, nil
}
