// Package parent implements the worker's side of the program host protocol. It starts
// program hosts as child processes, lends out connections to them, and manages their
// memory, health and shutdown. The messages are defined in sdk/programhost, and package
// child implements the other side for Go programs.
//
// To run functions, a caller borrows a [Connection] to a program host. Results stay in
// the program host, represented by a [Value], until they are needed elsewhere.
package parent
