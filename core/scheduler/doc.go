// Package scheduler implements the cluster scheduler, a server that speaks Dask's
// protocol with clients and workers.
//
// This package handles listening and shutdown. Package state decides where tasks run, and
// package coord implements locks and queues; both are pure state machines. Package loop
// connects them to workers and clients, package requests handles RPCs, and package
// dashboard serves the web UI.
package scheduler
