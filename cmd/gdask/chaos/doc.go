// Package chaos tests a multi-process cluster under fault injection. It runs random
// graphs and compares their results with a sequential run. Meanwhile the scheduler is
// killed, stopped and restarted, and workers are killed, frozen, retired, restarted,
// starved of memory and disconnected, while actors, queues, locks, events, scattered data
// and fire-and-forget tasks are in use. At the end, no process, open file, goroutine or
// temporary file may remain.
package chaos
