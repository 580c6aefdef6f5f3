package settings

import (
	"github.com/gdask/gdask/core/config"
)

func (s *Settings) workerKeys(k *config.Keys) {
	o := &s.Options.Worker
	k.Duration("cluster.death-timeout", "how long workers keep their results and wait when their scheduler has gone, for instance to start again as a newer release; then they end with an error; "+
		"not set: 5m, and 1m for workers that a cluster manager starts", &o.DeathTimeout).Default(nil).Positive("")
	config.Var(k, "cluster.shared-memory", "let processes on one machine read large values at the same memory; false has them sent, which is slower, if that memory makes trouble", notBool,
		&o.Tuning.NoSharedMemory).Default(true)
	const prefix = "distributed.worker."
	config.Map(k, prefix+"resources", "amounts of resources that each worker has, by name, such as GPU: 2", resourceAmount, &o.Resources).CaseSensitive().LowerCaseInDask()
	k.List(prefix+"blocked-handlers", "names of requests that workers refuse", &o.BlockedHandlers).Check(knownOperations("Worker"))
	k.List(prefix+"preload", "registered functions and executables, or Python modules for the classes python and dask, that run when a worker starts and ends", &o.Preload.Names)
	k.List(prefix+"preload-argv", "arguments for the functions and executables of preload", &o.Preload.Args)
	k.Int(prefix+"connections.incoming", "number of workers that may copy data from a worker at the same time", &o.Tuning.Incoming).AtLeast(1)
	k.Int(prefix+"connections.outgoing", "number of workers from which a worker copies data at the same time", &o.Tuning.Outgoing).AtLeast(1)
	config.Var(k, prefix+"profile.enabled", "record in which functions tasks spend their time", notBool, &o.Tuning.NoProfiles).Default(true)
	k.Duration(prefix+"profile.interval", "least time between two looks at what tasks do; longer if that would take more than 1 % of a processor", &o.Tuning.ProfileInterval).Positive("")
	k.Bytes(prefix+"transfer.message-bytes-limit", "most bytes that a worker requests from another worker at once", &o.Tuning.MessageBytes).AtLeast(1)
}

// notBool parses a boolean key whose option has the opposite meaning.
func notBool(v any) (bool, error) {
	b, err := config.Bool(v)
	return !b, err
}

func (s *Settings) memoryKeys(k *config.Keys) {
	m, state := s.Options.Worker.Memory, s.Options.Scheduler.State
	const prefix = "distributed.worker.memory."
	k.Fraction(prefix+"target", "fraction of the memory limit that results may take before some go to disk; false for no limit", &m.Target).Null(0)
	k.Fraction(prefix+"spill", "fraction of the memory limit that the whole process may take before results go to disk; false for no limit", &m.Spill).Null(0)
	k.Fraction(prefix+"pause", "fraction of the memory limit beyond which a worker starts no tasks; false for no limit", &m.Pause).Null(0)
	k.Fraction(prefix+"terminate", "fraction of the memory limit beyond which a worker process is ended and started again; false for no limit", &m.Terminate, &state.Terminate).Null(0)
	k.Fraction(prefix+"transfer", "fraction of the memory limit that data on its way to a worker may take; false for no limit", &m.Transfer)
	k.Bytes(prefix+"max-spill", "bytes that a worker's results may take on disk; 0 for no limit", &m.MaxSpill).AtLeast(0)
	config.Var(k, prefix+"spill-compression", "compression of results on disk: auto or none", compression, &m.Compression)
	k.Duration(prefix+"monitor-interval", "time between two checks of a worker's memory", &m.Interval)
	k.Duration(prefix+"recent-to-old-time", "time after which memory in use that holds no results counts as old", &state.RecentToOldTime).Positive("")
	b := &state.Rebalance
	config.Var(k, prefix+"rebalance.measure", "measure of a worker's memory that rebalancing evens out", memoryMeasure, &b.Measure).OneOf(memoryMeasures()...)
	k.Fraction(prefix+"rebalance.sender-min", "fraction of the memory limit below which a worker gives no data away", &b.SenderMin)
	k.Fraction(prefix+"rebalance.recipient-max", "fraction of the memory limit above which a worker gets no data", &b.RecipientMax)
	k.Fraction(prefix+"rebalance.sender-recipient-gap", "fraction of the memory limit around the mean of all workers within which no data moves", &b.SenderRecipientGap)
}
