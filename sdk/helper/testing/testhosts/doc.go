// Package testhosts runs a test on a private network of hosts that gdask and Dask treat as separate
// machines, and injects faults that close no connection. It needs Linux, root, iproute2 and util-linux.
//
// Each host has its own network stack, host name, boot ID, home directory, /tmp and /dev/shm. Other
// files, process IDs and the clock are shared. No packet can leave the network.
//
// A network has its own PID namespace, and its files are in memory. The kernel therefore
// removes everything when the test exits, even if it is killed.
package testhosts
