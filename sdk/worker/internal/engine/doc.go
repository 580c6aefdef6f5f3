// Package engine implements the behavior shared by all of the SDK's worker classes. It
// registers with the scheduler, runs tasks, fetches their inputs from peers, serves
// results, and hands off data at shutdown.
//
// All decisions are made by package state. The engine feeds it events (scheduler
// messages, task results and completed transfers) through an inbox and carries out the
// instructions it returns. Self-contained parts live in separate packages: exec runs
// tasks, actors handles actor calls, and spill writes values to disk.
package engine
