//go:build network && linux

package networktest

import (
	"math"
	"strconv"
	"testing"
	"time"
)

// These tests are the benchmarks of make network-bench. Dask runs on the same hosts, through the same fault.
const targetTimeout = 6 * time.Minute

func TestTarget_VanishedHost(t *testing.T) {
	onHosts(t, targetTimeout, func(c *testCluster) {
		c.prepareComparison("short_tasks")
		c.workers[0].Vanish()

		ours, dask := c.measure()
		c.report(ours <= dask && !math.IsInf(ours, 1), "work resumes after %.1f s; on Dask, %.1f s", ours, dask)
	})
}

func TestTarget_CutLink(t *testing.T) {
	onHosts(t, targetTimeout, func(c *testCluster) {
		c.prepareComparison("combine")
		c.workers[0].Cut(c.workers[1])

		ours, dask := c.measure()
		c.report(ours <= 45, "the job takes %.1f s; on Dask, %.1f s", ours, dask)
	})
}

func TestTarget_PausedScheduler(t *testing.T) {
	compareSurvival(t, func(w *workload) { w.pauseScheduler(2 * time.Minute) })
}

func TestTarget_DisconnectedWorker(t *testing.T) {
	compareSurvival(t, func(w *workload) { w.disconnectFirstWorker(20 * time.Second) })
}

func TestTarget_Tunnel(t *testing.T) {
	onHosts(t, targetTimeout, func(c *testCluster) {
		c.network.Local.Cut(c.workers...)
		c.prepareComparison("fetch")

		// These take fractions of a second, so they must not compete for the CPU.
		goClient := c.fetchResults().Seconds()
		pythonClient := c.seconds("gdask")
		dask := c.seconds("dask")
		c.report(goClient <= 2*pythonClient, "100 results take %.3f s in Go and %.3f s in Python; on Dask, %.3f s",
			goClient, pythonClient, dask)
	})
}

func compareSurvival(t *testing.T, fault func(*workload)) {
	t.Helper()

	onHosts(t, targetTimeout, func(c *testCluster) {
		c.prepareComparison("keep_state")
		w := c.startWorkload()
		fault(w)
		w.finishIntact()

		ours, dask := c.measure()
		intact := !c.Failed() && !math.IsInf(ours, 1)
		c.report(intact, "nothing lost or repeated: %v; Dask kept its lock, actor and data: %v", intact, !math.IsInf(dask, 1))
	})
}

// prepareComparison starts both clusters, and prepares a job of testdata/jobs.py on each.
func (c *testCluster) prepareComparison(job string) {
	address := "tcp://" + c.scheduler.IP + ":9786"
	c.scheduler.Start(python, "-m", "dask", "scheduler", "--host", address, "--dashboard-address=:0", "--no-dashboard")
	for _, h := range c.workers {
		h.Start(python, "-m", "dask", "worker", address, "--host", h.IP, "--name", h.Name, "--nthreads=12", "--no-dashboard")
	}
	c.start("tcp")

	c.startPython("measure", job, "dask", address)
	c.startPython("measure", job, "gdask", c.client.SchedulerAddress())
	c.waitForEvents("prepared", 2)
}

// measure runs the job on both clusters concurrently.
func (c *testCluster) measure() (ours, dask float64) {
	record("start-dask", "")
	return c.seconds("gdask"), c.seconds("dask")
}

// seconds runs the job on one cluster. The result is infinite if the job fails or hangs.
func (c *testCluster) seconds(system string) float64 {
	record("start-"+system, "")
	c.waitForEvents("seconds-"+system, 1)

	seconds, err := strconv.ParseFloat(recorded("seconds-" + system)[0], 64)
	c.check(err)
	return seconds
}

func (c *testCluster) report(met bool, format string, args ...any) {
	c.Helper()
	if met {
		c.Logf("target met: "+format, args...)
	} else {
		c.Errorf("target missed: "+format, args...)
	}
}
