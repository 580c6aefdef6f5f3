package record

// Shuffles holds the active runs of P2P shuffles, by shuffle ID.
var Shuffles = newTable[Shuffle]("shuffle")

// Shuffle is one run of a P2P shuffle.
type Shuffle struct {
	RunID            int64  `msgpack:"run_id"`
	RunSpec          Value  `msgpack:"run_spec"`
	PartitionWorkers []byte `msgpack:"partition_workers"`
}

// ShuffleWorkers holds the participants of the runs in Shuffles. The key is the shuffle's
// ID, a space and the worker's address.
var ShuffleWorkers = newTable[ShuffleWorker]("shuffle-worker")

// ShuffleWorker is a worker that holds or sends shards of a run.
type ShuffleWorker struct {
	Shuffle  string `msgpack:"shuffle"`
	Address  string `msgpack:"address"`
	ServerID string `msgpack:"server_id"` // a new process at the same address has no shards
}
