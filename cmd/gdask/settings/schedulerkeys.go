package settings

import (
	"fmt"
	"time"

	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/tracing"
)

func (s *Settings) schedulerKeys(k *config.Keys) {
	o, w := &s.Options.Scheduler, &s.Options.Worker.Tuning
	k.Duration("scheduler.client-grace", "how long results are kept for a client whose connection is lost; 0 for not at all", &o.ClientGrace)
	k.Text("scheduler.dump-directory", `directory in which the scheduler writes dumps of the cluster for clients; "" refuses them`, &o.DumpDirectory).AbsolutePath()
	k.Text("scheduler.state-directory", `directory in which a scheduler that ends by a signal leaves its tasks to the next one at the same address; "" is gdask in the user's cache directory`, &o.StateDirectory).AbsolutePath()
	k.Text("scheduler.otlp-endpoint", `OpenTelemetry collector that gets traces of graphs and tasks over HTTP, such as http://localhost:4318, or none; "" is that of OTEL_EXPORTER_OTLP_ENDPOINT, if that is set`, &o.OTLPEndpoint).Check(func(v any) string {
		if endpoint := v.(string); endpoint != "" && endpoint != tracing.Off {
			if err := tracing.CheckEndpoint(endpoint); err != nil {
				return err.Error()
			}
		}
		return ""
	})
	k.Duration("distributed.scheduler.idle-timeout", "end a scheduler that had nothing to do for this time; 0 for never", &o.IdleTimeout)
	k.Duration("distributed.scheduler.events-cleanup-delay", "how long the events of a worker or client are kept after its end", &o.EventsCleanupDelay)
	k.Duration("distributed.scheduler.locks.lease-validation-interval", "time between two checks for semaphore leases that were not refreshed", &o.Coord.CheckInterval).Positive("")
	k.Duration("distributed.scheduler.locks.lease-timeout",
		"time after which a semaphore lease ends that a Python client does not refresh, when a Go client made the semaphore", &o.LeaseTimeout).Positive("")
	config.Var(k, "distributed.scheduler.http.routes", "Dask's modules with pages of the dashboard; only distributed.http.scheduler.api has an effect: it switches on /api/v1", hasAPI, &o.HTTPAPI).Default(nil).Accepts(config.AcceptsList())
	k.Text("distributed.scheduler.dashboard.tls.cert", `certificate of the dashboard: path of a PEM file, or its text; "" is HTTP without encryption`, &o.DashboardTLS.Cert)
	k.Text("distributed.scheduler.dashboard.tls.key", `private key of the dashboard's certificate: path of a PEM file, or its text; "" when the file of the certificate has it, too`, &o.DashboardTLS.Key)
	k.Text("distributed.scheduler.dashboard.tls.ca-file", "certificates of the authorities whose certificates authenticate users of the dashboard for /api/v1: path of a PEM file, or its text", &o.DashboardTLS.CAFile)
	k.Int("distributed.scheduler.dashboard.status.task-stream-length", "number of task runs that are kept for get_task_stream and reports, once a client has asked for them", &s.taskStreamLengths[0]).AtLeast(1)
	k.Int("distributed.scheduler.dashboard.tasks.task-stream-length", "the same as distributed.scheduler.dashboard.status.task-stream-length; the larger one counts", &s.taskStreamLengths[1]).AtLeast(1)
	k.List("distributed.scheduler.blocked-handlers", "names of requests that the scheduler refuses", &o.BlockedHandlers).Check(knownOperations("Scheduler"))
	k.List("distributed.scheduler.preload", "registered functions, executables and Python modules that run when the scheduler starts and ends", &o.Preload.Names)
	k.List("distributed.scheduler.preload-argv", "arguments for what preload names", &o.Preload.Args)
	k.Int("distributed.admin.log-length", "number of log lines that a scheduler or worker keeps for clients", &o.LogLength, &w.LogLength).AtLeast(1)
	k.Int("distributed.admin.low-level-log-length", "number of transitions of tasks, and of events in each topic, that are kept",
		&o.EventLength, &o.State.TransitionLogLength, &w.StoryLength).AtLeast(1)
	k.Int("distributed.diagnostics.erred-tasks.max-history", "number of failed tasks that the scheduler remembers after their programs have ended", &o.State.FailedTasksLength).AtLeast(0)
	config.Var(k, "distributed.comm.default-scheme", `protocol of connections when the key protocol is "": tcp, tls, ws, wss, unix, inproc or the name of a comm plugin`, scheme, &s.defaultProtocol).
		Matches(protocolPattern, protocolHint)
	k.Duration("distributed.comm.timeouts.connect", "how long a worker tries to connect to another worker, and a scheduler to a worker, which takes 5s if this is not set", &w.ConnectTimeout, &o.ConnectTimeout).Positive("")
	k.Duration("distributed.comm.timeouts.tcp", "how long the other side of a connection may leave data unread before the connection is closed", &o.Wire.WriteTimeout, &w.PeerTimeout).Positive("")
}

func (s *Settings) stateKeys(k *config.Keys) {
	o := s.Options.Scheduler.State
	config.Var(k, "scheduler.unsatisfiable", "what happens to a task that no worker can run: fail or wait; tasks of Python clients wait", failFast, &o.FailFast).Default("fail").AcceptsWords("fail", "wait")
	k.Duration("scheduler.watchdog", "time without progress after which the log reports a task; 0 for never", &o.Watchdog).Check(func(v any) string {
		if d := v.(time.Duration); d != 0 && d < minWatchdog {
			return fmt.Sprintf("give %v or more, or 0 to switch it off", minWatchdog)
		}
		return ""
	})
	const prefix = "distributed.scheduler."
	k.Int(prefix+"allowed-failures", "number of workers that may die while they run a task; one more makes the task fail", &o.AllowedFailures).AtLeast(0)
	config.Var(k, prefix+"bandwidth", "assumed bytes per second between workers, until it is measured", bandwidth, &o.Bandwidth).Default(int64(o.Bandwidth)).Accepts(config.AcceptsBytes()).AtLeast(1)
	config.Map(k, prefix+"default-task-durations", "assumed durations of tasks whose function has not run yet, by the function's name", positiveDuration, &o.DefaultTaskDurations)
	k.Bytes(prefix+"default-data-size", "assumed bytes of a result whose size is not known", &o.DefaultDataSize)
	k.Duration(prefix+"no-workers-timeout", "time after which a task fails that no worker can run; 0 for never", &o.NoWorkersTimeout)
	k.Bool(prefix+"work-stealing", "move tasks that have not begun from busy workers to idle ones", &o.WorkStealing)
	k.Duration(prefix+"work-stealing-interval", "time between two searches for tasks to move to idle workers", &o.WorkStealingInterval).Positive(", or work-stealing: false")
	k.Number(prefix+"worker-saturation", "number of tasks that a worker gets at a time, for each of its threads; inf for no limit", &o.WorkerSaturation).Positive(", or inf")
	k.Duration(prefix+"worker-ttl", "time without a heartbeat after which a worker counts as lost; 0 for never", &o.WorkerTTL)
	k.Duration(prefix+"unknown-task-duration", "assumed duration of tasks whose function has not run yet", &o.UnknownTaskDuration)
	k.Bool(prefix+"validate", "check the scheduler's whole state after every event, to find errors in gdask; slow", &o.Validate)

	m := &o.MemoryManager
	k.Bool(prefix+"active-memory-manager.start", "start the memory manager with the scheduler", &m.Start)
	k.Duration(prefix+"active-memory-manager.interval", "time between two runs of the memory manager", &m.Interval).Positive(", or start: false")
	config.Var(k, prefix+"active-memory-manager.measure", "measure of a worker's memory by which the memory manager chooses workers", memoryMeasure, &m.Measure).OneOf(memoryMeasures()...)
	config.Var(k, prefix+"active-memory-manager.policies", "policies of the memory manager, by Dask's names of their classes", reducesReplicas, &m.ReduceReplicas).Default([]string{reduceReplicas}).Accepts(map[string]any{"type": []string{"array", "null"}})
}

func (s *Settings) programKeys(k *config.Keys) {
	p, w := &s.Options.Scheduler.Programs, &s.Options.Worker.Programs
	k.Text("programs.senders", "whose programs workers run: authenticated for all clients, since others cannot connect, or nobody", &p.Senders).
		OneOf(scheduler.SendersOfPrograms()...)
	k.Bytes("programs.max-size", "largest executable that the scheduler accepts from a client", &p.MaxSize).AtLeast(1)
	k.Text("programs.directory", `private directory in which schedulers and workers keep the programs of clients; "" is gdask/programs in the user's cache directory`, &p.Store.Directory, &w.Directory).AbsolutePath()
	k.Bytes("programs.store-size", "bytes that all programs in programs.directory may take; those are removed first that were not used for the longest time", &p.Store.Size, &w.Size).AtLeast(1)
	k.Duration("programs.idle-timeout", "how long a worker keeps the process of a program that has no tasks, results, actors and plugins there", &s.Options.Worker.Tuning.ProgramIdleTimeout).Positive("")
}
