// Package hosting holds what gdask needs to run worker classes, but their authors do not: serving a
// class as a plugin, combining classes, and running a process as a program host.
//
// It is not part of the public API. To write a class, use package worker.
package hosting
