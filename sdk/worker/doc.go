// Package worker provides the API for writing worker classes. An [Executor] runs a
// worker's tasks, and [New] turns it into a [Class]. The package implements everything
// that classes have in common: registering with the scheduler, fetching inputs, storing
// results, and handing them off at shutdown.
//
// Most task functions do not run in the same process as Execute. Execute is part of the
// class and runs in the worker, while the functions belong to user programs, which the
// worker starts as child processes. [Task.Run] calls the function in that process and
// waits for it to return. The function therefore shares no variables, environment or
// thread with Execute; use [Task.RunWith] to pass values to it. The result also stays in
// the child process, and Execute receives a [HostedValue] that refers to it.
//
// Package workertest runs tasks in tests, without a cluster. For a step-by-step tutorial,
// see core/docs/write-a-worker-class.md.
package worker
