// Package engine implements the behavior shared by all of the SDK's worker classes. It
// registers with the scheduler, runs tasks, fetches their inputs from peers, serves
// results, and hands off data at shutdown.
//
// All decisions are made by package state. The engine feeds it events (scheduler
// messages, task results and completed transfers) through an inbox and carries out the
// instructions it returns. Self-contained parts live in separate packages: exec runs
// tasks, actors handles actor calls, and spill writes values to disk.
//
// Files are grouped by prefix:
//
//   - worker: startup, settings, status, shutdown, plugins and the request server.
//   - scheduler: registration, the stream, heartbeats and reconnection.
//   - task: the inbox, and the code that carries out the state machine's instructions.
//   - transfer: fetching values from peers, and serving values to them.
//   - memory: measuring memory, and reacting when it is low.
//   - program: program hosts, the subprocesses that run the functions of client programs.
//   - python: the Python process, which is a program host that also handles Dask's requests.
//   - batch: the outcomes and output of tasks that belong to a batch.
//   - report: metrics, logs, profiles and state dumps.
package engine
