// Package inproc implements the built-in "inproc" comm protocol, which connects
// components within one process. Messages are passed by reference as Go values. A
// connection also works as an ordinary byte stream.
//
// As in Dask, addresses have the form "ip/pid/n": the host, the process and a counter.
package inproc
