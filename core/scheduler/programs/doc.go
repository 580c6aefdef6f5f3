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
//
// # Stored copies
//
// When something is added to a store, copies that have been unused for a week are removed. Copies are
// also removed when the store is full. The subdirectory working-directories keeps the sent files that
// tasks have written to, until the user deletes them.
//
// Environment variables that a client sends are stored unencrypted. They are never logged, and are set
// only for that environment's Python process and its subprocesses.
//
// A host passes a file on only to an authenticated peer with a secret for that file, which the
// scheduler reveals only to those who may download it.
//
// Hosts verify the SHA-256 of everything they download. They reject an archive that has a path or
// symbolic link that leaves its directory, a device, a hard link, a repeated name, or more files or
// bytes than the environment declares.
package programs
