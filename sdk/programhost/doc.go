// Package programhost defines the contract between a worker and a program host: the
// messages, environment variables and versions.
//
// A program is an executable that contains task functions. A worker that runs a different
// executable starts the program as a child process, the program host, and runs the
// functions there. The program host connects to the worker's Unix socket. It opens one
// control connection, followed by as many work connections as the worker requests.
//
// Messages are msgpack maps in Dask protocol frames, with large values in out-of-band
// frames, as between workers. Dask's handshake is not used; the first message on each
// connection is [Hello].
//
// Go programs already include a program host: gdask.Main acts as one when started by a
// worker. For other languages, CONTRACT.md specifies the messages byte by byte.
package programhost

import "github.com/gdask/gdask/sdk/helper/process"

// Environment variables for a program host. The program host unsets them before running
// user code, so that subprocesses do not mistake themselves for program hosts.
const (
	// SocketEnv holds the path of the worker's Unix socket. Its presence marks a process
	// as a program host.
	SocketEnv = process.ProgramSocketEnv // GDASK_PROGRAM_SOCKET

	// TokenEnv holds the value that the program host must send in Hello.Token.
	TokenEnv = process.ProgramTokenEnv // GDASK_PROGRAM_TOKEN
)

// The range of contract versions that this package supports.
const (
	Version       = 1
	OldestVersion = 1
)
