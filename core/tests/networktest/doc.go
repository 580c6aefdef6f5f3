// Package networktest tests clusters on separate hosts, through vanished hosts, cut links and pauses.
// It has only tests, which need Linux and root. `make network-test` runs the scenarios,
// `make network-bench` measures recovery at default settings, next to Dask, and
// `make compare-network` measures data jobs and broadcasts.
package networktest
