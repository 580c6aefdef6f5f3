// Package process starts child processes, such as workers, plugins and program hosts, and
// ensures that they exit along with all of their descendants. Each child has:
//
//   - its own process group, which is killed as a unit;
//   - a lifeline, a socket on file descriptor 3 that closes when this process exits for
//     any reason, prompting the child to exit (see package lifeline);
//   - an environment built by this package, and no stdin unless the caller provides one;
//   - its output forwarded to the parent's log, with the last lines included in its exit
//     report.
//
// [Output] runs a command and returns its output.
//
// Package supervise restarts these processes when they exit.
//
// # Descendants
//
// A descendant that starts a new session leaves the process group. On Linux, it is found
// by an ID in its inherited environment (daemons_linux.go). A subreaper is not used,
// because it would change how programs that embed gdask wait for their own children. Jobs
// are exempt: they outlive their cluster manager's process.
//
// # Signals
//
// SIGHUP stops a process just as SIGINT does, unless it was started by nohup; see
// [EndSignals]. A cluster also shuts down cleanly when its output no longer has a reader;
// see [HangUpWithoutReader].
package process
