// Package simulation checks the promises of core/docs/reference/guarantees.md against the real system: a scheduler with
// its journals, worker engines and Go clients, all in one [testing/synctest] bubble. Only the network and the
// journals' disks are simulated, and time passes only while everything waits.
//
// A seed chooses a plan: some workloads, which two programs repeat for 20 simulated seconds, and some kinds
// of fault. Its files are:
//
//	plan_test.go       chooses a plan, and shrinks one that fails
//	world_test.go      starts and stops the cluster
//	network_test.go    delays, holds back and breaks connections
//	faults_test.go     injects faults, and records what each may cost
//	nanny_test.go      imitates a nanny, for rolling restarts
//	workloads_test.go  uses futures, and sharedstate_test.go everything else
//	tasks_test.go      has the functions that they run
//	pooled_test.go     sends requests as Dask's client does
//	checker_test.go    names the guarantees, and decides whether an error breaks one
//	history_test.go    records what happened, for the report of a failure
//
// A seed fixes all random choices and delays, but not the order of goroutines or maps, so a failure may need
// several runs to recur. The simulation has no Python, plugins or program hosts. Workers have a nanny only
// in plans with rolling restarts, and it restarts them only when the scheduler asks.
//
// To search new seeds, run "make simulate TIME=10m". A failure prints the shortest plan that still
// shows it. For Python, test_simulation.py runs the same workloads on a real cluster, through a proxy
// that delays and resets connections.
package simulation
