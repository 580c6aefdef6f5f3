// Package launch starts plugin processes. go-plugin handles the handshake and the gRPC
// connection, while the SDK's process package starts the process, reads its output and
// stops it.
//
// Each plugin process has a private directory for its Unix socket. Only the first line of
// its stdout, the handshake, is used.
//
// plugins/pitfalls_table_test.go lists common failure modes of plugin processes and the
// tests that cover them.
package launch
