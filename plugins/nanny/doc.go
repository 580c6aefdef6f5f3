// Package nanny implements the server for Dask's Nanny operations, such as kill and
// restart. The worker advertises the nanny's address to the scheduler. The nanny does not
// supervise the worker process itself; it forwards operations to the supervisor through
// [Control].
//
// gdask runs one nanny for each worker that has its own process:
//
//  1. Start opens the listener.
//  2. Register announces the nanny to the scheduler, and Install installs the scheduler's
//     nanny plugins. Both run before each worker process starts, and Environ applies the
//     plugins' changes to that process's environment.
//  3. Supervise attaches the supervisor once the first process is running.
//  4. Close tears down the plugins after the worker has permanently exited.
//
// # Python code
//
// Dask's nanny plugins and run(nanny=True) require a distributed.Nanny. If the worker
// class allows it (pluginhandshake.CapabilityPythonNanny), python.go starts a process that hosts one
// when such code first arrives (sdk/python/gdask_worker/nanny.py). That Nanny starts no
// worker; it requests restarts from this one over Dask's protocol.
//
// Changes made by plugins reach the next worker process as environment variables, or in a
// file for everything else (sdk/python/gdask_worker/changes.py). If the Python process
// dies, its plugins are reinstalled in the next one.
package nanny
