// Package slurmtest starts small Slurm clusters for tests, much as package httptest
// starts servers. All daemons run locally as the current user, who does not need to be
// root. They listen on the address that the hostname resolves to, which is usually
// loopback.
package slurmtest
