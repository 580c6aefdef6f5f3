// Package programhost contains no code. It documents how a group of calls gets from a
// worker to the functions of another program, and how the results come back. The process
// that runs those functions is called the program host.
//
// Package calls decides what to send, package parent starts program hosts and lends out
// connections to them, and package child implements the program host for Go programs. The
// messages between parent and child are defined in sdk/programhost. Package exec runs
// tasks on both sides: in a worker it delegates functions of other programs to calls, and
// in a program host it runs every function locally.
//
// # Sending calls
//
//  1. A worker slot dequeues a task (exec/executor.go: Executor.runSlot). Because the
//     function is in another program, it calls Sender.RunInSlot (calls/sender.go).
//  2. The slot also claims the short tasks of the same program that are queued behind the
//     first (exec/remotecall.go: Executor.TakeWaiting). Together they form a group, which is
//     sent in one message.
//  3. Sender.send (calls/sentgroup.go) borrows a connection from Programs.Borrow
//     (parent/programs.go). If the program has no program host yet, programHost.run
//     (parent/programhost.go) starts one.
//  4. Connection.Run (parent/connection.go) sends the group and waits for results.
//  5. In the program host, workConnection.next (child/work.go) receives the group. The
//     same goroutine runs the tasks in order (exec/runfrom.go: Executor.runFrom), and
//     Run.Invoke (exec/run.go) calls each function.
//
// # Returning results
//
//  6. workConnection.finish (child/results.go) collects the results and sends them once
//     the whole group has finished. If the group is slow, workConnection.flushEarly
//     sends the results so far and returns the tasks that have not started.
//  7. In the worker, Connection.Run passes the results to sentGroup.handle
//     (calls/sentgroup.go), and Sender.finish (calls/call.go) reports them to the state
//     machine. Once the whole group has finished, the slot dequeues the next task.
//
// # Classes with a custom Execute
//
// For these classes, Sender.execute (calls/execute.go) runs before step 3. It calls
// Execute concurrently for every task in the group, each in a separate goroutine.
// Task.Run then reaches call.Invoke, which queues the function and blocks. Meanwhile the
// slot, in executions.attend (calls/group.go), sends the queued functions as in step 3, and
// executions.deliver delivers each result to its call.Invoke. The value that Execute finally
// returns goes to call.Finish, which reports it to the state machine.
//
// A task cannot leave the worker once Execute has been called. If the program host returns its
// function unstarted, executions.requeue (calls/group.go) asks for the next free slot. To make
// that rare, Sender.takeShort (calls/shortprefixes.go) groups only tasks of prefixes that have
// just proved short.
//
// # Hosted results
//
// Only small results of simple types are returned by value. All others stay in the
// program host (child/results.go: programHost.resultOf), and Connection.Stored
// (parent/value.go) creates a Value that represents each one in the worker. Tasks of the
// same program use the result in place (parent/handles.go: Connection.Input). Fetch
// copies it out when it is spilled or needed by a peer, a client or another program. The
// program host frees it after the last Value.Release.
//
// # Program host crashes
//
// When a program host dies, its connections close and programHost.connectionLost
// (parent/programhost.go) determines how the process exited. Connection.Run returns that
// error to sentGroup.fail (calls/sentgroup.go). A task that was sent alone is blamed for
// the crash. Tasks that were sent as a group are retried one per message to identify the
// culprit. Any hosted results are lost, and Worker.reportLostValues (engine/program_hosts.go)
// reports them. The next task restarts the program after the delay set by backoff.exited
// (parent/backoff.go).
package programhost
