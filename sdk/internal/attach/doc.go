// Package attach lets gdask use a plugin that is running under a debugger.
//
// The debugged process calls [Serve], which prints a gdask command line. That command
// points to a directory with a script, which gdask discovers and starts like any other
// plugin. The script runs a second instance of the plugin's executable as a proxy: it
// performs the handshake, detects when gdask exits, and relays all calls with [Forward].
// As a result, gdask need not know that the code runs elsewhere, and does not mistake a
// process stopped at a breakpoint for a frozen one.
//
// Only processes of the same user can connect: the socket is in a private directory, and
// both ends verify the peer's credentials with the kernel.
package attach
