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
package process
