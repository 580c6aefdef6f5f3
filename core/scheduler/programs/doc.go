// Package programs manages client programs on the scheduler. It decides which programs
// may run and stores their executables for workers to download.
//
// A program is requested from the clients when a worker needs it. The messages are
// defined in the SDK's delivery package.
//
// A Python environment is a program whose files are a manifest and its layers. Its client
// sends it when it connects, and the scheduler keeps it from being evicted while it is in use.
//
// Only the scheduler knows which programs it has accepted, so a worker asks every time it
// starts a program, even if it already has the file. As with all code in Dask, an
// accepted program can be run by any client.
package programs
