package settings

import (
	"slices"

	"github.com/gdask/gdask/core/config"
)

func (s *Settings) workerKeys(k *config.Keys) {
	o := &s.Options.Worker
	k.Duration("cluster.death-timeout", "how long workers keep their results and wait for a lost scheduler to return, for "+
		"example during an upgrade, before exiting with an error; if not set, 5m, or 1m for workers started by a "+
		"cluster manager without a journal", &o.DeathTimeout).Default(nil).Positive("")

	config.Var(k, "cluster.shared-memory",
		"share large values between processes on the same machine through shared memory; "+
			"if that causes problems, false copies them instead, which is slower", parseInvertedBool,
		&o.Tuning.NoSharedMemory).Default(true)

	config.Var(k, "cluster.runtimes",
		"the only runtimes that workers offer, such as [go] or [go, python]; listing python starts it "+
			"with the worker; if not set, all runtimes of the worker class", runtimeNames, &o.Runtimes)

	const prefix = "distributed.worker."
	config.Map(k, prefix+"resources", "resource amounts per worker, by name, such as GPU: 2", resourceAmount, &o.Resources).
		CaseSensitive().LowerCaseInDask()
	k.List(prefix+"blocked-handlers", "names of the requests that workers reject", &o.BlockedHandlers).
		Check(knownOperations("Worker")).SeparateItems()
	k.List(prefix+"preload",
		"registered functions and executables, or Python modules for the python and dask classes, to run "+
			"at worker startup and shutdown", &o.Preload.Names)
	k.List(prefix+"preload-argv", "arguments to pass to preloads", &o.Preload.Args)

	k.Int(prefix+"connections.incoming", "maximum number of workers that may fetch data from a worker concurrently",
		&o.Tuning.Incoming).AtLeast(1)
	k.Int(prefix+"connections.outgoing", "maximum number of workers that a worker fetches data from concurrently",
		&o.Tuning.Outgoing).AtLeast(1)
	config.Var(k, prefix+"profile.enabled", "profile the functions in which tasks spend their time",
		parseInvertedBool, &o.Tuning.NoProfiles).Default(true)

	k.Duration(prefix+"profile.interval",
		"minimum time between profiler samples; increased if sampling would use more than 1% of a CPU",
		&o.Tuning.ProfileInterval).Positive("")

	k.Bytes(prefix+"transfer.message-bytes-limit",
		"maximum number of bytes that a worker fetches from another worker in one request", &o.Tuning.MessageBytes).
		AtLeast(1)
}

// runtimeNames parses a list of runtimes. An empty list would look like a limit but mean
// the opposite.
func runtimeNames(v any) ([]string, error) {
	names, err := config.List(v)
	if err == nil && (len(names) == 0 || slices.Contains(names, "")) {
		err = config.Advice("must list one or more runtimes, such as [go, python]")
	}
	return names, err
}

// parseInvertedBool parses a boolean key whose option has the opposite meaning.
func parseInvertedBool(v any) (bool, error) {
	b, err := config.Bool(v)
	return !b, err
}

func (s *Settings) memoryKeys(k *config.Keys) {
	m := s.Options.Worker.Memory
	state := s.Options.Scheduler.State

	const prefix = "distributed.worker.memory."
	k.Fraction(prefix+"target",
		"fraction of the memory limit that results may use before some are spilled to disk; false for no limit",
		&m.Target).NullInDask(0)
	k.Fraction(prefix+"spill", "fraction of the memory limit that the whole process may use before results are spilled to "+
		"disk; false for no limit", &m.Spill).NullInDask(0)
	k.Fraction(prefix+"pause",
		"fraction of the memory limit above which a worker stops starting tasks; false for no limit", &m.Pause).
		NullInDask(0)
	k.Fraction(prefix+"terminate",
		"fraction of the memory limit above which a worker process is killed and restarted; false for no limit",
		&m.Terminate, &state.Terminate).NullInDask(0)
	k.Fraction(prefix+"transfer", "fraction of the memory limit that incoming transfers may use; false for no limit",
		&m.Transfer)

	k.Bytes(prefix+"max-spill", "maximum disk space for a worker's spilled results; 0 for no limit", &m.MaxSpill).AtLeast(0)
	config.Var(k, prefix+"spill-compression", "compression for spilled results: auto (when it pays), always or none",
		compression, &m.Compression)
	k.Duration(prefix+"monitor-interval", "time between checks of a worker's memory", &m.Interval)
	k.Duration(prefix+"recent-to-old-time", "time after which unmanaged memory is considered old", &state.RecentToOldTime).
		Positive("")

	b := &state.Rebalance
	config.Var(k, prefix+"rebalance.measure", "memory measure that rebalancing evens out", memoryMeasure, &b.Measure).
		OneOf(memoryMeasures()...)
	k.Fraction(prefix+"rebalance.sender-min",
		"fraction of the memory limit below which a worker sends no data during rebalancing",
		&b.SenderMin)
	k.Fraction(prefix+"rebalance.recipient-max",
		"fraction of the memory limit above which a worker receives no data during rebalancing",
		&b.RecipientMax)
	k.Fraction(prefix+"rebalance.sender-recipient-gap",
		"fraction of the memory limit around the cluster mean within which rebalancing moves no data",
		&b.SenderRecipientGap)
}
