// Package bench benchmarks a cluster of two workers. The Dask reference numbers come from
// the same workloads.
package bench
