// Package programs manages client programs on the scheduler. It decides which programs
// may run and stores their executables for workers to download.
//
// A program is requested from the clients when a worker needs it. The messages are
// defined in the SDK's delivery package.
package programs
