// Package worker provides the API for writing worker classes. An [Executor] runs a
// worker's tasks, and [New] turns it into a [Class]. The package implements everything
// that classes have in common: registering with the scheduler, fetching inputs, storing
// results, and handing them off at shutdown.
//
// This is a complete plugin, whose class reports slow tasks:
//
//	type timer struct {
//		Slow time.Duration `json:"slow" default:"1m" doc:"report tasks that take longer"`
//	}
//
//	func (e *timer) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
//		start := time.Now()
//		result, err := t.Run(ctx)
//		if elapsed := time.Since(start); elapsed > e.Slow {
//			fmt.Println(t, "took", elapsed)
//		}
//		return result, err
//	}
//
//	func main() {
//		sdk.Serve(worker.New("timer", func(e *timer) (worker.Executor, error) { return e, nil }))
//	}
//
// # What a class needs
//
// Most classes use only these names:
//
//   - [New] defines a class, and [Version] gives it a version.
//   - [Executor] has the one required method, Execute. Embed [Passthrough] to omit it.
//   - [Task] describes a task and runs it, and [Result] holds its value.
//   - [Setup] and [Teardown] run once per worker, and [InfoFrom] says which worker that is.
//   - [Filter] selects the tasks that the class sees, and [Observe] reports how they finish.
//   - [Resources] and [Metrics] add resources and Prometheus metrics to the worker.
//   - [ProgramCommand] wraps the processes that run tasks, and [Runtime] adds a kind of task.
//
// The other interfaces and each [ClassOption] serve rarer needs. A class does not need [Options],
// [StartOptions], [Running], [Handle] or [ExitReport], which are for programs that start workers.
//
// # Where tasks run
//
// Most task functions do not run in the same process as Execute. Execute is part of the
// class and runs in the worker, while the functions belong to user programs, which the
// worker starts as child processes. [Task.Run] calls the function in that process and
// waits for it to return. The function therefore shares no variables, environment or
// thread with Execute; use [Task.RunWith] to pass values to it. The result also stays in
// the child process, and Execute receives a [HostedValue] that refers to it.
//
// Package workertest runs tasks in tests, without a cluster. For a step-by-step tutorial,
// see core/docs/plugins/write-a-worker-class.md.
package worker
